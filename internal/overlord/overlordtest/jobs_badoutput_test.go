package overlordtest_test

import (
	"strings"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

// begin orders a method of one machine with live output wanted, if stream.
func begin(t *testing.T, f *fleettest.Fleet, machine string, timeout time.Duration, stream bool) *client.Job {
	t.Helper()
	c, err := f.Conn.Target(machine, client.Options{Timeout: timeout, Stream: stream})
	if err != nil {
		t.Fatal(err)
	}
	j, err := c.Call(t.Context(), "test.ping", map[string]any{})
	if err != nil {
		t.Fatal(err)
	}
	return j
}

// toEnd reads a job to its end, which must come.
func toEnd(t *testing.T, j *client.Job) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		_, err := j.Groups()
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(wait.Patience):
		t.Fatal("the job's events do not end")
	}
}

// A minion that answers and leaves its live output open must not keep the
// operator waiting, nor may one that opens streams without end.
func TestOutputLeftOpenEndsWithTheJob(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	ended := make(chan error, 8)
	m := &overlordtest.FakeMinion{OnCall: func(s *session.Session, id uint64, _ *fleetpb.Call) {
		go func() {
			var open []*session.Stream
			for range 4 {
				st, err := s.Open(t.Context(), id, "stdout")
				if err != nil {
					t.Error(err)
					return
				}
				open = append(open, st)
			}
			if _, err := open[0].Write([]byte("hello")); err != nil {
				t.Error(err)
			}
			_ = s.Reply(id, &fleetpb.Result{Output: []byte(`{"time":"x"}`)})
			for _, st := range open { // each fails once the overlord has closed it
				go func() {
					for {
						if _, err := st.Write([]byte("more")); err != nil {
							ended <- err
							return
						}
					}
				}()
			}
		}()
	}}
	m.Connect(t, f, "m01")
	toEnd(t, begin(t, f, "m01", time.Minute, true))
	for range 4 {
		select {
		case <-ended:
		case <-time.After(wait.Patience):
			t.Fatal("a stream outlives its job")
		}
	}
}

// Nobody waits for a result that comes too late: it is not kept either.
func TestLateOutputIsNotKept(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	streams := make(chan *session.Stream, 1)
	m := &overlordtest.FakeMinion{OnCall: func(s *session.Session, id uint64, _ *fleetpb.Call) {
		go func() {
			st, err := s.Open(t.Context(), id, "result")
			if err != nil {
				t.Error(err)
				return
			}
			if _, err := st.Write(make([]byte, 1000)); err != nil {
				t.Error(err)
			}
			streams <- st
		}()
	}}
	m.Connect(t, f, "m01")
	toEnd(t, begin(t, f, "m01", time.Second, false))
	st := <-streams
	f.Until("the overlord closes the stream of a closed job", func() bool {
		_, err := st.Write([]byte{0})
		return err != nil
	})
}

// RESULT has limits of its own inside; over them it is a breach.
func TestResultOverItsLimits(t *testing.T) {
	t.Parallel()
	f := fleettest.Start(t, fleettest.Config())
	r := overlordtest.DialRaw(t, f, "m01", "")
	r.Send(session.TypeHello, 0, sessiontest.AddFeatures(new(fleetpb.Hello)))
	r.Until(session.TypeHello, &fleetpb.Hello{}, nil)
	f.Await(1)
	j := begin(t, f, "m01", 5*time.Second, false)
	var c fleetpb.Call
	id := r.Until(session.TypeCall, &c, func() bool { return c.Method == "test.ping" })
	r.Send(session.TypeResult, id, &fleetpb.Result{Code: uint32(call.Failed), Detail: strings.Repeat("x", session.MaxDetail+1)})
	var bye fleetpb.Goaway
	r.Until(session.TypeGoaway, &bye, nil)
	if call.Code(bye.Code) != call.Invalid {
		t.Errorf("GOAWAY with code %v; want invalid", call.Code(bye.Code))
	}
	toEnd(t, j)
}
