package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"

	"dominion/internal/wire/dial"
)

// TLSOptions configure either end of fleet/1.
type TLSOptions struct {
	// Certificate returns our chain, leaf first. It is called at each handshake, so that a renewed
	// certificate is used. Required.
	Certificate func() (*tls.Certificate, error)
	// Verify checks the peer's chain, role, name and revocation. It is the only check: crypto/tls proves
	// only that the peer holds the key of PeerCertificates[0]. Required.
	Verify func(tls.ConnectionState) error
}

// ErrALPN refuses a peer that does not speak fleet/1.
var ErrALPN = errors.New("the peer does not support the protocol " + ALPN)

// ServerTLS is the configuration of the side that is dialled, for connections
// that offer fleet/1: TLS 1.3, a client certificate, no session tickets.
func ServerTLS(opt TLSOptions) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ALPN}, SessionTicketsDisabled: true,
		DynamicRecordSizingDisabled: true, // a frame of up to 16 KiB is one record, and so one system call
		ClientAuth:                  tls.RequireAnyClientCert,
		GetCertificate:              func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return opt.Certificate() },
		VerifyConnection:            verifyFleet(opt.Verify),
	}
}

// ClientTLS is the configuration of the side that dials. It sends only the leaf. The peer knows the CA
// that signed it, and would keep a chain in memory for the whole session (measured: 5 KB for each
// certificate).
func ClientTLS(opt TLSOptions) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ALPN}, SessionTicketsDisabled: true,
		DynamicRecordSizingDisabled: true,
		InsecureSkipVerify:          true, // names are URIs here; VerifyConnection checks them
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return leafOf(opt.Certificate()) },
		VerifyConnection:            verifyFleet(opt.Verify),
	}
}

func leafOf(c *tls.Certificate, err error) (*tls.Certificate, error) {
	if err != nil || len(c.Certificate) < 2 {
		return c, err
	}
	leaf := *c
	leaf.Certificate = c.Certificate[:1]
	return &leaf, nil
}

// httpTLS is the configuration for clients that do not offer fleet/1. A client certificate is optional,
// and verified if present.
func httpTLS(opt TLSOptions) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"h2", "http/1.1"}, SessionTicketsDisabled: true,
		ClientAuth:     tls.RequestClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return opt.Certificate() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 {
				return nil
			}
			return opt.Verify(cs)
		},
	}
}

// funcTLS is the configuration for clients of the Func face. It allows TLS 1.2 only with forward secrecy
// and authenticated encryption. Without renegotiation and tickets, the identity of a connection never
// changes.
func funcTLS(opt TLSOptions) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, SessionTicketsDisabled: true,
		CipherSuites: []uint16{
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
		},
		ClientAuth:     tls.RequireAnyClientCert,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return opt.Certificate() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) == 0 {
				return errors.New("the peer has no certificate")
			}
			return opt.Verify(cs)
		},
	}
}

func verifyFleet(verify func(tls.ConnectionState) error) func(tls.ConnectionState) error {
	return func(cs tls.ConnectionState) error {
		if !speaksFleet(cs.NegotiatedProtocol) {
			return ErrALPN
		}
		if len(cs.PeerCertificates) == 0 {
			return errors.New("the peer has no certificate")
		}
		return verify(cs)
	}
}

// choose picks the configuration by the protocols in the client's hello.
func choose(fleet, http *tls.Config) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			switch {
			case slices.ContainsFunc(hello.SupportedProtos, speaksFleet):
				return fleet, nil
			case http != nil:
				return http, nil
			}
			return nil, ErrALPN
		},
	}
}

// Dial connects to addr ("host:port") without a proxy; see DialWith.
func Dial(ctx context.Context, addr string, cfg *tls.Config) (*tls.Conn, error) {
	return DialWith(ctx, dial.Dialer{Direct: true}, addr, cfg)
}

// DialWith connects to addr and completes the handshake. cfg comes from ClientTLS. The result is ready for New.
// If cfg asks for a session, reaching a standby host is an error.
func DialWith(ctx context.Context, d dial.Dialer, addr string, cfg *tls.Config) (*tls.Conn, error) {
	type dialled struct {
		conn *tls.Conn
		err  error
	}
	d.Wrap = func(tcp net.Conn) net.Conn { return Wrap(tcp, true) }
	connect := d.TLS
	if slices.Contains(cfg.NextProtos, ALPN) {
		connect = d.Active
	}

	// Use another goroutine to keep the caller's stack small: it reads the session afterwards.
	result := make(chan dialled, 1)
	go func() {
		c, err := connect(ctx, addr, cfg)
		result <- dialled{c, err}
	}()
	r := <-result
	if r.err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, r.err)
	}
	return r.conn, nil
}
