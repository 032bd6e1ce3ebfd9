package auditlog

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/wire/session"
)

// Audit actions for calls on a machine's Func face. Only the machine vouches for these records.
const (
	actionFuncCall   = "func.call"   // a call began
	actionFuncResult = "func.result" // a call ended
	actionFuncDenied = "func.denied" // a call was refused
	actionFuncLost   = "func.lost"   // the machine removed records before it forwarded them
)

const maxLogID = 128 // bytes of the id of a machine's own log

// metaForwarded holds the id of each machine's log, and the next index to forward.
var metaForwarded = meta.NewFamily[meta.Cursor]("forwarded/", meta.FeedAndIndex, meta.Fail)

// minionRecords copies the Func calls in a machine's log to the audit log. It stores the position in the
// same transaction, so each leaf is recorded once. The machine's rate limit bounds the volume.
func (a *Service) minionRecords(ctx context.Context, machine string, raw []byte) (session.RecordsResult, error) {
	var in session.RecordsArgs
	if err := json.Unmarshal(raw, &in); err != nil {
		return session.RecordsResult{}, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	records, err := funcRecords(machine, in)
	if err != nil {
		return session.RecordsResult{}, err
	}
	if len(in.Leaves) == 0 && in.Next == 0 && in.Lost == 0 {
		next, err := forwarded(ctx, a.Storage.DB, machine, in.Log)
		return session.RecordsResult{Next: next}, err
	}
	var next int64
	err = a.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		var err error
		if next, err = forwarded(ctx, tx, machine, in.Log); err != nil || in.Next <= next {
			return err // a retry after a lost answer
		}
		if in.Lost > 0 {
			if _, err := tx.Audit(&auditpb.Record{
				Actor: "minion/" + machine, Action: actionFuncLost, Subject: machine,
				Detail: fmt.Sprintf("%d records of its own log were removed before the calls of its Func interface among them were forwarded", in.Lost),
			}); err != nil {
				return err
			}
		}
		for _, r := range records {
			if r.MinionIndex < next {
				continue
			}
			if _, err := tx.Audit(r); err != nil {
				return err
			}
		}
		next = in.Next
		return metaForwarded.At(machine).Set(ctx, tx, meta.Cursor{Feed: in.Log, Next: next})
	})
	return session.RecordsResult{Next: next}, err
}

// forwarded returns the next index to forward from a machine's log with this id; zero for a new log.
func forwarded(ctx context.Context, r meta.Reader, machine, log string) (int64, error) {
	known, _, err := meta.GetCursor(ctx, r, metaForwarded.At(machine), log)
	if err != nil || known.Feed != log {
		return 0, err
	}
	return known.Next, nil
}

// funcRecords validates the untrusted leaves that a machine sent and converts them to audit records.
func funcRecords(machine string, in session.RecordsArgs) ([]*auditpb.Record, error) {
	switch {
	case in.Log == "" || len(in.Log) > maxLogID || strings.ContainsAny(in.Log, " \n"):
		return nil, call.Errorf(call.Invalid, "the ID of the machine's log is invalid (%d bytes)", len(in.Log))
	case len(in.Leaves) > session.MaxRecords || in.Next < 0 || in.Lost < 0:
		return nil, call.Errorf(call.Invalid, "malformed batch of audit records: %d records, next index %d, %d lost",
			len(in.Leaves), in.Next, in.Lost)
	}
	size, last := 0, int64(-1)
	var out []*auditpb.Record
	for _, l := range in.Leaves {
		size += len(l.Leaf)
		if len(l.Leaf) > session.MaxRecordLeaf || size > session.MaxRecordsSize || l.Index <= last || l.Index >= in.Next {
			return nil, call.Errorf(call.Invalid, "record %d (%d bytes) is too large or out of order",
				l.Index, len(l.Leaf))
		}
		last = l.Index
		m, err := audit.DecodeMinion(l.Leaf)
		if err != nil || m.Caller == "" || len(m.Job) != len(call.JobID{}) {
			return nil, call.Errorf(call.Invalid, "record %d is not a valid record of a Func call: %v", l.Index, err)
		}
		r := funcRecord(machine, l, m)
		r.MinionLog = in.Log
		out = append(out, r)
	}
	return out, nil
}

// funcRecord converts one leaf. The actor is the machine, because nothing proves the caller that it names.
func funcRecord(machine string, l session.RecordLeaf, m *auditpb.MinionRecord) *auditpb.Record {
	sum := sha256.Sum256(l.Leaf)
	r := &auditpb.Record{
		Actor: "minion/" + machine, Action: actionFuncCall, Subject: call.JobID(m.Job).String(), Digest: sum[:], MinionLeaf: l.Leaf, MinionIndex: l.Index,
	}
	what := fmt.Sprintf("%s from %s called %s", m.Caller, m.Address, m.Method)
	switch code := call.Code(m.Code); {
	case m.Stage == 2:
		r.Action = actionFuncResult
		what = fmt.Sprintf("%s called %s: %s", m.Caller, m.Method, code)
	case code != call.OK:
		r.Action = actionFuncDenied
		what += ": " + code.String()
	}
	if m.Detail != "" {
		what += ": " + m.Detail
	}
	r.Detail = what + ", at " + time.UnixMilli(m.TimeMs).UTC().Format(time.RFC3339)
	return r
}
