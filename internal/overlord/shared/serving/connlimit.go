package serving

import (
	"container/list"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// Limits on the connections to the API.
const (
	maxStrangers   = 512              // connections without an operator's certificate
	maxNodes       = 4096             // connections of proven nodes, counted apart and never evicted
	MaxStreams     = 16               // concurrent requests on one HTTP/2 connection
	StrangerWindow = 256 << 10        // bytes of their unread bodies
	maxShown       = 16 << 10         // bytes of one client certificate
	StrangerBody   = 30 * time.Second // timeout for the body of a request that needs no certificate
	StallTimeout   = 5 * time.Minute  // timeout for a client that stops reading
)

// ConnLimit limits the connections of strangers, since enrolment answers anybody. At the limit it closes
// the oldest one, which is probably idle because requests are short. Operators have their own shares.
// Nodes are counted separately, because their downloads take minutes.
type ConnLimit struct {
	max      int
	operator func(c net.Conn, certs []*x509.Certificate) bool // reports whether c counts against an operator's share

	mu        sync.Mutex
	strangers list.List // of net.Conn, oldest first
	places    map[net.Conn]*list.Element
	nodes     map[net.Conn]struct{}
}

// State is the http.Server.ConnState hook.
func (d *ConnLimit) State(c net.Conn, s http.ConnState) {
	switch s {
	case http.StateNew:
		t, ok := c.(*tls.Conn)
		if !ok { // the socket is for root alone
			return
		}
		if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 && d.operator(c, certs) {
			return
		}
		if first := d.enter(c); first != nil {
			if t, ok := first.(*tls.Conn); ok {
				first = t.NetConn() // skip the TLS alert: the peer may not be reading
			}
			_ = first.Close()
		}
	case http.StateClosed, http.StateHijacked:
		d.leave(c)
	}
}

// enter counts a stranger and returns the connection to evict, or nil.
func (d *ConnLimit) enter(c net.Conn) (first net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.strangers.Len() >= d.max {
		first, _ = d.strangers.Remove(d.strangers.Front()).(net.Conn)
		delete(d.places, first)
	}
	if d.places == nil {
		d.places = make(map[net.Conn]*list.Element)
	}
	d.places[c] = d.strangers.PushBack(c)
	return first
}

// MarkNode counts a stranger's connection as a node's, if there is room.
func (d *ConnLimit) MarkNode(c net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.places[c]
	if e == nil || len(d.nodes) >= maxNodes {
		return
	}
	d.strangers.Remove(e)
	delete(d.places, c)
	if d.nodes == nil {
		d.nodes = make(map[net.Conn]struct{})
	}
	d.nodes[c] = struct{}{}
}

func (d *ConnLimit) leave(c net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.nodes, c)
	if e := d.places[c]; e != nil {
		d.strangers.Remove(e)
		delete(d.places, c)
	}
}

// LimitPeerCerts refuses oversized client chains, which stay in memory as long as the connection.
func LimitPeerCerts(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) > 3 {
		return errors.New("the client's certificate chain is too long")
	}
	for _, c := range cs.PeerCertificates {
		if len(c.Raw) > maxShown {
			return errors.New("a client certificate is too large")
		}
	}
	return nil
}

// WithReadDeadline wraps h so that a request's body must arrive within limit.
func WithReadDeadline(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// HTTP/1 and HTTP/2 both support it. The server resets it after the request.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(limit))
		h.ServeHTTP(w, r)
	})
}

// stallWriter is a ResponseWriter that fails if the client stops reading for too long. Otherwise a
// suspended client would pin a job's results and stream windows in memory. A client with nothing to read
// may wait.
type stallWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	limit   time.Duration
	set     time.Time // when the deadline was set; zero: none is set
	ending  bool      // skip flushes: the response is about to end
}

// stallWriterKey is the context key of a request's *stallWriter.
type stallWriterKey struct{}

// SkipFlushes skips the later flushes of a response that is about to end, so the rest is one write.
func SkipFlushes(ctx context.Context) {
	if p, ok := ctx.Value(stallWriterKey{}).(*stallWriter); ok {
		p.ending = true
	}
}

// WithStallLimit wraps h so that a write fails if the client reads nothing for limit.
func WithStallLimit(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := &stallWriter{ResponseWriter: w, control: http.NewResponseController(w), limit: limit}
		p.deadline(time.Time{}) // the previous request on this connection may have left one
		h.ServeHTTP(p, r.WithContext(context.WithValue(r.Context(), stallWriterKey{}, p)))
		p.arm() // for the final flush
	})
}

func (p *stallWriter) deadline(t time.Time) { _ = p.control.SetWriteDeadline(t) } // HTTP/1 and HTTP/2 both support it

// arm sets the write deadline. It renews it only after a quarter of the limit, because each change costs a
// message to the connection's goroutine.
func (p *stallWriter) arm() {
	if now := time.Now(); now.Sub(p.set) > p.limit/4 {
		p.set = now
		p.deadline(now.Add(p.limit))
	}
}

// Write implements http.ResponseWriter.
func (p *stallWriter) Write(b []byte) (int, error) {
	p.arm()
	return p.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (p *stallWriter) Flush() {
	p.arm()
	if p.ending {
		return
	}
	if p.control.Flush() == nil {
		p.set = time.Time{}
		p.deadline(p.set)
	}
}

// Unwrap is for http.ResponseController.
func (p *stallWriter) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// NewConnLimit returns a ConnLimit that ignores the connections for which operator returns true.
func NewConnLimit(operator func(c net.Conn, certs []*x509.Certificate) bool) *ConnLimit {
	return &ConnLimit{max: maxStrangers, operator: operator}
}
