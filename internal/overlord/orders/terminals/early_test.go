package terminals

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
	"dominion/internal/wire/stream"
)

// connectRecording connects a machine that reports each session.attach, and then passes it to h.
func (s *site) connectRecording(name string, h sessiontest.OnCall) <-chan session.AttachArgs {
	asked := make(chan session.AttachArgs, 8)
	near, _ := sessiontest.Link(s.t, "minion/"+name, nil,
		func(far *session.Session, id uint64, c *fleetpb.Call) {
			var in session.AttachArgs
			if c.Method == session.MethodAttach && json.Unmarshal(c.Args, &in) == nil {
				asked <- in
				h(far, id, c)
			}
		})
	s.Fleet.Join(near, time.Now(), func() bool { return false })
	return asked
}

func (sv *Service) countEarly() int {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	return len(sv.early)
}

func upgradeEarly(t *testing.T, server, id string) *http.Request {
	r := upgrade(t, server, id)
	r.Header.Set(stream.FirstHeader, stream.EncodeFirst([]byte("hello")))
	return r
}

func TestRequestWaitsForItsOrderAndPassesItsFirstBytesOn(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	server := httptest.NewServer(s.as("alice"))
	defer server.Close()
	asked, id := s.connectRecording("web1", takeStreams(t, s.taken)), call.NewJobID(time.Now())
	request, answered := upgradeEarly(t, server.URL, id.String()), make(chan io.ReadWriter, 1)
	go func() {
		defer close(answered)
		resp, err := server.Client().Do(request)
		if err != nil || resp.Header.Get(stream.FirstHeader) != "1" {
			t.Errorf("the answer is %v, %v; want the first bytes confirmed", resp, err)
			return
		}
		defer resp.Body.Close()
		answered <- resp.Body.(io.ReadWriter)
		<-t.Context().Done()
	}()
	wait.Until(t, "the request waits", func() bool { return s.countEarly() == 1 })
	s.startWithID(id, stream.MethodTunnel, on("web1"))
	operator := <-answered
	if operator == nil {
		return
	}

	in := <-asked
	if string(in.First) != "hello" || in.IsBelow || in.Window != session.MaxDuplexWindow {
		t.Errorf("the machine is asked %+v; want the first bytes and the largest window", in)
	}
	machine := <-s.taken
	wantCarried(t, operator, machine)
	machine.Close()
}

func TestEarlyRequestGetsOnlyItsOwnJob(t *testing.T) {
	t.Parallel()
	s, id := newSite(t), call.NewJobID(time.Now())
	request, refused := upgradeEarly(t, "", id.String()), make(chan struct{})
	go func() {
		defer close(refused)
		wantRefusal(t, "the job of another operator", s.as("bob"), request, call.Denied)
	}()
	wait.Until(t, "the request waits", func() bool { return s.countEarly() == 1 })
	s.startWithID(id, stream.MethodTunnel, on("web1"))
	<-refused

	malformed := upgrade(t, "", id.String())
	malformed.Header.Set(stream.FirstHeader, "?")
	wantRefusal(t, "malformed first bytes", s.as("alice"), malformed, call.Invalid)
}

func TestWaitForAnOrderIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sv := bare(settings.StreamsConfig{PerOperator: 1})
		sv.jobs = new(jobs.Manager)
		wantWait := func(ctx context.Context, what, owner string, want time.Duration) {
			began := time.Now()
			_, err := sv.awaitRoute(ctx, owner, call.NewJobID(began).String(), []byte("hello"), fromParent)
			if took := time.Since(began); call.CodeOf(err) != call.Denied || took != want {
				t.Errorf("%s: %v after %s; want it denied after %s", what, err, took, want)
			}
		}

		go wantWait(t.Context(), "no order comes", "alice", orderTime)
		synctest.Wait()
		wantWait(t.Context(), "her places are taken", "alice", 0)
		cut, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		wantWait(cut, "another operator, whose request is cut", "bob", time.Second)

		time.Sleep(orderTime)
		time.AfterFunc(time.Second, func() { close(sv.Stopping) })
		wantWait(t.Context(), "the overlord stops", "alice", time.Second)
		if n := sv.countEarly(); n != 0 {
			t.Errorf("%d requests are remembered", n)
		}
	})
}

func TestEarlyRequestLeavesAHopThatTheOrderHasLeft(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	ignore := func(*session.Session, uint64, *fleetpb.Call) {}
	for _, tt := range []struct {
		machine string
		leave   func(machine string, r *jobs.Running)
		want    call.Code
	}{
		{"reconnects", func(machine string, _ *jobs.Running) { s.connectRecording(machine, ignore) }, call.NoSession},
		{"refuses", func(machine string, r *jobs.Running) {
			wait.Until(t, "the call is sent", func() bool { return r.Run.Awaits(machine) })
			r.Run.Deliver(call.Result{Machine: machine, Code: call.Denied})
		}, call.Denied},
	} {
		asked, id := s.connectRecording(tt.machine, ignore), call.NewJobID(time.Now())
		request := upgradeEarly(t, "", s.startWithID(id, stream.MethodTunnel, on(tt.machine)))
		refused := make(chan struct{})
		go func() {
			defer close(refused)
			wantRefusal(t, "a machine that "+tt.machine, s.as("alice"), request, tt.want)
		}()
		<-asked
		tt.leave(tt.machine, s.jobs.Table.Of(id)[0])
		<-refused
	}
}

func TestConfiguredWindowIsTheLimit(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	asked := s.connectRecording("new", refuseStreams(call.Denied))
	for _, tt := range []struct{ configured, above, want int }{
		{configured: 0, above: 1 << 20, want: 1 << 20},
		{configured: 0, above: 8 << 20, want: 8 << 20},
		{configured: 2 << 20, above: 8 << 20, want: 2 << 20},
		{configured: 2 << 20, above: 64 << 10, want: 64 << 10},
	} {
		rt, err := s.routeOf(s.startPart("new"), fromParent)
		must(t, err)
		sv := bare(settings.StreamsConfig{PerOperator: 1, Window: settings.Bytes(tt.configured)})
		_, err = sv.attach(t.Context(), rt, tt.above)
		wantCode(t, "the machine refuses", err, call.Denied)
		if in := <-asked; in.Window != tt.want {
			t.Errorf("%+v: the window is %d", tt, in.Window)
		}
	}
}
