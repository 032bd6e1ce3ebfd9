package identity

import (
	"context"
	"crypto/tls"
	"time"

	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/module"
)

// connectTime limits a trial connection.
const connectTime = 5 * time.Second

// CheckConnection makes a second connection in the direction of a session, and closes it. A firewall usually lets the
// session itself pass, even if it would refuse the next one.
func (k *Keeper) CheckConnection(ctx context.Context, s *session.Session) error {
	late := call.Errorf(call.NoAnswer, "no answer within %s", connectTime)
	ctx, stop := context.WithTimeoutCause(ctx, connectTime, late)
	defer stop()

	if !s.Dialled() {
		err := s.Ask(ctx, session.MethodDialBack, struct{}{}, &struct{}{})
		if call.CodeOf(err) == call.NotFound { // The overlord cannot try it.
			return nil
		}
		return err
	}

	addr, ok := k.addresses.Load(s.Peer().Name)
	if !ok { // The session is not the Keeper's.
		return nil
	}
	// It asks for no session, since the overlord limits how many a machine may begin.
	cfg := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // Names are URIs here, and VerifyConnection checks them.
		VerifyConnection:   k.agent.VerifyPeer,
	}
	conn, err := k.cfg.Dialer.HTTP(ctx, addr.(string), cfg, "http/1.1")
	if err == nil {
		conn.Close()
	}
	return err
}

type connectionOut struct {
	Reached bool   `json:"reached" doc:"whether a new connection with each connected overlord came about"`
	Detail  string `json:"detail,omitempty" doc:"the error"`
}

func (k *Keeper) checkConnections(ctx context.Context, _ *module.Env, _ struct{}) (connectionOut, error) {
	out := connectionOut{Detail: "the machine has no session"}
	for _, overlord := range k.enrolledWith() {
		link := k.agent.FindLink(overlord)
		if link == nil {
			continue
		}
		if err := k.CheckConnection(ctx, link.Session()); err != nil {
			return connectionOut{Detail: call.DetailOf(err)}, nil
		}
		out = connectionOut{Reached: true}
	}
	return out, nil
}
