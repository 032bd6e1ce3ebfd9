// Package sessiontest makes sessions without a network, so that they also work under testing/synctest.
package sessiontest

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/url"
	"sync"
	"testing"

	"dominion/api/fleetpb"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// OnCall is a session.Handler that hears only calls.
type OnCall func(s *session.Session, id uint64, c *fleetpb.Call)

// Call implements session.Handler.
func (f OnCall) Call(s *session.Session, id uint64, c *fleetpb.Call) { f(s, id, c) }

// Cancel implements session.Handler.
func (OnCall) Cancel(*session.Session, uint64) {}

// Ack implements session.Handler.
func (OnCall) Ack(*session.Session, uint64, *fleetpb.Ack) {}

// Open implements session.Handler.
func (OnCall) Open(*session.Session, *session.Stream) {}

// Closed implements session.Handler.
func (OnCall) Closed(*session.Session, error) {}

// AddFeatures gives a hand-made HELLO the feature of every agent, without which an overlord refuses it.
func AddFeatures(hello *fleetpb.Hello) *fleetpb.Hello {
	hello.Features = append([]string{session.FeatureProbe}, hello.Features...)
	return hello
}

// Greet is the session.Options.Hello of an agent that says only its features.
func Greet(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) {
	return AddFeatures(new(fleetpb.Hello)), nil
}

// Link returns the overlord's end and the peer's end of a session over a pipe. Both ends answer calls with h, and
// name the features of every agent beside those of hello.
func Link(t *testing.T, peer string, hello *fleetpb.Hello, h OnCall) (near, far *session.Session) {
	t.Helper()
	key, err := pki.NewKey()
	must(t, err)
	return LinkWithKey(t, key, peer, hello, h)
}

// LinkWithKey is Link with a given key. Two links with one name and key are those of a machine and its clone.
func LinkWithKey(
	t *testing.T, key crypto.Signer, peer string, hello *fleetpb.Hello, h OnCall,
) (near, far *session.Session) {
	t.Helper()
	id, err := pki.ParseIdentity(peer)
	must(t, err)
	leaf := &x509.Certificate{URIs: []*url.URL{id.URI()}}
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, key.Public(), key)
	must(t, err)
	cert := &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return cert, nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	a, b := net.Pipe()
	var running, ready sync.WaitGroup
	t.Cleanup(func() { a.Close(); b.Close(); running.Wait() })
	server := tls.Server(session.Wrap(a, false), session.ServerTLS(opt))
	client := tls.Client(session.Wrap(b, true), session.ClientTLS(opt))
	running.Go(func() { _ = client.Handshake() })
	must(t, server.Handshake())
	running.Wait()
	serve := func(conn *tls.Conn) *session.Session {
		ready.Add(1)
		s, err := session.New(conn, &session.Options{
			Answer: conn == server, Handler: h, Ready: func(*session.Session) { ready.Done() },
			Hello: func(*session.Session, *fleetpb.Hello) (*fleetpb.Hello, error) {
				return AddFeatures(&fleetpb.Hello{
					Features: hello.GetFeatures(), Offer: hello.GetOffer(), FactsDigest: hello.GetFactsDigest(),
				}), nil
			},
		})
		must(t, err)
		running.Go(func() { _ = s.Serve(t.Context()) })
		return s
	}
	near, far = serve(server), serve(client)
	ready.Wait()
	return near, far
}
