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

// Limits of what the API costs before, and beside, what a request may cost.
const (
	maxStrangers   = 512              // connections without an operator's certificate
	maxNodes       = 4096             // of these, that a node has shown to be its own: they are not sent away
	MaxStreams     = 16               // requests at a time on one connection of HTTP/2
	StrangerWindow = 256 << 10        // bytes of their bodies that wait to be read
	maxShown       = 16 << 10         // bytes of one certificate of a client
	StrangerBody   = 30 * time.Second // for the body of a request that needs no certificate
	StallTimeout   = 5 * time.Minute  // with a reader that takes nothing of what waits for it
)

// ConnLimit bounds the connections of peers that are no operators: enrolment answers anybody.
// At the limit it closes the oldest one, which is probably idle, since requests are short.
// Operators have shares of their own.
// Nodes that are provisioned are counted apart: what they fetch takes minutes.
type ConnLimit struct {
	max      int
	operator func(c net.Conn, certs []*x509.Certificate) bool // reports whether c counts against an operator's share

	mu        sync.Mutex
	strangers list.List // of net.Conn, the first to come in front
	places    map[net.Conn]*list.Element
	nodes     map[net.Conn]struct{}
}

// State is http.Server.ConnState.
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
				first = t.NetConn() // without a word: it may not be read
			}
			_ = first.Close()
		}
	case http.StateClosed, http.StateHijacked:
		d.leave(c)
	}
}

// enter counts a stranger, and gives the one that has to go.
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

// MarkNode makes of a stranger a node, if there is room.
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

// LimitPeerCerts refuses what no client has reason to show: it stays in memory as
// long as the connection does.
func LimitPeerCerts(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) > 3 {
		return errors.New("more certificates than a chain has here")
	}
	for _, c := range cs.PeerCertificates {
		if len(c.Raw) > maxShown {
			return errors.New("a certificate that is too large")
		}
	}
	return nil
}

// WithReadDeadline serves h with requests whose body must have come within limit.
func WithReadDeadline(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Both protocols can; after the request the server sets its own.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(limit))
		h.ServeHTTP(w, r)
	})
}

// stallWriter is a ResponseWriter that fails when its reader takes nothing for too
// long, so that a client that was stopped does not keep a job's results and the
// windows of its streams in memory. One that has nothing to read may wait.
type stallWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	limit   time.Duration
	set     time.Time // when the deadline was; zero: there is none
	ending  bool      // the answer ends in a moment, and is flushed then
}

// stallWriterKey is the context key of a request's *stallWriter.
type stallWriterKey struct{}

// EndAnswer says that what is sent from now on ends the answer at once, so that all of it
// is one write.
func EndAnswer(ctx context.Context) {
	if p, ok := ctx.Value(stallWriterKey{}).(*stallWriter); ok {
		p.ending = true
	}
}

// WithStallLimit serves h with a stallWriter.
func WithStallLimit(h http.Handler, limit time.Duration) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := &stallWriter{ResponseWriter: w, control: http.NewResponseController(w), limit: limit}
		p.deadline(time.Time{}) // the request before on this connection may have left one
		h.ServeHTTP(p, r.WithContext(context.WithValue(r.Context(), stallWriterKey{}, p)))
		p.arm() // what is not flushed yet
	})
}

func (p *stallWriter) deadline(t time.Time) { _ = p.control.SetWriteDeadline(t) } // both protocols can

// arm starts the time, anew when a good part of it is over: setting it costs a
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

// NewConnLimit returns a limit that leaves out the connections for which operator is true.
func NewConnLimit(operator func(c net.Conn, certs []*x509.Certificate) bool) *ConnLimit {
	return &ConnLimit{max: maxStrangers, operator: operator}
}
