package provision

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/provision/wire"
	"dominion/internal/text/truncate"
)

// join is POST join. A nonce yields one token, and using the token ends the nonce.
func (s *Service) join(w http.ResponseWriter, r *http.Request) error {
	req, err := body(w, r)
	if err != nil {
		return err
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	p := proof{hwaddrs: req.HWAddr, nonce: req.Nonce, source: from}
	var name string
	err = s.cfg.Store.Update(r.Context(), func(tx Tx) error {
		n, nonce, err := s.bootingEnabled(tx, p)
		if err != nil {
			return err
		}
		if !nonce.Claimed.IsZero() {
			return &Refusal{Refusal: refusalOf(http.StatusConflict, "the token of this boot was given at "+nonce.Claimed.UTC().Format(time.RFC3339)), node: n.Name}
		}
		name, nonce.Claimed = n.Name, s.cfg.Now()
		return tx.PutNonce(nonce)
	})
	if err != nil {
		return err
	}
	token, err := s.token(r.Context(), p, name)
	if err != nil {
		return err
	}
	server, _ := s.cfg.At(reached(r))
	joining := wire.Joining{Token: token, Pin: s.cfg.Pin, Overlords: s.cfg.Overlords(server), Name: name}
	if s.cfg.Roster != nil {
		joining.Roster = s.cfg.Roster()
	}
	b, err := json.Marshal(joining)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)))
	h.Set("Cache-Control", "no-store")
	_, _ = w.Write(b) // a client that is gone gets another token at its next boot
	return nil
}

// token creates and records the join token for a boot that has claimed it.
func (s *Service) token(ctx context.Context, p proof, name string) (string, error) {
	token, id, err := s.cfg.Token(ctx, name)
	if err != nil {
		return "", errors.Join(fmt.Errorf("create the join token for %s: %w", name, err), s.unclaim(ctx, p))
	}
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
		n, nonce, err := s.bootingEnabled(tx, p)
		if err != nil {
			return err
		}
		n.WasProvisioned = true
		if err := tx.PutNode(n); err != nil {
			return err
		}
		nonce.Token = id
		if err := tx.PutNonce(nonce); err != nil {
			return err
		}
		return tx.Audit(&auditpb.Record{
			TimeMs: s.cfg.Now().UnixMilli(), Actor: "node/" + n.Name, Action: "node.join", Subject: n.Name,
			Detail: fmt.Sprintf("token/%s to %s", id, p.source),
		})
	})
	return token, err
}

// unclaim lets a boot ask again after its token could not be created.
func (s *Service) unclaim(ctx context.Context, p proof) error {
	return s.cfg.Store.Update(context.WithoutCancel(ctx), func(tx Tx) error {
		_, nonce, err := s.bootingNow(tx, p)
		if err != nil || nonce.Token != "" {
			return nil // the boot has ended or has its token
		}
		nonce.Claimed = time.Time{}
		return tx.PutNonce(nonce)
	})
}

// result is POST result. In init it also settles the boot.
func (s *Service) result(w http.ResponseWriter, r *http.Request) error {
	req, err := body(w, r)
	if err != nil {
		return err
	}
	from, err := source(r)
	if err != nil {
		return err
	}
	if req.State == "" {
		return invalid(fmt.Errorf("%w: the field state is required", ErrRequest))
	}
	err = s.updateBoot(r.Context(), func(tx Tx) (n Node, nonce Nonce, err error) {
		p := proof{hwaddrs: req.HWAddr, nonce: req.Nonce, source: from}
		if req.State == StateInit {
			n, nonce, err = s.reporting(tx, p)
		} else {
			n, err = s.authenticate(tx, r, req, p)
		}
		if err == nil {
			err = s.recordResult(tx, &n, req, from)
		}
		switch {
		case err != nil || req.State != StateInit:
		case req.Exit == 0:
			err = s.settle(tx, &n, &nonce, wire.Finished, "")
		default:
			err = s.settle(tx, &n, &nonce, wire.Failed, cmp.Or(n.Failure, req.Detail, fmt.Sprintf("the script ended with status %d", req.Exit)))
		}
		return n, nonce, err
	})
	if err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// recordResult stores how a node's script ended.
func (s *Service) recordResult(tx Tx, n *Node, req wire.Request, from netip.Addr) error {
	if err := s.mayRecord(n.Name); err != nil {
		return err
	}
	now := s.cfg.Now()
	n.Addr, n.Contact = from, now
	n.Ended = Run{State: req.State, At: now, Exit: req.Exit, Took: time.Duration(req.TookMS) * time.Millisecond, Detail: truncate.Bytes(req.Detail, 1000)}
	if err := tx.PutNode(*n); err != nil {
		return err
	}
	return tx.Audit(&auditpb.Record{
		TimeMs: now.UnixMilli(), Actor: "node/" + n.Name, Action: "node.result", Subject: n.Name,
		Detail: fmt.Sprintf("%s from %s: exit %d after %d ms, script %s; %s", req.State, from, req.Exit, req.TookMS, truncate.Bytes(req.Digest, maxDigest), truncate.Bytes(req.Detail, 1000)),
	})
}
