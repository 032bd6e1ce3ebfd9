package dial

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/internal/sys/sockets"
)

// Error says why each route to an address has failed.
type Error struct {
	failures  []error
	handshake error // This is the first failure of a handshake, which says more than those of TCP.
	cause     error // This has ended the caller's context.
}

// Error implements error.
func (e *Error) Error() string {
	texts := make([]string, len(e.failures))
	for i, f := range e.failures {
		texts[i] = f.Error()
	}
	if len(texts) == 0 {
		return e.cause.Error()
	}
	return strings.Join(slices.Compact(texts), "; ") // The addresses of a proxy may all say the same.
}

// Unwrap returns the failure that says most, and the cause of the context if that has ended.
func (e *Error) Unwrap() (errs []error) {
	if e.handshake != nil {
		errs = append(errs, e.handshake)
	} else if len(e.failures) > 0 {
		errs = append(errs, e.failures[0])
	}
	if e.cause != nil {
		errs = append(errs, e.cause)
	}
	return errs
}

func (e *Error) addHandshake(err error) {
	if e.failures = append(e.failures, err); e.handshake == nil {
		e.handshake = err
	}
}

// network is what a Dialer asks the operating system for. Only tests set its fields.
type network struct {
	lookup      func(ctx context.Context, host string) ([]net.IPAddr, error)
	dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	environment func(*http.Request) (*url.URL, error)
}

func (n network) resolve(ctx context.Context, host string) ([]net.IPAddr, error) {
	if n.lookup != nil {
		return n.lookup(ctx, host)
	}
	return net.DefaultResolver.LookupIPAddr(ctx, host)
}

func (n network) connect(ctx context.Context, addr string) (net.Conn, error) {
	if n.dial != nil {
		return n.dial(ctx, "tcp", addr)
	}
	probes := net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 3}
	return sockets.From(ctx).Dial(ctx, &net.Dialer{KeepAliveConfig: probes}, "tcp", addr)
}

// proxyFor returns the environment's proxy for an address. There is none for localhost.
func (n network) proxyFor(addr string) (Proxy, error) {
	find := n.environment
	if find == nil {
		find = http.ProxyFromEnvironment
	}
	u, err := find(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
	text := cmp.Or(os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy"))
	if err == nil && u != nil { // The error would quote the password.
		text = u.String()
	} else if _, err := url.Parse("http://" + text); err == nil { // Otherwise package http has silently dropped it.
		return Proxy{}, nil
	}
	p, err := ParseProxy(text)
	if err != nil {
		return Proxy{}, fmt.Errorf("https_proxy is ignored: %w", err)
	}
	if u == nil { // Nobody has checked no_proxy.
		return Proxy{}, nil
	}
	p.fromEnvironment = true
	return p, nil
}

// route is one way to a server.
type route struct {
	addr  string
	proxy Proxy  // The zero Proxy means a direct connection.
	via   string // This is one address of the proxy, once its name is resolved.
}

func (r route) firstHop() string { return cmp.Or(r.via, r.proxy.address(), r.addr) }

// String implements fmt.Stringer.
func (r route) String() string {
	if r.proxy.URL == "" {
		return r.addr
	}
	return r.addr + " through " + r.proxy.describe()
}

// outcome is the end of one attempt: a connection, the routes that a name stands for, or an error.
type outcome struct {
	route route
	conn  net.Conn
	found []route
	err   error
}

// search connects by one route after the other. It gives up none that is slow, but starts the next beside it.
// One goroutine owns it.
type search struct {
	dialer   Dialer
	todo     []route
	running  []route
	err      Error
	ignored  error // This says why the environment's proxy cannot be used.
	outcomes chan outcome
	stopped  chan struct{}
	cancels  []context.CancelFunc
	attempts sync.WaitGroup
}

func (d Dialer) newSearch(addr string) *search {
	s := &search{dialer: d, outcomes: make(chan outcome), stopped: make(chan struct{})}
	s.todo = []route{{addr: addr, proxy: d.Proxy}}
	if d.Proxy.URL == "" && !d.Direct {
		var p Proxy
		if p, s.ignored = d.network.proxyFor(addr); p.URL != "" {
			s.todo = append(s.todo, route{addr: addr, proxy: p})
		}
	}
	return s
}

func (s *search) hasMore() bool { return len(s.todo)+len(s.running) > 0 }

func (s *search) dropProxies() {
	s.todo = slices.DeleteFunc(s.todo, func(r route) bool { return r.proxy.URL != "" })
}

// next returns the next connection that comes about, or nil when all routes have failed or ctx has ended.
// It starts no route between two calls.
func (s *search) next(ctx context.Context) (route, net.Conn) {
	for s.hasMore() && ctx.Err() == nil {
		var late <-chan time.Time
		if len(s.todo) > 0 {
			s.start(ctx, s.todo[0])
			s.todo, late = s.todo[1:], time.After(headStart)
		}
		select {
		case <-late:
		case <-ctx.Done():
		case o := <-s.outcomes:
			if s.record(o); o.conn != nil {
				return o.route, o.conn
			}
		}
	}
	s.err.cause = context.Cause(ctx)
	for _, r := range s.running {
		s.err.failures = append(s.err.failures, fmt.Errorf("dial tcp %s: %w", r, s.err.cause))
	}
	if s.ignored != nil {
		s.err.failures = append(s.err.failures, s.ignored)
	}
	return route{}, nil
}

func (s *search) start(ctx context.Context, r route) {
	ctx, cancel := context.WithCancel(ctx)
	s.running, s.cancels = append(s.running, r), append(s.cancels, cancel)
	s.attempts.Go(func() {
		o := s.dialer.attempt(ctx, r)
		select {
		case s.outcomes <- o:
		case <-s.stopped:
			if o.conn != nil {
				o.conn.Close()
			}
		}
	})
}

func (s *search) record(o outcome) {
	at := slices.Index(s.running, o.route)
	s.running, s.todo = slices.Delete(s.running, at, at+1), append(o.found, s.todo...)
	if o.err != nil {
		s.err.failures = append(s.err.failures, o.err)
	}
}

// stop ends the attempts that still run, and closes the connections that nobody has taken.
func (s *search) stop() {
	close(s.stopped)
	for _, cancel := range s.cancels {
		cancel()
	}
	s.attempts.Wait()
}

func (d Dialer) attempt(ctx context.Context, r route) outcome {
	o := outcome{route: r}
	var hops []string
	o.conn, hops, o.err = d.connectOrResolve(ctx, r.firstHop())
	for _, hop := range hops {
		if r.proxy.URL == "" {
			o.found = append(o.found, route{addr: hop})
		} else {
			o.found = append(o.found, route{r.addr, r.proxy, hop})
		}
	}
	switch tcp := o.conn; {
	case r.proxy.URL == "":
	case o.err != nil:
		o.err = fmt.Errorf("%s is not responding: %v", r.proxy.describe(), o.err)
	case tcp != nil:
		if o.conn, o.err = connectThrough(ctx, r, tcp); o.err != nil {
			tcp.Close()
		}
	}
	return o
}

// connectOrResolve returns a TCP connection to an IP address, or the addresses of a name.
func (d Dialer) connectOrResolve(ctx context.Context, addr string) (conn net.Conn, found []string, err error) {
	host, port, _ := net.SplitHostPort(addr) // The connection reports a bad address.
	if _, notIP := netip.ParseAddr(host); notIP == nil || host == "" {
		ctx, cancel := withLimit(ctx, cmp.Or(d.ConnectTime, stepTime))
		defer cancel()
		conn, err = d.network.connect(ctx, addr)
		if deadline, _ := ctx.Deadline(); err != nil && !time.Now().Before(deadline) {
			<-ctx.Done() // Package net has a timer of its own, which may be the first to fire.
		}
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("dial tcp %s: %w", addr, context.Cause(ctx))
		}
		return conn, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	ips, err := d.network.resolve(ctx, host)
	if err == nil && len(ips) == 0 {
		err = &net.DNSError{Name: host, Err: "no address", IsNotFound: true}
	}
	if err != nil {
		return nil, nil, fmt.Errorf("dial tcp: %w", err)
	}
	for _, ip := range ips {
		found = append(found, net.JoinHostPort(ip.String(), port))
	}
	return nil, found, nil
}
