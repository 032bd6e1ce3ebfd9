package uplink

import (
	"bytes"
	"context"
	"encoding/json"
	"net/netip"
	"time"

	"dominion/api/canonical"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// RecoverySigner returns the function that asks the root to sign a statement about this overlord's
// restored audit log. It returns nil on the host that has the root key.
func (l *Link) RecoverySigner(c caller.Caller, token string) func(context.Context, *fleetpb.Recovery) ([]byte, error) {
	if l.Hosts.RootAway() != "" {
		return func(context.Context, *fleetpb.Recovery) ([]byte, error) {
			return nil, call.Errorf(call.Unavailable, "the root key is on %s", l.Hosts.RootAway())
		}
	}
	if l.Parent == nil {
		return nil
	}
	return func(ctx context.Context, r *fleetpb.Recovery) ([]byte, error) {
		return l.relayRecover(ctx, c, token, r)
	}
}

// relayRecover asks the parent for a recovery statement, and checks that the statement matches r.
func (l *Link) relayRecover(ctx context.Context, c caller.Caller, token string, r *fleetpb.Recovery) ([]byte, error) {
	req, err := pki.NewRecoverRequest(l.Config.Name, r, c.Actor(), token, l.Keys.Sub.TLS)
	if err != nil {
		return nil, err
	}
	l.relayed.take(time.Now(), passOwn)
	now, _ := l.Storage.DB.Checkpoint()
	out, err := l.askRecover(ctx, session.RecoverArgs{
		Amends:   r.Epoch <= now.Epoch,
		Overlord: req.Overlord, Recovery: req.Recovery, Actor: req.Actor, Token: req.Token, Signature: req.Signature,
	})
	if err != nil {
		return nil, err
	}
	got, err := pki.OpenRecovery(l.Keys.RootCert, out.Statement)
	if err != nil {
		return nil, call.Errorf(call.Internal, "invalid recovery statement from overlord/%s: %v", l.Parent.Name, err)
	}
	got.TimeMs = 0
	b, err := canonical.Marshal(got)
	if err != nil || !bytes.Equal(b, req.Recovery) {
		return nil, call.Errorf(call.Internal, "the recovery statement from overlord/%s does not match the request: "+
			"it is for epoch %d of log %.64q", l.Parent.Name, got.Epoch, got.LogId)
	}
	return out.Statement, nil
}

// askRecover passes a request for a recovery statement to the parent.
func (l *Link) askRecover(ctx context.Context, args session.RecoverArgs) (out session.RecoverResult, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, passTime, call.Errorf(call.Timeout, "no answer from overlord/%s within %s", l.Parent.Name, passTime))
	defer cancel()
	err = l.Parent.Agent.Ask(ctx, session.MethodRecover, args, &out)
	if call.CodeOf(err) == call.NoSession {
		err = call.Errorf(call.Unavailable, "overlord/%s is not connected to its parent overlord/%s at the moment, "+
			"and recovering a restored audit log requires the top overlord's root key", l.Config.Name, l.Parent.Name)
	}
	return out, err
}

// RecoverBelow serves a sub-overlord's request for a recovery statement, or relays it to the parent.
func (l *Link) RecoverBelow(ctx context.Context, s *session.Session, args []byte) (any, error) {
	if s.Peer().Role != pki.Overlord {
		return nil, call.Errorf(call.NotFound, "machines may not call %q", session.MethodRecover)
	}
	var in session.RecoverArgs
	if len(args) > session.MaxRecover {
		return nil, call.Errorf(call.Invalid, "the request is too large: %d bytes (the limit is %d)",
			len(args), session.MaxRecover)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if in.Hops < 0 || in.Hops >= session.MaxVia {
		return nil, call.Errorf(call.Invalid, "the request passed through too many overlords (%d)", in.Hops)
	}
	if in.Hops++; l.Parent != nil {
		if err := l.mayRelay(s.Peer().Name); err != nil {
			return nil, err
		}
		return l.askRecover(ctx, in)
	}
	var source netip.Addr
	if ap, err := netip.ParseAddrPort(s.RemoteAddr().String()); err == nil {
		source = ap.Addr()
	}
	statement, err := l.Registrar.RecoverBelow(ctx, pki.RecoverRequest{
		Overlord: in.Overlord, Recovery: in.Recovery, Actor: in.Actor, Token: in.Token, Signature: in.Signature,
		Amends: in.Amends,
	}, source)
	return session.RecoverResult{Statement: statement}, err
}
