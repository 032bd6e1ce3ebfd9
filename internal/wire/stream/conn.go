package stream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/wire/batch"
)

const version2 = "dominion-stream/2"

// tlsConfig returns the settings that both ends share. verify checks the peer's certificates.
//
// The ALPN name contains the job's id. So an overlord cannot join an operator to the stream of another of
// that operator's orders. The name also chooses the version of the frames.
func tlsConfig(job call.JobID, own tls.Certificate, verify func(tls.ConnectionState) error) *tls.Config {
	alpn := []string{version2 + " " + job.String(), Protocol + " " + job.String()}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: alpn, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAnyClientCert,
		InsecureSkipVerify: true, //nolint:gosec // names are URIs here; verify checks them
		VerifyConnection: func(cs tls.ConnectionState) error {
			if !slices.Contains(alpn, cs.NegotiatedProtocol) || len(cs.PeerCertificates) == 0 {
				return fmt.Errorf("the peer does not support the protocol %q, or sent no certificate", alpn[1])
			}
			return verify(cs)
		},
	}
}

const smallBody = 16 << 10

// conn sends and receives frames. One goroutine may receive, and any may send.
type conn struct {
	tls   *tls.Conn
	below batch.Conn
	in    [MaxData]byte
	v2    bool // Both ends know the frames of version 2.

	mu  sync.Mutex
	out []byte
}

// handshake begins TLS on a carrier. side is tls.Client or tls.Server.
func (c *conn) handshake(ctx context.Context, side func(net.Conn, *tls.Config) *tls.Conn, rw io.ReadWriteCloser, cfg *tls.Config) error {
	c.below.Conn = carrier{rw}
	c.tls = side(&c.below, cfg)
	if err := c.tls.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("handshake between operator and machine: %w", err)
	}
	c.v2 = strings.HasPrefix(c.tls.ConnectionState().NegotiatedProtocol, version2)
	return nil
}

// receive returns the next frame. Its body is valid until the next call.
func (c *conn) receive() (frameType, []byte, error) { return c.receiveInto(&c.in) }

func (c *conn) receiveInto(buf *[MaxData]byte) (frameType, []byte, error) {
	t, body, err := readFrame(c.tls, buf)                                      // the carrier reads ahead by itself
	if err != nil && !errors.Is(err, ErrCut) && !errors.Is(err, ErrProtocol) { // TLS refused a record, here or at the peer
		err = fmt.Errorf("%w: %v", ErrChanged, err)
	}
	return t, body, err
}

// expect returns the body of the next frame, which must have the given type.
func (c *conn) expect(want frameType) ([]byte, error) {
	t, body, err := c.receive()
	if err == nil && t != want {
		err = unexpected(t)
	}
	return body, err
}

func (c *conn) send(t frameType, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(body) > smallBody { // a record for the header costs less than a copy
		return c.below.WriteAll(c.tls, appendHeader(c.out[:0], t, len(body)), body)
	}
	c.out = appendFrame(c.out[:0], t, body)
	return c.below.WriteAll(c.tls, c.out)
}

// Write sends p as DATA frames.
func (c *conn) Write(p []byte) (n int, err error) {
	for body := range slices.Chunk(p, MaxData) {
		if err := c.send(frameData, body); err != nil {
			return n, err
		}
		n += len(body)
	}
	return n, nil
}

// carrier makes a net.Conn of the bytes that overlords carry. Its errors wrap ErrCut, which tells them from
// those of TLS. It has no deadlines: Close ends a Read or Write.
type carrier struct{ io.ReadWriteCloser }

func (c carrier) Read(p []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(p)
	return n, cut(err)
}

func (c carrier) Write(p []byte) (int, error) {
	n, err := c.ReadWriteCloser.Write(p)
	return n, cut(err)
}

// cut turns the error of a carrier into one that wraps ErrCut. It returns nil for nil.
func cut(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		return ErrCut
	}
	return fmt.Errorf("%w: %v", ErrCut, err)
}

func (carrier) LocalAddr() net.Addr              { return nil }
func (carrier) RemoteAddr() net.Addr             { return nil }
func (carrier) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (carrier) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (carrier) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
