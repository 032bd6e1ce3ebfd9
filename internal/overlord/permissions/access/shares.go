package access

import (
	"crypto/x509"
	"maps"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"dominion/internal/trust/pki"
)

// CountConn counts a connection against its operator's share; false means a stranger or a full share.
func (ac *Control) CountConn(c net.Conn, certs []*x509.Certificate) bool {
	v, err := ac.verify(certs)
	return err == nil && v.Identity.Role == pki.Operator && ac.Shares.connect(c, v.Identity.Name)
}

// The shares of one operator and of one machine. docs/reference/security.md has them in a table.
const (
	operatorConns   = 256              // connections, each with serving.MaxStreams requests
	operatorWorking = 4                // concurrent requests, not counting streams
	operatorBytes   = 24 << 20         // of requests in memory; a single request may be larger
	freeBytes       = 16 << 10         // of each request are exempt, so that small ones always pass
	bodyPatience    = 30 * time.Second // timeout for the next bytes of a request

	// After an order the other operators are rate-limited for this long, at the rates below.
	paceFor         = 10 * time.Second
	unpaced         = 2       // open requests that are exempt, so that sequential commands never wait
	requestsPerCore = 50      // per second
	bytesPerCore    = 8 << 20 // per second

	SessionsPerMinute = 120 // of one machine
)

// shares keeps one operator from starving the others. Root on the socket has no limit. The zero value is
// ready.
type shares struct {
	mu      sync.Mutex
	of      map[string]*share // by operator
	conns   map[net.Conn]*share
	open    map[*request]struct{}
	ordered [2]lastOrder // of the two operators who gave the newest orders
}

type lastOrder struct {
	operator string
	at       time.Time
}

// share tracks one operator's use of the overlord.
type share struct {
	conns    int           // under shares.mu
	open     atomic.Int64  // requests
	bytes    atomic.Int64  // of requests in memory
	working  chan struct{} // semaphore for concurrent requests
	requests *rate.Limiter
	reading  *rate.Limiter
	verifies atomic.Bool // the operator is verifying the audit log
}

// shareOf returns an operator's share. The caller holds mu.
func (s *shares) shareOf(operator string) *share {
	if s.of == nil {
		s.of, s.conns, s.open = make(map[string]*share), make(map[net.Conn]*share), make(map[*request]struct{})
	}
	sh := s.of[operator]
	if sh == nil {
		cores := runtime.GOMAXPROCS(0)
		sh = &share{
			working:  make(chan struct{}, operatorWorking),
			requests: rate.NewLimiter(rate.Limit(cores*requestsPerCore), cores*requestsPerCore),
			reading:  rate.NewLimiter(rate.Limit(cores*bytesPerCore), bytesPerCore),
		}
		s.of[operator] = sh
	}
	return sh
}

// connect counts a new connection, and reports whether the operator's share has room for it.
func (s *shares) connect(c net.Conn, operator string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sh := s.shareOf(operator)
	if sh.conns >= operatorConns {
		return false
	}
	sh.conns++
	s.conns[c] = sh
	return true
}

// ConnState frees the slot of a closed connection.
func (s *shares) ConnState(c net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sh := s.conns[c]; sh != nil {
		sh.conns--
		delete(s.conns, c)
	}
}

// begin registers an open request and reports whether the operator's share has room for its connection.
func (s *shares) begin(r *request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A connection that began while a clock was wrong was counted as a stranger's.
	if sh := s.shareOf(r.operator); s.conns[r.conn] != nil || sh.conns < operatorConns {
		r.share = sh
		s.open[r] = struct{}{}
		r.share.open.Add(1)
	}
	return r.share != nil
}

func (s *shares) end(r *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, r)
	r.share.open.Add(-1)
}

// Requests returns the open requests of all operators.
func (s *shares) Requests() []*request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

// NoteOrder notes that an operator's order was accepted.
func (s *shares) NoteOrder(operator string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ordered[0].operator != operator {
		s.ordered[1] = s.ordered[0]
	}
	s.ordered[0] = lastOrder{operator, time.Now()}
}

// contended reports whether another operator gave an order within paceFor. Only then do rates apply.
func (s *shares) contended(operator string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.ordered[:], func(o lastOrder) bool { return o.operator != operator && time.Since(o.at) < paceFor })
}
