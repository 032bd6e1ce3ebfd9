package terminals

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

// site is a Service whose peers leave every job open.
type site struct {
	*Service
	t      *testing.T
	access *access.Control
	faults *faulttest.Faults
	taken  chan *session.Duplex // It gets the peer's end of each stream.
}

func newSite(t *testing.T) *site {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	t.Cleanup(co.Background.Wait)
	m, err := methods.New(co)
	must(t, err)
	ac := access.New(co, m)
	tr := targets.New(co, ac)
	jm := jobs.New(co, ac, m, tr, nil, files.New(co, ac), cleanups.New(co, ac, eventstore.New(co, tr)))
	s := &site{Service: New(co, jm), t: t, access: ac, faults: faults, taken: make(chan *session.Duplex, 8)}
	co.AllParts = append(co.AllParts, s.Part())
	s.connect("minion/web1", takeStreams(t, s.taken))
	return s
}

func (s *site) connect(identity string, h sessiontest.OnCall) {
	near, _ := sessiontest.Link(s.t, identity, nil, h)
	s.Fleet.Join(near, time.Now(), func() bool { return false })
}

func takeStreams(t *testing.T, taken chan<- *session.Duplex) sessiontest.OnCall {
	return func(s *session.Session, id uint64, c *fleetpb.Call) {
		if c.Method == session.MethodAttach {
			go func() {
				d, _ := s.AcceptAttach(t.Context(), id, session.MinWindow)
				taken <- d
			}()
		}
	}
}

func refuseStreams(code call.Code) sessiontest.OnCall {
	return func(s *session.Session, id uint64, c *fleetpb.Call) {
		if c.Method == session.MethodAttach {
			_ = s.Reply(id, &fleetpb.Result{Code: uint32(code)})
		}
	}
}

// duplex returns both ends of a stream on a session of its own.
func duplex(t *testing.T) (caller, called *session.Duplex) {
	t.Helper()
	taken := make(chan *session.Duplex, 1)
	near, _ := sessiontest.Link(t, "overlord/top", nil, takeStreams(t, taken))
	caller, err := near.Attach(t.Context(), session.AttachArgs{Window: session.MinWindow})
	must(t, err)
	return caller, <-taken
}

func on(machines ...string) job.Whom { return job.Whom{Names: machines} }

// start begins a job of alice, and returns its id.
func (s *site) start(method string, whom job.Whom) string {
	s.t.Helper()
	return s.startWithID(call.NewJobID(time.Now()), method, whom)
}

func (s *site) startWithID(id call.JobID, method string, whom job.Whom) string {
	s.t.Helper()
	names, err := call.NewNames(whom.Names)
	must(s.t, err)
	now, spec := time.Now().Truncate(time.Millisecond), job.Spec{Salt: make([]byte, call.SaltSize), Args: []byte("{}")}
	key, err := pki.NewKey()
	must(s.t, err)
	spec.Signed, err = call.Sign(&call.Order{
		Job: id, Method: method, ArgsDigest: call.Digest(spec.Salt, spec.Args),
		IssuedAt: now, NotBefore: now, Expiry: now.Add(time.Hour), Count: names.Len(), Root: names.Root(),
	}, key, s.Keys.Operator.Load().Raw)
	must(s.t, err)
	spec.Wait = true // A job for a machine without a session stays open too.
	p, err := job.NewPlan(job.Request{Spec: spec, Whom: whom, Operator: "alice"})
	must(s.t, err)
	_, err = s.jobs.Start(s.t.Context(), p, nil, &auditpb.Record{Actor: "operator/alice", Action: "order"})
	must(s.t, err)
	return p.ID.String()
}

// startPart begins a tunnel that the parent has ordered.
func (s *site) startPart(machine string) string {
	s.t.Helper()
	reach := &fleetpb.Branch{Name: s.Config.Name, Machines: machine}
	return s.start(stream.MethodTunnel, job.Whom{Names: []string{machine}, Reach: reach, Part: true})
}

func wantCarried(t *testing.T, from io.Writer, to io.Reader) {
	t.Helper()
	got := make([]byte, 5)
	_, err := from.Write([]byte("bytes"))
	must(t, err)
	if _, err := io.ReadFull(to, got); err != nil || string(got) != "bytes" {
		t.Errorf("the other end read %q, %v", got, err)
	}
}

// wantReason waits for the end of a stream.
func wantReason(t *testing.T, d *session.Duplex, want string) {
	t.Helper()
	_, err := io.Copy(io.Discard, d)
	if e, ok := errors.AsType[*session.StreamError](err); !ok || !strings.HasPrefix(e.Reason, want) {
		t.Errorf("the stream ended with %v; want %q", err, want)
	}
}

func running(operator, method string) *jobs.Running {
	plan := &job.Plan{Request: job.Request{Operator: operator}, Order: &call.Order{Method: method}}
	return &jobs.Running{Run: &job.Run{Plan: plan}}
}

func bare(cfg settings.StreamsConfig) *Service {
	return New(core.New(settings.Config{Name: "low", Streams: cfg}, nil, slog.New(slog.DiscardHandler)), nil)
}

func TestOperatorKeepsAPlaceForATerminal(t *testing.T) {
	t.Parallel()
	sv := bare(settings.StreamsConfig{PerOperator: 2})
	first := running("alice", stream.MethodTunnel)
	for _, tt := range []struct {
		name string
		job  *jobs.Running
		code call.Code
		text string
	}{
		{"a tunnel", first, call.OK, ""},
		{"the same job again", first, call.Conflict, ""},
		{"a second tunnel", running("alice", stream.MethodTunnel), call.Busy, "reserved for terminals"},
		{"a terminal", running("alice", stream.MethodTerminal), call.OK, ""},
		{"a second terminal", running("alice", stream.MethodTerminal), call.Busy, "has reached the limit of 2"},
		{"another operator", running("bob", stream.MethodTunnel), call.OK, ""},
	} {
		err := sv.reserve(tt.job)
		if call.CodeOf(err) != tt.code || err != nil && !strings.Contains(err.Error(), tt.text) {
			t.Errorf("%s: %v; want %v %s", tt.name, err, tt.code, tt.text)
		}
	}
	sv.release(first)
	wantCode(t, "after the tunnel has ended", sv.reserve(running("alice", stream.MethodTerminal)), call.OK)
}

// relayed returns the machine's end of a stream that sv carries from above.
func relayed(t *testing.T, sv *Service, above io.ReadWriteCloser) *session.Duplex {
	below, machine := duplex(t)
	go sv.relay(t.Context(), route{job: new(jobs.Running)}, above, below)
	return machine
}

func TestOnlyASilentStreamEndsAsIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		operator, above := net.Pipe()
		machine := relayed(t, bare(settings.StreamsConfig{Idle: settings.Duration(time.Minute)}), above)
		for range 2 {
			time.Sleep(50 * time.Second)
			wantCarried(t, operator, machine)
			time.Sleep(50 * time.Second)
			wantCarried(t, machine, operator)
		}
		last := time.Now()
		if wantReason(t, machine, "idle for 1m0s"); time.Since(last) != time.Minute {
			t.Errorf("it ended after %s", time.Since(last))
		}
	})
}

// unwritable is a connection that breaks at the first write.
type unwritable struct{ net.Conn }

func (unwritable) Write([]byte) (int, error) { return 0, errors.New("broken on the way") }

func TestMachineLearnsWhyItsStreamEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sv := bare(settings.StreamsConfig{})
		operator, above := net.Pipe()
		machine := relayed(t, sv, above)
		operator.Close()
		wantReason(t, machine, errOperatorGone.Error())

		parent, fromParent := duplex(t)
		machine = relayed(t, sv, fromParent)
		parent.CloseWithReason("overlord/top stops")
		wantReason(t, machine, "overlord/top stops")

		_, above = net.Pipe()
		machine = relayed(t, sv, unwritable{above})
		_, _ = machine.Write([]byte("x"))
		wantReason(t, machine, "broken on the way")

		_, above = net.Pipe()
		machine = relayed(t, sv, above)
		close(sv.Stopping)
		wantReason(t, machine, "overlord/low is stopping")
	})
}

func TestParentGetsOnlyTheStreamsOfItsOwnOrders(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.connect("minion/busy", refuseStreams(call.Busy))
	attach := func(id string, d *session.Duplex, refusal error) error {
		return s.AttachForParent(t.Context(), session.AttachArgs{Job: id, Window: session.MinWindow},
			func() (*session.Duplex, error) { return d, refusal })
	}
	left := call.Errorf(call.Unavailable, "the parent has left")
	wantCode(t, "an order given here", attach(s.start(stream.MethodTunnel, on("web1")), nil, left), call.Denied)
	wantCode(t, "a machine that refuses", attach(s.startPart("busy"), nil, left), call.Busy)
	id := s.startPart("web1")
	var machine *session.Duplex
	err := s.AttachForParent(t.Context(), session.AttachArgs{Job: id}, func() (*session.Duplex, error) {
		machine = <-s.taken // An earlier end could keep the machine from taking the stream.
		return nil, left
	})
	wantCode(t, "the parent does not take it", err, call.Unavailable)
	wantReason(t, machine, left.Error())

	parent, above := duplex(t)
	must(t, attach(id, above, nil))
	machine = <-s.taken
	wantCarried(t, parent, machine)
	wantCarried(t, machine, parent)
	wantCode(t, "a second stream", attach(id, nil, left), call.Conflict)
}
