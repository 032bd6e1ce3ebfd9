package provision

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
)

// body reads a request. It then clears the read deadline, because the answer may take longer.
func body(w http.ResponseWriter, r *http.Request) (wire.Request, error) {
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBody))
	if err != nil {
		return wire.Request{}, invalid(fmt.Errorf("%w: %v", ErrRequest, err))
	}
	req, err := ParseRequest(b)
	if err != nil {
		return wire.Request{}, invalid(err)
	}
	noReadDeadline(w)
	return req, nil
}

// noReadDeadline clears the read deadline, at which the server would cancel a slow request.
func noReadDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // tests' writers have none
}

// digestHeader formats a SHA-256 for the Digest header (RFC 3230).
func digestHeader(sum []byte) string { return "sha-256=" + base64.StdEncoding.EncodeToString(sum) }

// authenticate authenticates a node: in init by its nonce, in other states by its minion's certificate.
func (s *Service) authenticate(v View, r *http.Request, req wire.Request, p proof) (Node, error) {
	if req.State == StateInit {
		n, _, err := s.bootingNow(v, p)
		return n, err
	}
	n, err := s.nodeByCertificate(v, r)
	if err == nil && !slices.Contains(s.cfg.States, req.State) {
		return n, s.noState(n, req.State)
	}
	return n, err
}

// noState refuses a node that asks for a state that is not configured.
func (s *Service) noState(n Node, state string) *Refusal {
	text := fmt.Sprintf("there is no state %q here; there are %s; add it to provision.states on the overlord",
		state, strings.Join(s.cfg.States, ", "))
	return &Refusal{Refusal: refusalOf(http.StatusNotFound, text), node: n.Name}
}

// script is POST script.
func (s *Service) script(w http.ResponseWriter, r *http.Request) error {
	req, err := body(w, r)
	if err != nil {
		return err
	}
	if req.State == "" || len(req.HWAddr) == 0 {
		return invalid(fmt.Errorf("%w: the fields hwaddr and state are required", ErrRequest))
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	p := proof{hwaddrs: req.HWAddr, nonce: req.Nonce, source: from}
	var n Node
	err = s.cfg.Store.View(r.Context(), func(v View) error {
		n, err = s.authenticate(v, r, req, p)
		return err
	})
	if err != nil {
		return s.firstContact(r, req, from, err)
	}
	if err := s.mayRecord(n.Name); err != nil {
		return err
	}
	leave, err := s.admit(r, n.Name)
	if err != nil {
		return err
	}
	defer leave()
	n.Addr = from
	if req.State == StateInit {
		s.progress.reach(n.Name, from, StageScript)
	}
	made, err := s.assemble(r.Context(), n, addressText(reached(r)), req.State)
	if err != nil {
		return fmt.Errorf("assemble the script of %s in state %s: %w", n.Name, req.State, err)
	}
	if err := s.recordScript(r.Context(), r, req, p, made, n.VNFS); err != nil {
		return err
	}
	if req.State == StateInit {
		s.progress.reach(n.Name, from, StageRunning)
	}
	h := w.Header()
	h.Set("Content-Type", "text/x-shellscript")
	h.Set("Content-Length", strconv.Itoa(len(made.Text)))
	h.Set("Digest", digestHeader(made.SHA256[:]))
	h.Set(wire.HeaderNode, n.Name)
	h.Set("Cache-Control", "no-store")
	_, _ = w.Write(made.Text) // a client that is gone runs none of it
	return nil
}

// assemble makes the script of a node that has reached this host at master.
func (s *Service) assemble(ctx context.Context, n Node, master, state string) (*nodescript.Script, error) {
	missing, err := s.explainScriptsAbove(ctx, n.VNFS)
	if err != nil {
		return nil, err
	}
	return s.cfg.Scripts.Assemble(ctx, nodescript.Node{
		Name: n.Name, ID: n.HWAddr, Group: n.Group, VNFS: n.VNFS, Enabled: n.Enabled, Debug: n.Debug,
		Addr: addressText(n.Addr), Master: master, IP: addressText(n.IP), Labels: s.cfg.Labels(n.Name),
		Missing: missing,
	}, state)
}

// recordScript records a script for a node before it is sent. It authenticates the node again, because its access
// may have been withdrawn during the assembly.
func (s *Service) recordScript(
	ctx context.Context, r *http.Request, req wire.Request, p proof, made *nodescript.Script, vnfs string,
) error {
	return s.cfg.Store.Update(ctx, func(tx Tx) error {
		n, err := s.authenticate(tx, r, req, p)
		if err == nil && req.State == StateInit {
			n.WasProvisioned = true
			err = tx.UpdateBooted(n.Name, func(b *Booted) { b.Image, b.At = vnfs, s.cfg.Now() })
		}
		if err != nil {
			return err
		}
		n.Addr, n.State, n.Contact, n.Script, n.Failure = p.source, req.State, s.cfg.Now(), made.SHA256[:], truncate.Bytes(made.Failure, 1000)
		if err := tx.PutNode(n); err != nil {
			return err
		}
		return tx.Audit(&auditpb.Record{
			TimeMs: s.cfg.Now().UnixMilli(), Actor: "node/" + n.Name, Action: "node.script", Subject: n.Name,
			Detail: scriptDetail(req.State, p.source.String(), made), Digest: made.SHA256[:],
		})
	})
}

// maxList limits the list of scripts in an audit record, in bytes.
const maxList = 3500

// scriptDetail lists the scripts that ran for a node, each with the first 16 digits of its digest.
func scriptDetail(state, to string, made *nodescript.Script) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s to %s, %d bytes", state, to, len(made.Text))
	if made.Failure != "" {
		fmt.Fprintf(&b, "; a report of the failure: %s", truncate.Bytes(made.Failure, 300))
	}
	for i, ran := range made.Ran {
		if b.Len() > maxList-300 {
			fmt.Fprintf(&b, "; and %d scripts more", len(made.Ran)-i)
			break
		}
		fmt.Fprintf(&b, "; %s %s", truncate.Bytes(ran.Path, 250), hex.EncodeToString(ran.SHA256[:8]))
	}
	return truncate.Bytes(b.String(), maxList)
}

// firstContact registers a node that asks for init without having booted from this overlord. The request
// is still refused.
func (s *Service) firstContact(r *http.Request, req wire.Request, from netip.Addr, why error) error {
	if req.State != StateInit || req.Nonce != "" {
		return why
	}
	known := func(v View) (n Node, ok bool, err error) {
		for _, hw := range req.HWAddr {
			if n, ok, err = v.NodeOf(hw); err != nil || ok {
				break
			}
		}
		return n, ok, err
	}
	idle := false
	err := s.cfg.Store.View(r.Context(), func(v View) error {
		n, ok, err := known(v)
		idle = ok && (!n.held() || n.Addr == from && s.cfg.Now().Sub(n.Contact).Abs() < contactEvery)
		if !ok && err == nil {
			idle = !s.meets.AllowN(s.cfg.Now(), 1)
		}
		return err
	})
	if err != nil || idle {
		return cmp.Or(err, why)
	}
	err = s.cfg.Store.Update(r.Context(), func(tx Tx) error {
		n, ok, err := known(tx)
		if err != nil || ok && !n.held() {
			return err
		}
		if ok {
			return s.recordContact(tx, n, from)
		}
		return s.registerNode(tx, req.HWAddr[0], from, "")
	})
	if err != nil && call.CodeOf(err) != call.Busy {
		return err
	}
	return why
}
