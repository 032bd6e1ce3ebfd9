package provision

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
)

// Refusal is the answer to a refused request.
type Refusal struct {
	wire.Refusal

	node  string // the node's name or MAC address; empty: unknown
	why   string // for the audit log; empty: Detail
	quiet bool   // leave it out of the audit log

	notAdded bool // the old protocol answers "Could not add node to DB."
}

// Error implements error.
func (f *Refusal) Error() string { return f.Detail }

// denied refuses a node without telling it the reason. The audit log gets why.
func denied(node, why string) *Refusal {
	return &Refusal{Refusal: refusalOf(http.StatusForbidden, "the overlord denied this node's request"), node: node, why: why}
}

// denyMachine refuses a machine that has shown its certificate, and so may learn the reason and the fix.
func denyMachine(name, why, command string) *Refusal {
	detail := fmt.Sprintf("%s: %s; on the overlord, run: %s", name, why, command)
	return &Refusal{Refusal: refusalOf(http.StatusForbidden, detail), node: name, why: why}
}

func invalid(err error) *Refusal {
	return &Refusal{Refusal: refusalOf(http.StatusBadRequest, err.Error())}
}

// refuse turns an error into a refusal and records it in the audit log, within the rate limit.
func (s *Service) refuse(r *http.Request, action string, err error) *Refusal {
	return s.refuseTo(r.Context(), r.RemoteAddr, action, err)
}

// refuseTo is refuse for a client at from (host:port).
func (s *Service) refuseTo(ctx context.Context, from, action string, err error) *Refusal {
	f, ok := errors.AsType[*Refusal](err)
	if !ok {
		return s.serverFault(ctx, from, action, err)
	}
	if f.quiet {
		return f
	}
	why := cmp.Or(f.why, f.Detail)
	s.cfg.Log.Warn("node refused", "from", from, "action", action, "node", f.node, "why", truncate.Bytes(why, 500))
	meter := s.meter
	if f.Status == http.StatusNotFound { // a separate quota, so that nodes do not hide what strangers do
		meter = s.asked
	}
	s.record(ctx, meter, &auditpb.Record{
		Actor: "address/" + host(from), Action: "denied", Subject: truncate.Bytes(f.node, 260), Detail: action + ": " + truncate.Bytes(why, 500),
	})
	return f
}

// serverFault returns the refusal for an error that is not the node's fault.
func (s *Service) serverFault(ctx context.Context, from, action string, err error) *Refusal {
	if ctx.Err() != nil {
		return &Refusal{Refusal: refusalOf(http.StatusServiceUnavailable, "the request was cancelled")}
	}
	if code := call.CodeOf(err); code == call.Unavailable || code == call.AuditRefused || code == call.Busy {
		s.cfg.Log.Error("cannot serve a node's request", "from", from, "action", action, "error", err)
		return &Refusal{Refusal: refusalOf(http.StatusServiceUnavailable, "the overlord is temporarily unavailable; "+
			"try again later")}
	}
	s.cfg.Log.Error("a node's request failed", "from", from, "action", action, "error", err)
	return &Refusal{Refusal: refusalOf(http.StatusInternalServerError, "internal error; see the overlord's log")}
}

// record writes an audit record that a stranger can cause, at most 60 a minute. The next record says how
// many were left out.
func (s *Service) record(ctx context.Context, meter *audit.Meter, rec *auditpb.Record) {
	more, ok := meter.Take()
	if !ok {
		return
	}
	if more > 0 {
		rec.Detail += fmt.Sprintf(" (%d records like this before it were left out)", more)
	}
	rec.TimeMs = s.cfg.Now().UnixMilli()
	// A refused client must not be able to prevent the record by disconnecting.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTime)
	defer cancel()
	if err := s.cfg.Store.Update(last, func(tx Tx) error { return tx.Audit(rec) }); err != nil {
		s.cfg.Log.Error("cannot record a refusal in the audit log", "error", err)
	}
}

// write sends the refusal.
func (f *Refusal) write(w http.ResponseWriter) {
	b, err := json.Marshal(f)
	if err != nil { // two strings: it cannot fail
		b = []byte("{}")
	}
	h := w.Header()
	for _, k := range []string{"Etag", "Digest", wire.HeaderNode, "Accept-Ranges"} {
		h.Del(k)
	}
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)+1))
	h.Set("Cache-Control", "no-store")
	if f.Status == http.StatusTooManyRequests || f.Status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "5")
	}
	w.WriteHeader(f.Status)
	_, _ = w.Write(append(b, '\n')) // the client is gone
}

// recordsPerMinute bounds the scripts and results of one node, each of which is an audit record.
const recordsPerMinute = 120

// mayRecord refuses a node that has used up its share of the audit log.
func (s *Service) mayRecord(node string) error {
	if _, ok := s.records.Take(s.cfg.Now(), node, recordsPerMinute); ok {
		return nil
	}
	return busy(node, "the node sends requests too often")
}

// refusalOf returns the body of a refusal. Its code follows from the status.
func refusalOf(status int, detail string) wire.Refusal {
	code := map[int]string{
		http.StatusForbidden: "denied", http.StatusNotFound: "not_found", http.StatusConflict: "conflict", http.StatusTooManyRequests: "busy",
		http.StatusInternalServerError: "internal", http.StatusServiceUnavailable: "unavailable",
	}[status]
	return wire.Refusal{Status: status, Code: cmp.Or(code, "invalid"), Detail: detail}
}
