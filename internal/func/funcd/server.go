package funcd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"dominion/internal/func/xmlrpc"
	"dominion/internal/sys/turn"
	"dominion/internal/trust/pki"
	"dominion/module"
)

// Bounds on connections and requests.
const (
	maxConns    = 256              // at a time
	maxPerPeer  = 64               // of one certificate
	maxBodies   = 64 << 20         // bytes of requests in progress
	maxParked   = 32 << 20         // bytes of requests for background calls
	maxStranger = 64 << 10         // bytes of a request from a peer that no access list names
	readTime    = time.Minute      // for a request to arrive
	writeTime   = time.Minute      // for writing an answer
	idleTime    = 2 * time.Minute  // between two requests
	roomTime    = 10 * time.Second // for waiting below maxBodies
)

// Options configure a Server.
type Options struct {
	Machine string // its name; required
	Version string // of the agent
	// Table returns the minion's current methods; required.
	Table func() *module.Table
	// Modules have Func's names and shapes, and take precedence over the table. The server adds jobs and
	// the pseudo-module system.
	Modules []Module
	// ACL says who may call what; required.
	ACL *ACL
	// Override reports whether an identity may call everything, despite the ACL; nil: none may.
	Override func(pki.Identity) bool
	// Admit verifies a chain, including revocations. It is called at each handshake and request, and
	// before each call that waited. Required.
	Admit func([]*x509.Certificate) (pki.Verified, error)
	// Record keeps the machine's own log; required.
	Record recorder
	// Facts returns the machine's facts; nil: there are none.
	Facts func() []Fact
	// CallContext adds values to the context of all calls. It may be nil.
	CallContext func(context.Context) context.Context
	// Enter adds a call to the agent's table of locks, as turn.Table.Enter does. By default, the server has its own.
	Enter func(context.Context, *turn.Call) context.Context
	// AwaitQueue waits for the older work that could undo a change. By default there is none.
	AwaitQueue func(ctx context.Context, method string, args []any) error
	// Running bounds the calls that run at a time; zero: 64.
	Running int
	Now     func() time.Time // nil: time.Now
	Log     *slog.Logger     // nil: silent
}

func (o *Options) now() time.Time {
	if o.Now != nil {
		return o.Now()
	}
	return time.Now()
}

// Server is the Func face of one machine.
type Server struct {
	*catalogue
	opt    Options
	log    *slog.Logger
	http   *http.Server
	slots  chan struct{}       // held by calls that run
	bodies *semaphore.Weighted // bytes of requests whose callers are waiting
	parked *semaphore.Weighted // bytes of requests for background calls
	jobs   jobs
	tasks  sync.WaitGroup // requests, and calls in the background

	life context.Context //nolint:containedctx // of the calls: they outlive the requests that brought them
	end  context.CancelFunc

	mu       sync.Mutex
	stopping bool                           // nothing new begins
	conns    map[net.Conn][sha256.Size]byte // to the digest of the certificate
}

// New returns a Server. It fails if a required option is missing.
func New(opt Options) (*Server, error) {
	if opt.Machine == "" || opt.Table == nil || opt.ACL == nil || opt.Admit == nil || opt.Record == nil {
		return nil, errors.New("create the Func interface: a required option is missing")
	}
	s := &Server{opt: opt, log: opt.Log, bodies: semaphore.NewWeighted(maxBodies), parked: semaphore.NewWeighted(maxParked), conns: make(map[net.Conn][sha256.Size]byte)}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	if opt.Enter == nil {
		s.opt.Enter = new(turn.Table).Enter
	}
	if opt.AwaitQueue == nil {
		s.opt.AwaitQueue = func(context.Context, string, []any) error { return nil }
	}
	opt.Running = cmp.Or(opt.Running, defaultRunning)
	s.slots = make(chan struct{}, opt.Running)
	s.jobs.now = s.opt.now
	s.life, s.end = context.WithCancel(context.Background())
	if opt.CallContext != nil {
		s.life = opt.CallContext(s.life)
	}
	var err error
	if s.catalogue, err = newCatalogue(append([]Module{s.jobsModule()}, opt.Modules...), opt.Table, opt.Version); err != nil {
		return nil, fmt.Errorf("create the Func interface: %w", err)
	}
	s.system["system.multicall"] = &Method{
		Name: "multicall", Doc: "Runs several calls, one after the other.", Args: []Arg{{
			Name: "calls",
			Type: "list",
		}}, Timeout: -1, Run: s.multicall,
	}
	s.http = &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: idleTime, MaxHeaderBytes: 16 << 10, ConnState: s.connection,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// Verify ends a handshake. It accepts any certificate that Options.Admit accepts.
func (s *Server) Verify(cs tls.ConnectionState) error {
	_, err := s.opt.Admit(cs.PeerCertificates)
	return err
}

// Run serves ln until ctx ends. ln must return *tls.Conn with completed handshakes. Run then stops
// accepting, waits up to grace for running calls, and cancels the rest.
func (s *Server) Run(ctx context.Context, ln net.Listener, grace time.Duration) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		err := s.http.Serve(ln)
		if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) { // the listener's owner closed it
			return nil
		}
		return err
	})
	g.Go(func() error {
		<-ctx.Done()
		s.mu.Lock()
		s.stopping = true
		s.mu.Unlock()
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
		defer cancel()
		done := make(chan struct{})
		go func() { // ends when the calls have, at the latest when life ends
			s.tasks.Wait()
			close(done)
		}()
		_ = s.http.Shutdown(last) // on an error some are still running
		select {
		case <-done:
		case <-last.Done():
		}
		s.end()
		err := s.http.Close()
		<-done
		return err
	})
	return g.Wait()
}

// begin adds a task that Run waits for. It returns false during shutdown.
func (s *Server) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopping {
		s.tasks.Add(1)
	}
	return !s.stopping
}

// Recheck closes the connections that Options.Admit no longer accepts. Call it after a new revocation
// list.
func (s *Server) Recheck() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if t, ok := c.(*tls.Conn); ok && s.Verify(t.ConnectionState()) != nil {
			t.NetConn().Close() // no TLS alert: a peer that does not read must not block this
		}
	}
}

// connection limits the connections, in total and for each certificate.
func (s *Server) connection(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateNew:
		var key [sha256.Size]byte
		if t, ok := c.(*tls.Conn); ok {
			if certs := t.ConnectionState().PeerCertificates; len(certs) > 0 {
				key = sha256.Sum256(certs[0].Raw)
			}
		}
		n := 0
		for _, k := range s.conns {
			if k == key {
				n++
			}
		}
		s.conns[c] = key
		if len(s.conns) > maxConns || n >= maxPerPeer {
			s.log.Warn("func connection closed: too many connections", "address",
				c.RemoteAddr().String(), "connections", len(s.conns))
			if t, ok := c.(*tls.Conn); ok {
				c = t.NetConn()
			}
			c.Close() // no TLS alert: a peer that does not read must not block this
		}
	case http.StateClosed, http.StateHijacked:
		delete(s.conns, c)
	}
}

// ServeHTTP implements http.Handler: one call.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.begin() {
		closing(w, http.StatusServiceUnavailable, "this machine's agent is shutting down")
		return
	}
	defer s.tasks.Done()
	// Otherwise the previous answer's deadline would apply.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTime)) // fails only on a closed connection
	peer, err := s.peer(r)
	if err != nil {
		closing(w, http.StatusForbidden, err.Error())
		return
	}
	switch {
	case r.Method != http.MethodPost: // Func's own tools use this answer as a liveness check
		http.Error(w, "this port accepts only XML-RPC POST requests", http.StatusNotImplemented)
	case r.URL.Path != "/RPC2" && r.URL.Path != "/":
		http.Error(w, "post to /RPC2", http.StatusNotFound)
	default:
		s.serve(w, r, peer)
	}
}

// peer identifies the client of a request by its certificate.
func (s *Server) peer(r *http.Request) (Peer, error) {
	if r.TLS == nil {
		return Peer{}, errors.New("no TLS")
	}
	v, err := s.opt.Admit(r.TLS.PeerCertificates)
	if err != nil {
		return Peer{}, err
	}
	p := NewPeer(v, r.RemoteAddr)
	p.certs = r.TLS.PeerCertificates
	return p, nil
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, peer Peer) {
	ctl := http.NewResponseController(w)
	limit := s.limit(peer)
	room := limit
	if r.ContentLength >= 0 {
		room = r.ContentLength
	}
	if room > limit {
		closing(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("the request is too large (the limit is %d bytes)",
			limit))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), roomTime)
	err := s.bodies.Acquire(ctx, room)
	cancel()
	if err != nil {
		closing(w, http.StatusServiceUnavailable, "too many large requests at once; try again")
		return
	}
	defer s.bodies.Release(room)
	_ = ctl.SetReadDeadline(time.Now().Add(readTime)) // fails only on a closed connection
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		status := http.StatusBadRequest
		if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
			status = http.StatusRequestEntityTooLarge
		}
		closing(w, status, err.Error())
		return
	}
	_ = ctl.SetReadDeadline(time.Time{})
	var out outcome
	if c, err := xmlrpc.ParseCall(body); err != nil {
		out.fault = &xmlrpc.Fault{Code: 1, Text: "<class 'xml.parsers.expat.ExpatError'>:" + err.Error()}
	} else {
		out = s.dispatch(peer, c.Method, c.Params, room) //nolint:contextcheck // a call outlives the request that brought it
	}
	if out.fault != nil {
		out.doc = xmlrpc.AppendFault(nil, *out.fault)
	}
	w.Header().Set("Content-Type", "text/xml")
	w.Header().Set("Content-Length", fmt.Sprint(len(out.doc)))
	_ = ctl.SetWriteDeadline(time.Now().Add(writeTime))
	_, _ = w.Write(out.doc) // on an error the client is gone
}

// limit returns a peer's maximum request size. One that no access list names needs only enough to be
// denied.
func (s *Server) limit(peer Peer) int64 {
	if s.opt.Override != nil && s.opt.Override(peer.Identity) || s.opt.ACL.Rules().Names(peer) {
		return xmlrpc.MaxDocument
	}
	return maxStranger
}

// closing answers with an error and closes the connection, without reading the rest of the request.
func closing(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Connection", "close")
	http.Error(w, text, status)
}

func (s *Server) facts() []Fact {
	if s.opt.Facts == nil {
		return nil
	}
	return s.opt.Facts()
}
