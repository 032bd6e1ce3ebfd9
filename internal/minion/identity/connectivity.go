package identity

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/module"
)

// connectTime limits a trial connection.
const connectTime = 5 * time.Second

// entranceTime limits the wait for an overlord that asks its machines for trial connections.
const entranceTime = 20 * time.Second

// CheckConnection makes a second connection in the direction of a session, and closes it. A firewall usually lets the
// session itself pass, even if it would refuse the next one.
func (k *Keeper) CheckConnection(ctx context.Context, s *session.Session) error {
	if err := k.tryConnection(ctx, s); !errors.Is(err, errNotTried) {
		return err
	}
	return nil
}

var errNotTried = errors.New("a second connection with this overlord cannot be tried")

func (k *Keeper) tryConnection(ctx context.Context, s *session.Session) error {
	late := call.Errorf(call.NoAnswer, "no answer within %s", connectTime)
	ctx, stop := context.WithTimeoutCause(ctx, connectTime, late)
	defer stop()

	if !s.Dialled() {
		err := s.Ask(ctx, session.MethodDialBack, struct{}{}, &struct{}{})
		if call.CodeOf(err) == call.NotFound { // The overlord cannot try it.
			return errNotTried
		}
		return err
	}

	addr, ok := k.addresses.Load(s.Peer().Name)
	if !ok { // The session is not the Keeper's.
		return errNotTried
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

// CheckReach opens a new connection with any one overlord. again does so once more, after a change. On an overlord's
// host it also needs an incoming connection, if one comes about now.
func (k *Keeper) CheckReach(ctx context.Context) (again func(context.Context) error, _ error) {
	// A change may end the sessions. The agent still dials their addresses, sooner than it would reconnect.
	sessions := make(map[string]*session.Session)
	reachAny := func(ctx context.Context) error {
		for _, s := range k.agent.ListSessions() {
			sessions[s.Peer().Name] = s
		}
		err := errors.New("the machine has no session with an overlord")
		for _, s := range sessions {
			if err = k.tryConnection(ctx, s); err == nil {
				break
			}
		}
		return err
	}
	if err := reachAny(ctx); err != nil {
		return nil, err
	}

	first, stop := context.WithTimeout(ctx, entranceTime)
	defer stop()
	hasEntrance := k.agent.CheckEntrance(first)
	return func(ctx context.Context) error {
		err := reachAny(ctx)
		if err == nil && hasEntrance && !k.agent.CheckEntrance(ctx) {
			return errors.New("no machine can connect to the overlord on this host")
		}
		return err
	}, nil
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
