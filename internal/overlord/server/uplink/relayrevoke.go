package uplink

import (
	"context"
	"encoding/json"
	"time"

	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// RevokeRelay returns the function that asks the root to revoke certificates; nil without a parent.
func (l *Link) RevokeRelay() func(context.Context, pki.RevokeRequest) (uint64, error) {
	if l.Parent == nil {
		return nil
	}
	return l.relayRevoke
}

// relayRevoke sends the parent a signed revocation request, and puts the list from the reply in force.
func (l *Link) relayRevoke(ctx context.Context, req pki.RevokeRequest) (uint64, error) {
	req.Actor = truncate.Bytes(req.Actor, pki.MaxReason)
	if err := req.Sign(l.Keys.Sub.TLS); err != nil {
		return 0, err
	}
	l.relayed.take(time.Now(), passOwn)
	out, err := l.AskRevoke(ctx, session.RevokeArgs{
		Overlord: req.Overlord, Leaves: req.Leaves, Reason: req.Reason, Actor: req.Actor, Signature: req.Signature,
	})
	if err != nil {
		return 0, err
	}
	list, err := pki.ParseRevocations(l.Keys.RootCert, out.List)
	if err != nil {
		return 0, call.Errorf(call.Internal, "invalid revocation list from overlord/%s: %v", l.Parent.Name, err)
	}
	l.Adopt(context.WithoutCancel(ctx), out.List, list)
	if err := l.Parent.Agent.TakeRevocations(out.List); err != nil {
		return 0, err
	}
	return list.Number(), nil
}

// AskRevoke passes a revocation request to the parent.
func (l *Link) AskRevoke(ctx context.Context, args session.RevokeArgs) (out session.RevokeResult, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, passTime, call.Errorf(call.Timeout, "no answer from overlord/%s within %s", l.Parent.Name, passTime))
	defer cancel()
	err = l.Parent.Agent.Ask(ctx, session.MethodRevoke, args, &out)
	if call.CodeOf(err) == call.NoSession {
		err = call.Errorf(call.Unavailable, "overlord/%s is not connected to its parent overlord/%s at the moment, "+
			"and revoking requires the top overlord's root key", l.Config.Name, l.Parent.Name)
	}
	return out, err
}

// RevokeBelow serves a sub-overlord's request to revoke its machines, or relays it to the parent.
func (l *Link) RevokeBelow(ctx context.Context, s *session.Session, args []byte) (any, error) {
	if s.Peer().Role != pki.Overlord {
		return nil, call.Errorf(call.NotFound, "machines may not call %q", session.MethodRevoke)
	}
	var in session.RevokeArgs
	if len(args) > session.MaxRevoke {
		return nil, call.Errorf(call.Invalid, "the request is too large: %d bytes (the limit is %d)",
			len(args), session.MaxRevoke)
	}
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if in.Hops++; in.Hops < 1 || in.Hops > session.MaxVia {
		return nil, call.Errorf(call.Invalid, "the request passed through too many overlords (%d)", in.Hops)
	}
	if l.Parent != nil {
		if err := l.mayRelay(s.Peer().Name); err != nil {
			return nil, err
		}
		return l.AskRevoke(ctx, in)
	}
	number, list, err := l.Registrar.RevokeBelow(ctx, pki.RevokeRequest{
		Overlord: in.Overlord, Leaves: in.Leaves, Reason: in.Reason, Actor: in.Actor, Signature: in.Signature,
	})
	return session.RevokeResult{Number: number, List: list}, err
}
