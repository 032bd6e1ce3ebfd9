package dial

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/trust/pki"
)

// world is a network in memory. The hosts of top.test have the addresses 192.0.2.1 and so on, and the proxy has
// 192.0.2.99. A host's behaviour is a word: drops, refuses, hangs, closes, stranger, standby, active or proxy.
type world struct {
	hosts       []string
	proxyAnswer string
	cert        tls.Certificate

	mu      sync.Mutex
	request *http.Request // This is the last one that the proxy got.
	served  sync.WaitGroup
}

const theProxy = "http://ann:s3cret@192.0.2.99:3128"

var errStranger = errors.New("a stranger")

func newWorld(t *testing.T, hosts, proxyAnswer string) *world {
	root, err := pki.NewRoot(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert := tls.Certificate{Certificate: [][]byte{root.Cert.Raw}, PrivateKey: root.Key}
	w := &world{hosts: strings.Fields(hosts), proxyAnswer: proxyAnswer, cert: cert}
	t.Cleanup(w.served.Wait) // It hangs, and so fails the test, if the dialler leaves a connection open.
	return w
}

func (w *world) network(environment string) network {
	return network{lookup: w.lookup, dial: w.dial, environment: func(*http.Request) (*url.URL, error) {
		if environment == "" {
			return nil, nil
		}
		return url.Parse(environment)
	}}
}

func (w *world) lookup(_ context.Context, host string) (ips []net.IPAddr, err error) {
	if len(w.hosts) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host"}
	}
	for i := range w.hosts {
		ips = append(ips, net.IPAddr{IP: net.IPv4(192, 0, 2, byte(i+1))})
	}
	return ips, nil
}

func (w *world) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	behaviour := "proxy"
	if at := int(net.ParseIP(host).To4()[3]); at <= len(w.hosts) {
		behaviour = w.hosts[at-1]
	}
	switch behaviour {
	case "drops":
		<-ctx.Done()
		return nil, ctx.Err()
	case "refuses":
		return nil, syscall.ECONNREFUSED
	}
	// Two pipes with a copy in between have a buffer, as TCP has.
	near, a := net.Pipe()
	b, far := net.Pipe()
	w.served.Go(func() { io.Copy(a, b); a.Close() })
	w.served.Go(func() { io.Copy(b, a); b.Close() })
	w.served.Go(func() { w.serve(far, behaviour) })
	return near, nil
}

// serve names its behaviour by the protocol that it chooses.
func (w *world) serve(c net.Conn, behaviour string) {
	defer c.Close()
	switch behaviour {
	case "closes":
		c.Read(make([]byte, 4096))
		return
	case "proxy":
		r, err := http.ReadRequest(bufio.NewReader(c))
		if err != nil {
			return
		}
		w.mu.Lock()
		w.request = r
		w.mu.Unlock()
		if io.WriteString(c, w.proxyAnswer); !strings.Contains(w.proxyAnswer, " 200 ") {
			break
		}
		fallthrough
	case "active", "stranger", "standby":
		cfg := &tls.Config{Certificates: []tls.Certificate{w.cert}, SessionTicketsDisabled: true}
		cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if hello.ServerName != "top.test" {
				return nil, errors.New("unknown server name")
			}
			if cfg.NextProtos = []string{behaviour}; behaviour == "standby" {
				cfg.NextProtos = []string{ALPNStandby, behaviour}
			}
			return nil, nil
		}
		tls.Server(c, cfg).Handshake()
	}
	io.Copy(io.Discard, c)
}

func clientTLS() *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(cs tls.ConnectionState) error {
		if cs.NegotiatedProtocol == "stranger" {
			return errStranger
		}
		return nil
	}}
}

const (
	granted    = "HTTP/1.1 200 OK\r\n\r\n"
	basicLogin = "Basic YW5uOnMzY3JldA=="
)

func TestActiveHostIsFoundBehindABalancerThatTakesTurns(t *testing.T) {
	for turns, want := range map[string]error{"1 1 1 2": nil, "1 1 1 1": ErrStandby} {
		synctest.Test(t, func(t *testing.T) {
			w, next := newWorld(t, "standby active", ""), strings.Fields(turns)
			d := Dialer{network: newWorld(t, "balancer", "").network("")}
			d.network.dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
				host := next[0]
				next = next[1:]
				return w.dial(ctx, network, "192.0.2."+host+":443")
			}

			cfg := clientTLS()
			cfg.NextProtos = []string{"active", ALPNStandby}
			conn, err := d.Active(t.Context(), "top.test:443", cfg)
			if err == nil {
				conn.Close()
			}
			if !errors.Is(err, want) || len(next) > 0 {
				t.Errorf("turns %s: %v, with %d turns left; want %v", turns, err, len(next), want)
			}
		})
	}
}

func TestEachRouteGetsItsTurn(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		hosts, configured, environment string
		want                           string // This is the behaviour of the host that is reached.
		after                          time.Duration
	}{
		{"active", "", "", "active", 0},
		{"refuses active", "", "", "active", 0},
		{"drops drops active", "", "", "active", 1000 * ms},
		{"hangs active", "", "", "active", 5000 * ms},
		{"closes stranger active", "", "", "active", 0},
		{"standby standby active", "", "", "active", 0},
		{"standby drops", "", "", "standby", 2000 * ms},
		{"active", theProxy, "", "proxy", 0},
		{"active", "", theProxy, "active", 0},
		{"drops active", "", theProxy, "active", 500 * ms},
		{"standby", "", theProxy, "standby", 0},
		{"", "", theProxy, "proxy", 0},
		{"drops", "", theProxy, "proxy", 500 * ms},
		{"stranger", "", theProxy, "proxy", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, c.hosts, granted)
			d := Dialer{network: w.network(c.environment)}
			d.Proxy, _ = ParseProxy(c.configured)
			began := time.Now()
			conn, err := d.HTTP(t.Context(), "top.test:443", clientTLS(), "active", "standby", "stranger", "proxy")
			if err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
			defer conn.Close()
			got, took := conn.ConnectionState().NegotiatedProtocol, time.Since(began)
			if got != c.want || took != c.after {
				t.Errorf("%+v: reached %s after %s", c, got, took)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			if r := w.request; (r != nil) != (c.want == "proxy") {
				t.Errorf("%+v: the proxy got %v", c, r)
			} else if r != nil && (r.Host != "top.test:443" || r.Header.Get("Proxy-Authorization") != basicLogin) {
				t.Errorf("%+v: the proxy got %v", c, r)
			}
		})
	}
}

func TestEachAddressOfProxyGetsItsTurn(t *testing.T) {
	const interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n"
	for _, c := range []struct {
		hosts, answer string
		after         time.Duration
	}{
		{"refuses proxy", granted, 0},
		{"closes proxy", granted, 0},
		{"hangs drops proxy", granted, 2 * headStart},
		{"proxy", interim + granted, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := Dialer{Proxy: Proxy{URL: "http://proxy.test:3128"}, network: newWorld(t, c.hosts, c.answer).network("")}
			began := time.Now()
			conn, err := d.TLS(t.Context(), "top.test:443", clientTLS())
			if err != nil {
				t.Errorf("%+v: %v", c, err)
				return
			}
			if conn.Close(); time.Since(began) != c.after {
				t.Errorf("%+v: connected after %s", c, time.Since(began))
			}
		})
	}
}

func TestFailuresAreExplained(t *testing.T) {
	const wantsLogin = "HTTP/1.1 407 s3cret\r\nProxy-Authenticate: "
	for _, c := range []struct{ hosts, environment, answer, want string }{
		{"drops refuses", "", "", "connection refused; dial tcp 192.0.2.1:51235: no answer within 10s"},
		{"hangs", "", "", "TLS handshake with 192.0.2.1:51235: no answer within 10s"},
		{"closes", "", "", "goes through a load balancer"},
		{"refuses stranger", "", "", "a stranger"},
		{"", "socks5://ann:s3cret@192.0.2.99", "", "no such host; https_proxy is ignored: only HTTP proxies are " +
			"supported"},
		{"", theProxy, "", "environment's proxy http://192.0.2.99:3128 for a connection to top.test:51235: no answer"},
		{"closes", "http://192.0.2.1", "", "EOF; if the proxy requires TLS, use https://"},
		{"hangs", "https://192.0.2.1", "", "no answer within 5s; if the proxy does not support TLS, use http://"},
		{"", "http://ann:1#s3cret@192.0.2.99", "", "percent-encode"},
		{"", theProxy, "SSH-2.0-OpenSSH\r\n", "response is not valid HTTP"},
		{"", theProxy, wantsLogin + "Basic realm=x\r\n\r\n", "rejected the credentials (407 Proxy Authentication " +
			"Required)"},
		{"", "http://192.0.2.99", wantsLogin + "Basic realm=x\r\n\r\n", "requires authentication (407"},
		{"", theProxy, wantsLogin + "NTLM\r\n\r\n", `requires "NTLM" authentication`},
		{"", theProxy, "HTTP/1.0 403 No\r\n\r\n", "on the proxy, or let the overlord listen on port 443"},
		{"", theProxy, "HTTP/1.1 503 No\r\n\r\n", "cannot reach top.test:51235 (503"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := clientTLS()
			cfg.NextProtos = []string{"stranger"}
			d := Dialer{network: newWorld(t, c.hosts, c.answer).network(c.environment)}
			_, err := d.TLS(t.Context(), "top.test:51235", cfg)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%+v: %v", c, err)
			}
			if errors.Is(err, errStranger) != slices.Contains(strings.Fields(c.hosts), "stranger") {
				t.Errorf("%+v: %v does not wrap exactly the failed check", c, err)
			}
		})
	}
}

func TestConfiguredProxyIsNeverBypassed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := Dialer{network: newWorld(t, "active", "HTTP/1.1 403 No\r\n\r\n").network("")}
		d.Proxy, _ = ParseProxy(theProxy)
		if conn, err := d.TLS(t.Context(), "top.test:443", clientTLS()); err == nil {
			conn.Close()
			t.Error("the dialler went around a proxy that refuses")
		}
	})
}

func TestEndOfContextEndsAllAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		why := errors.New("the caller gives up")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Second, why)
		defer cancel()
		began := time.Now()
		d := Dialer{network: newWorld(t, "drops drops", "").network(theProxy)}
		_, err := d.TLS(ctx, "top.test:443", clientTLS())
		if !errors.Is(err, why) || time.Since(began) != 3*time.Second {
			t.Errorf("TLS() = %v after %s; want the context's cause after 3s", err, time.Since(began))
		}
	})
}

func TestProxyIsNeededOnlyWithoutDirectRoute(t *testing.T) {
	for hosts, want := range map[string]string{"drops active": "", "drops": "http://192.0.2.99:3128"} {
		synctest.Test(t, func(t *testing.T) {
			d := Dialer{network: newWorld(t, hosts, granted).network(theProxy)}
			if got := d.NeededProxy(t.Context(), []string{"top.test:443"}); got.URL != want {
				t.Errorf("NeededProxy() with hosts %q = %q; want %q", hosts, got, want)
			}
		})
	}
}
