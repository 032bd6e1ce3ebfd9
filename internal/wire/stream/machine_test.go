package stream

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// silent is an Endpoint whose output ends when it is closed.
type silent struct{ closed chan struct{} }

func (s silent) Read([]byte) (int, error) { <-s.closed; return 0, io.EOF }
func (silent) Wait() byte                 { return 0 }
func (silent) Input([]byte)               {}
func (silent) EndInput()                  {}
func (silent) Resize(Size)                {}
func (s silent) Close()                   { close(s.closed) }

// halfOpen is a carrier that still takes bytes after Close.
type halfOpen struct{ net.Conn }

func (h halfOpen) Close() error { return h.SetReadDeadline(time.Now()) }

// serveOnPipe serves an endpoint until ctx ends, and returns the operator's end after its start.
func serveOnPipe(ctx context.Context, t *testing.T, e Endpoint, setup Setup) *Operator {
	o := dialOnPipe(ctx, t, func(Size, []byte) (Endpoint, error) { return e, nil })
	_, err := o.Start(setup)
	check(t, err)
	return o
}

// dialOnPipe returns the operator's end after the handshake.
func dialOnPipe(ctx context.Context, t *testing.T, open func(Size, []byte) (Endpoint, error)) *Operator {
	root, err := pki.NewRoot(time.Now())
	check(t, err)
	trust, err := pki.NewTrust(root.Cert)
	check(t, err)
	key, err := pki.NewKey()
	check(t, err)
	leaf, err := root.Sign(pki.Template{Identity: pki.Identity{Role: pki.Overlord, Name: "dc1"}, PublicKey: key.Public()}, time.Now())
	check(t, err)
	cert, job := tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}, call.NewJobID(time.Now())

	near, far := net.Pipe()
	go func() {
		defer far.Close()
		_ = Serve(ctx, halfOpen{far}, job, cert, leaf, Target{Open: open})
	}()
	o, _, err := Dial(t.Context(), near, job, cert, trust, "dc1")
	check(t, err)
	return o
}

func TestReadReportsThatTheMachineCouldNotBegin(t *testing.T) {
	answered := make(chan struct{})
	o := dialOnPipe(t.Context(), t, func(Size, []byte) (Endpoint, error) {
		<-answered
		return nil, errors.New("nothing listens")
	})
	check(t, o.SendStart(Setup{}))
	close(answered)
	if _, err := io.ReadAll(o); !errors.Is(err, ErrCut) {
		t.Errorf("the operator reads %v; want ErrCut", err)
	}
}

// An overlord must not get the machine to confirm the end of an output that was cut.
func TestCutOutputHasNoEnd(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	o := serveOnPipe(ctx, t, silent{make(chan struct{})}, Setup{})
	cancel()
	if _, err := io.ReadAll(o); !errors.Is(err, ErrCut) {
		t.Errorf("the operator reads %v; want ErrCut", err)
	}
}
