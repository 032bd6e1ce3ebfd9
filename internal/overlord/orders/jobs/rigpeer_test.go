package jobs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// peer is a machine or sub-overlord of a rig, on a real session. It notes what it hears, and answers as the test says.
type peer struct {
	g         *rig
	near, far *session.Session // The overlord has the near end.

	mu       sync.Mutex
	answers  map[string]any // See says.
	heard    []string
	asks     int    // This counts the plain questions about a job, which timers cause too.
	id       uint64 // This is the id of the last order.
	askID    uint64
	order    *fleetpb.Delegate
	streamed []byte
	acked    []call.JobID
}

// connect gives an agent a session. A name that begins with "rack" is a sub-overlord's.
func (g *rig) connect(name string) *peer {
	g.t.Helper()
	cert := g.certify(g.Keys.Issuing.Load(), pki.Minion, name)
	if strings.HasPrefix(name, "rack") {
		cert = g.certify(g.Keys.Root, pki.Overlord, name)
	}
	return g.connectAs(name, cert)
}

// connectAs is connect for a given certificate, which clones share.
func (g *rig) connectAs(name string, cert *tls.Certificate) *peer {
	g.t.Helper()
	showing := func(c *tls.Certificate) session.TLSOptions {
		return session.TLSOptions{
			Certificate: func() (*tls.Certificate, error) { return c, nil },
			Verify:      func(tls.ConnectionState) error { return nil },
		}
	}
	a, b := net.Pipe()
	server := tls.Server(session.Wrap(a, false), session.ServerTLS(showing(g.Keys.Server.Load())))
	client := tls.Client(session.Wrap(b, true), session.ClientTLS(showing(cert)))
	shaken := make(chan error, 1)
	go func() { shaken <- server.Handshake() }()
	g.must(errors.Join(client.Handshake(), <-shaken))

	p := &peer{g: g, answers: map[string]any{
		session.MethodJob:     session.JobResult{State: session.JobRunning},
		session.MethodChanges: session.ChangesResult{},
	}}
	var err error
	p.near, err = session.New(server, &session.Options{
		Answer: true, Handler: overlordEnd{g.Manager}, Heartbeat: g.heartbeat,
	})
	g.must(err)
	p.far, err = session.New(client, &session.Options{Handler: p, Hello: sessiontest.Greet})
	g.must(err)
	g.Background.Go(func() { _ = p.near.Serve(g.t.Context()) })
	g.Background.Go(func() { _ = p.far.Serve(g.t.Context()) })
	synctest.Wait()
	g.Fleet.Join(p.near, time.Now(), func() bool { return false })
	g.Arrived(name)
	synctest.Wait()
	return p
}

// overlordEnd passes the events of a session to the Manager, as the daemon does.
type overlordEnd struct{ jm *Manager }

func (overlordEnd) Call(*session.Session, uint64, *fleetpb.Call)        {}
func (overlordEnd) Cancel(*session.Session, uint64)                     {}
func (e overlordEnd) Ack(s *session.Session, id uint64, a *fleetpb.Ack) { e.jm.Ack(s, id, a) }
func (e overlordEnd) Open(s *session.Session, st *session.Stream)       { e.jm.OpenStream(s, st) }

func (e overlordEnd) Closed(s *session.Session, _ error) {
	e.jm.SessionEnded(s)
	e.jm.Fleet.Leave(s, time.Now(), "it has left")
}

// says sets the answer to a method of the session: an error, a value for JSON, or nil for silence.
func (p *peer) says(method string, answer any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers[method] = answer
}

func (p *peer) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteLocked(id, c)
	switch answer := p.answers[c.Method].(type) {
	case nil:
	case error:
		_ = s.Reply(id, &fleetpb.Result{Code: uint32(call.CodeOf(answer)), Detail: call.DetailOf(answer)})
	default:
		doc, _ := json.Marshal(answer)
		go s.Reply(id, &fleetpb.Result{Output: doc}) // A long answer needs the session's reader.
	}
}

func (p *peer) noteLocked(id uint64, c *fleetpb.Call) {
	var in struct {
		session.JobArgs
		Refused []session.Refusal
	}
	_ = json.Unmarshal(c.Args, &in)
	text := c.Method
	switch {
	case c.Method == session.MethodDelegate:
		p.id, p.order, text = id, new(fleetpb.Delegate), "order"
		if proto.Unmarshal(c.Args, p.order); p.order.Cancel {
			text = "cancelled order"
		}
	case len(c.Order) > 0:
		p.id, text = id, "call"
	case c.Method == session.MethodStop:
		text = "stop " + in.Refused[0].Machines
	case c.Method == session.MethodChanges:
		return
	case c.Method != session.MethodJob:
	case in.Refuse != nil:
		text = "refuse: " + in.Refuse.Detail
	case in.Cancel:
		text = "withdraw"
	default:
		p.asks, p.askID = p.asks+1, id
		return
	}
	p.heard = append(p.heard, text)
}

func (p *peer) Cancel(_ *session.Session, id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == p.id {
		p.heard = append(p.heard, "cancel")
	}
}

func (p *peer) Ack(_ *session.Session, _ uint64, a *fleetpb.Ack) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range a.Jobs {
		p.acked = append(p.acked, call.JobID(id))
	}
}

func (p *peer) Open(_ *session.Session, st *session.Stream) {
	st.Accept()
	go func() {
		data, err := io.ReadAll(st)
		p.mu.Lock()
		defer p.mu.Unlock()
		if err == nil {
			p.streamed = data
		}
	}()
}

func (p *peer) Closed(*session.Session, error) {}

// look reads something of the peer once all work that was due is done.
func look[T any](p *peer, field *T) T {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return *field
}

// forget returns what the peer has heard and how often it was asked, and begins anew.
func (p *peer) forget() (heard []string, asks int) {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	heard, asks, p.heard, p.asks = p.heard, p.asks, nil, 0
	return heard, asks
}

// want fails unless the peer has heard just these messages since the last look, in any order.
func (p *peer) want(messages ...string) {
	p.g.t.Helper()
	heard, _ := p.forget()
	if slices.Sort(heard); !slices.Equal(heard, slices.Sorted(slices.Values(messages))) {
		p.g.t.Errorf("%s has heard %q; want %q", p.near.Peer().Name, heard, messages)
	}
}

// mayDiscard reports whether the next heartbeat lets the peer discard the result of a job.
func (p *peer) mayDiscard(id call.JobID) bool {
	pass(1100 * time.Millisecond)
	return slices.Contains(look(p, &p.acked), id)
}

// reply answers the last order.
func (p *peer) reply(code call.Code, output string) {
	p.g.t.Helper()
	p.g.must(p.far.Reply(look(p, &p.id), &fleetpb.Result{Code: uint32(code), Output: []byte(output)}))
	synctest.Wait()
}

// announce tells the overlord that the peer holds these jobs.
func (p *peer) announce(ids ...call.JobID) {
	p.g.t.Helper()
	ack := &fleetpb.Ack{State: fleetpb.Ack_FINISHED}
	for _, id := range ids {
		ack.Jobs = append(ack.Jobs, id[:])
	}
	p.g.must(p.far.Ack(0, ack))
	synctest.Wait()
}

// send opens a stream for the last order, writes data, and leaves the stream open.
func (p *peer) send(name, data string) *session.Stream {
	p.g.t.Helper()
	return p.sendFor(look(p, &p.id), name, data)
}

func (p *peer) sendFor(id uint64, name, data string) *session.Stream {
	p.g.t.Helper()
	st, err := p.far.Open(p.g.t.Context(), id, name)
	p.g.must(err)
	_, _ = io.WriteString(st, data) // wantClosed tells why this may fail.
	synctest.Wait()
	return st
}

// wantClosed fails unless the overlord has closed a stream for that reason.
func (g *rig) wantClosed(st *session.Stream, reason string) {
	g.t.Helper()
	synctest.Wait()
	_, err := st.Write([]byte{0})
	if closed, ok := errors.AsType[*session.StreamError](err); !ok || closed.Reason != reason {
		g.t.Errorf("a write to the stream %s: %v; want it closed with %q", st.Name(), err, reason)
	}
}

// leave ends the peer's session.
func (p *peer) leave() {
	p.far.Close(call.Unavailable, "it leaves")
	pass(time.Second)
}

// unanswered returns how many answers the overlord awaits from the peer.
func (p *peer) unanswered() int {
	synctest.Wait()
	n, _ := p.near.Pending()
	return n
}

func (g *rig) revoke(cert *x509.Certificate) {
	g.access.AddUnlisted([]pki.Revoked{pki.Revoke(cert, "the key is lost")})
}
