// Package dial makes every connection to an overlord, so that a network that passes one kind passes all. It puts
// the server's name into the handshake, gives each address of a name its turn, and goes through HTTP proxies.
//
// A configured proxy is always used. The environment's proxy (https_proxy, unless no_proxy exempts the host) is
// tried after the name's own addresses, because hosts that have this variable often reach their overlord directly.
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/internal/sys/await"
)

// A standby host chooses one of these protocols, if the client offers it. Package session describes them.
const (
	ALPNStandby = "dominion/standby"
	ALPNPark    = "fleet/1+park"
)

const (
	stepTime   = 10 * time.Second       // for each of TCP, a proxy's answer and the handshake
	lookupTime = 20 * time.Second       // the resolver may have to give up on a name server or two
	headStart  = 500 * time.Millisecond // of one route, before the next one is tried beside it
	activeTime = 2 * time.Second        // to find an active host, once a standby has answered
)

// activeTries is how often Active dials an address that leads to a standby host.
const activeTries = 4

// ErrStandby is the error of Active if it has reached only standby hosts.
var ErrStandby = errors.New("this host of the overlord stands by")

// Dialer connects to an overlord. The zero value is ready, and safe for concurrent use.
type Dialer struct {
	// Proxy carries every connection, unless it is zero.
	Proxy Proxy
	// Direct ignores the environment's proxy.
	Direct bool
	// ConnectTime limits the wait for TCP at one address, and HandshakeTime one handshake. Zero means 10 s.
	ConnectTime, HandshakeTime time.Duration
	// Wrap, unless it is nil, returns the connection that goes between TCP and TLS.
	Wrap func(net.Conn) net.Conn

	network network
}

// TLS connects to addr ("host:port") and completes the handshake. If a handshake fails, the next address gets
// its turn. Handshakes never overlap, so the callbacks of cfg may share state. Of several hosts behind one name,
// it prefers the active one. The error is an *Error.
func (d Dialer) TLS(ctx context.Context, addr string, cfg *tls.Config) (*tls.Conn, error) {
	cfg = cfg.Clone()
	cfg.ServerName, _, _ = net.SplitHostPort(addr) // the search reports a bad address; crypto/tls omits an IP address
	s := d.newSearch(addr)
	defer s.stop()
	var standby *tls.Conn
	for {
		r, tcp := s.next(ctx)
		if tcp == nil && standby != nil {
			return standby, nil
		} else if tcp == nil {
			return nil, &s.err
		}
		conn, err := d.handshake(ctx, tcp, cfg, s.hasMore())
		switch {
		case err != nil:
			s.err.addHandshake(fmt.Errorf("TLS handshake with %s: %w", r, err))
		case !standsBy(conn):
			if standby != nil {
				standby.Close()
			}
			return conn, nil
		case standby != nil:
			conn.Close()
		default:
			standby = conn
			s.dropProxies()
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, activeTime)
			defer cancel()
		}
	}
}

func standsBy(conn *tls.Conn) bool {
	protocol := conn.ConnectionState().NegotiatedProtocol
	return protocol == ALPNStandby || strings.HasPrefix(protocol, ALPNPark)
}

// Active is TLS for a client that needs the active host; cfg must offer a standby's protocol. It dials again after a
// standby host has answered, because a balancer may take its hosts in turn.
func (d Dialer) Active(ctx context.Context, addr string, cfg *tls.Config) (*tls.Conn, error) {
	began := time.Now()
	for try := 0; try < activeTries && time.Since(began) < activeTime; try++ {
		conn, err := d.TLS(ctx, addr, cfg)
		if err != nil || !standsBy(conn) {
			return conn, err
		}
		conn.Close()
	}
	return nil, ErrStandby
}

// HTTP is TLS for a connection that speaks one of the given versions of HTTP, named as in ALPN.
func (d Dialer) HTTP(ctx context.Context, addr string, cfg *tls.Config, versions ...string) (*tls.Conn, error) {
	cfg = cfg.Clone()
	cfg.NextProtos = slices.Concat(versions, []string{ALPNStandby})
	conn, err := d.Active(ctx, addr, cfg)
	if !errors.Is(err, ErrStandby) {
		return conn, err
	}
	cfg.NextProtos = versions // No host is active. A standby explains that in its answer to the request.
	return d.TLS(ctx, addr, cfg)
}

// Transport returns a transport for https URLs whose connections d.HTTP makes.
func (d Dialer) Transport(cfg *tls.Config, versions ...string) *http.Transport {
	connect := func(ctx context.Context, _, addr string) (net.Conn, error) {
		conn, err := d.HTTP(ctx, addr, cfg, versions...)
		if err != nil {
			return nil, err
		}
		return conn, nil
	}
	return &http.Transport{DialTLSContext: connect, ForceAttemptHTTP2: true}
}

// NeededProxy returns the environment's proxy if no TCP connection to any of addrs comes about without it, and
// else the zero Proxy.
func (d Dialer) NeededProxy(ctx context.Context, addrs []string) Proxy {
	var needed Proxy
	for _, addr := range addrs {
		p, _ := d.network.proxyFor(addr) // A later connection reports a proxy that cannot be used.
		if p.URL == "" {
			return Proxy{}
		}
		trial, cancel := context.WithTimeout(ctx, stepTime/2)
		conn, err := d.connectDirectly(trial, addr)
		cancel()
		if err == nil {
			conn.Close()
			return Proxy{}
		}
		needed = p
	}
	return needed
}

// connectDirectly returns a TCP connection to the address of a name that answers first.
func (d Dialer) connectDirectly(ctx context.Context, addr string) (net.Conn, error) {
	s := Dialer{Direct: true, ConnectTime: d.ConnectTime, network: d.network}.newSearch(addr)
	defer s.stop()
	if _, conn := s.next(ctx); conn != nil {
		return conn, nil
	}
	return nil, &s.err
}

// handshake begins TLS, and closes tcp if that fails. With share it leaves half of the time to other routes.
func (d Dialer) handshake(ctx context.Context, tcp net.Conn, cfg *tls.Config, share bool) (*tls.Conn, error) {
	limit := cmp.Or(d.HandshakeTime, stepTime)
	if deadline, ok := ctx.Deadline(); ok && share {
		limit = min(limit, time.Until(deadline))
	}
	if share {
		limit = (limit / 2).Round(100 * time.Millisecond)
	}
	ctx, cancel := withLimit(ctx, limit)
	defer cancel()
	below := tcp
	if d.Wrap != nil {
		below = d.Wrap(tcp)
	}
	conn := tls.Client(below, explainStrangers(cfg))
	if err := conn.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, explainHandshake(await.OrCause(ctx, err))
	}
	return conn, nil
}

// explainStrangers adds advice to the refusal of a certificate that no fleet has issued. Ours name their owner
// by a URI.
func explainStrangers(cfg *tls.Config) *tls.Config {
	verify := cfg.VerifyConnection
	if verify == nil {
		return cfg
	}
	cfg = cfg.Clone()
	cfg.VerifyConnection = func(cs tls.ConnectionState) error {
		err := verify(cs)
		if err == nil || len(cs.PeerCertificates) == 0 || len(cs.PeerCertificates[0].URIs) > 0 {
			return err
		}
		return fmt.Errorf("%w; the certificate is not Dominion's, and was issued by %.100q: "+
			"a proxy, firewall or load balancer that intercepts TLS must pass these connections unchanged",
			err, cs.PeerCertificates[0].Issuer.String())
	}
	return cfg
}

func explainHandshake(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		// Connect would drop the whole text of an error that wraps io.EOF.
		return fmt.Errorf("%v; if the connection goes through a load balancer, check its log and the overlord's log",
			err)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		// In TLS 1.3 the server has not seen our certificate yet, so nobody may take this alert for its refusal.
		return errors.New(err.Error())
	}
	return err
}

func withLimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %s", limit))
}
