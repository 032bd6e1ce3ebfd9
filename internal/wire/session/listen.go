package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/limit"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/batch"
	"dominion/internal/wire/dial"
)

// ListenOptions configure a Listener.
type ListenOptions struct {
	// Fleet verifies peers that offer fleet/1. Required.
	Fleet TLSOptions
	// Serve is called for each verified peer on its own goroutine, with the ctx of Run. The connection is
	// closed when Serve returns. Required.
	Serve func(ctx context.Context, conn *tls.Conn)
	// HTTP verifies the other clients, if they present a certificate. Listener.HTTP returns their
	// connections. nil: only fleet/1 is served.
	HTTP *TLSOptions
	// FuncFace adapts HTTP to Func's clients: TLS 1.2 is enough, a certificate is required, and there is
	// no HTTP/2.
	FuncFace bool

	// Standby marks a standby host. Serve gets connections only to pass them to Hold, and HTTP clients
	// that offer ALPNStandby learn that this host is a standby.
	Standby bool

	// Balancers are the networks whose connections begin with a PROXY header, which names the client.
	Balancers []netip.Prefix

	// Refused is called when a peer ends a handshake with an alert, as it does if it does not trust our
	// certificate. May be nil.
	Refused func()

	// Expected returns how many peers may dial at once. The limit on unfinished handshakes rises to make room for
	// all of them. May be nil.
	Expected func() int

	Pending int           // unfinished handshakes; zero means 4,096
	Slots   int           // handshakes that compute at a time; zero means 4 for each core
	Timeout time.Duration // for the peer's hello, and again for its reply, without waits for a slot; zero means 10 s
	Stats   *Stats        // nil: counts are discarded
	Log     *slog.Logger  // nil: silent
}

// Listener shares one TCP port between fleet/1 and HTTP, by the protocols in the client's hello.
type Listener struct {
	ln     net.Listener
	opt    ListenOptions
	config *tls.Config
	http   *httpListener
	queue  handshakeQueue
	tasks  sync.WaitGroup

	headerWarnings limit.PerMinute
}

// NewListener takes over ln.
func NewListener(ln net.Listener, opt ListenOptions) *Listener {
	opt.Pending = cmp.Or(opt.Pending, 4096)
	opt.Slots = cmp.Or(opt.Slots, 4*runtime.GOMAXPROCS(0))
	opt.Timeout = cmp.Or(opt.Timeout, 10*time.Second)
	if opt.Stats == nil {
		opt.Stats = new(Stats)
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	l := &Listener{
		ln: ln, opt: opt, queue: handshakeQueue{stats: opt.Stats, free: opt.Slots},
		http: &httpListener{addr: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})},
	}
	var http *tls.Config
	switch {
	case opt.HTTP != nil && opt.FuncFace:
		http = funcTLS(*opt.HTTP)
	case opt.HTTP != nil:
		http = httpTLS(*opt.HTTP)
	}
	fleet := ServerTLS(opt.Fleet)
	if opt.Standby {
		standbyTLS(fleet, http)
	}
	l.config = choose(fleet, http)
	return l
}

// Addr returns the listening address.
func (l *Listener) Addr() net.Addr { return l.ln.Addr() }

// HTTP returns the connections that did not offer fleet/1, as *tls.Conn with their
// handshake done, for http.Server.Serve.
func (l *Listener) HTTP() net.Listener { return l.http }

// Run accepts connections until ctx ends. Then it closes the port, drops pending handshakes, and returns
// when every Serve has returned.
func (l *Listener) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, l.shut)
	defer stop()
	err := l.accept(ctx)
	l.shut()
	l.tasks.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// shut closes the port and the pending handshakes, but no session.
func (l *Listener) shut() {
	_ = l.ln.Close()
	_ = l.http.Close()
	l.queue.close()
}

func (l *Listener) accept(ctx context.Context) error {
	backoff := retry.Backoff{First: 5 * time.Millisecond, Most: time.Second}
	for {
		c, err := l.ln.Accept()
		switch {
		case err == nil:
			backoff.Reset()
			h := l.queue.add(c, l.maxPending(), l.opt.Timeout)
			l.tasks.Go(func() { l.handshake(ctx, h) })
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return err
		default: // out of descriptors, or a connection that was reset in the queue
			pause := backoff.Next()
			l.opt.Log.Warn("accept", "error", err, "pause", pause)
			_ = await.Sleep(ctx, pause) // the next Accept fails if ctx has ended
		}
	}
}

// maxPending returns the present limit on unfinished handshakes.
func (l *Listener) maxPending() int {
	if l.opt.Expected == nil {
		return l.opt.Pending
	}
	const others = 256 // Operators dial too.
	return max(l.opt.Pending, l.opt.Expected()+others)
}

func (l *Listener) handshake(ctx context.Context, h *handshake) {
	w := &wire{Conn: h.conn, ahead: batch.Ahead{Conn: h.conn}, handshake: h}
	err := l.readProxyHeader(w)
	if err == nil {
		err = h.awaitHello()
	}
	var conn *tls.Conn
	if err == nil {
		conn = tls.Server(w, l.config)
		// The deadline or shut ends the handshake. A context would cost another goroutine.
		err = conn.HandshakeContext(context.WithoutCancel(ctx))
	}
	w.handshake = nil
	if kept := h.finish(); err == nil && (!kept || ctx.Err() != nil) {
		err = net.ErrClosed
	}
	if err != nil {
		l.opt.Stats.Refused.Add(1)
		l.opt.Log.Debug("handshake refused", "remote", w.RemoteAddr(), "error", err)
		l.logProxyHeader(w, err)
		_ = h.conn.Close()
		if l.opt.Refused != nil && dial.Alert(err) != nil {
			l.opt.Refused()
		}
		return
	}
	l.opt.Stats.Handshakes.Add(1)
	_ = h.conn.SetDeadline(time.Time{})
	if !speaksFleet(conn.ConnectionState().NegotiatedProtocol) {
		l.http.hand(conn, l.opt.Timeout)
		return
	}
	// A fresh goroutine: this one's stack has grown with the handshake.
	l.tasks.Go(func() {
		defer conn.Close()
		l.opt.Serve(ctx, conn)
	})
}

// httpListener hands connections to an http.Server.
type httpListener struct {
	addr   net.Addr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

// hand passes c to Accept, or closes it after the timeout.
func (l *httpListener) hand(c net.Conn, timeout time.Duration) {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case l.conns <- c:
		return
	case <-l.closed:
	case <-t.C:
	}
	_ = c.Close()
}

// Accept implements net.Listener.
func (l *httpListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *httpListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *httpListener) Addr() net.Addr { return l.addr }
