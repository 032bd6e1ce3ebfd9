package overlord

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"

	"dominion/call"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// dial connects to one minion and returns the function that serves the session.
func (o *Overlord) dial(ctx context.Context, name, addr string) (serve func(), err error) {
	conn, err := o.connect(ctx, name, addr)
	if err != nil {
		o.Fleet.SetUnreached(name, "dialling "+addr+": "+err.Error())
		o.Log.Debug("cannot connect to the machine", "machine", name, "address", addr, "error", err)
		return nil, err
	}
	return func() { o.serveSession(conn) }, nil
}

func (o *Overlord) connect(ctx context.Context, name, addr string) (*tls.Conn, error) {
	return session.Dial(ctx, addr, session.ClientTLS(session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return o.Keys.Server.Load(), nil },
		Verify:      func(cs tls.ConnectionState) error { return o.verifyDialled(cs, name) },
	}))
}

// answerDialBack connects to the machine's own address, and begins no session.
func (o *Overlord) answerDialBack(ctx context.Context, s *session.Session, args []byte) (any, error) {
	var in session.DialBackArgs
	if json.Unmarshal(args, &in) == nil && in.Entrance {
		return session.DialBackResult{Entered: routes.IsFromThisHost(s) && o.routes.CheckEntrance(ctx)}, nil
	}

	name := s.Peer().Name
	m, _ := o.Fleet.State(name)
	if m.DialAddress == "" {
		return nil, call.Errorf(call.NotFound, "%s has no address to connect to", name)
	}

	conn, err := o.connect(ctx, name, m.DialAddress)
	if err != nil {
		return nil, call.Errorf(call.Unavailable, "%v", err)
	}
	conn.Close()
	return struct{}{}, nil
}

func (o *Overlord) answerReconnect(ctx context.Context, s *session.Session, _ []byte) (any, error) {
	return struct{}{}, o.dialAgain(ctx, s.Peer().Name)
}

// dialAgain reconnects to a dialled machine that has a fresh certificate. The new session replaces the one
// that carried the request.
func (o *Overlord) dialAgain(ctx context.Context, name string) error {
	m, _ := o.Fleet.State(name)
	if m.DialAddress == "" {
		return call.Errorf(call.NotFound, "%s has no address to connect to", name)
	}
	serve, err := o.dial(ctx, name, m.DialAddress)
	if err != nil {
		return call.Errorf(call.Unavailable, "%v", err)
	}
	o.Background.Go(serve)
	return nil
}

// verifyDialled accepts only the minion with the given name.
func (o *Overlord) verifyDialled(cs tls.ConnectionState, name string) error {
	if err := o.access.VerifyMinion(cs); err != nil {
		return err
	}
	id, err := pki.IdentityOf(cs.PeerCertificates[0])
	if err != nil {
		return err
	}
	if id.Name != name {
		return fmt.Errorf("%s answered at this address, but %s was expected", id, name)
	}
	return nil
}
