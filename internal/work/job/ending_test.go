package job_test

import (
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
)

// A machine that says that it stops its call is awaited beyond the deadline, once.
func TestEndingMachineIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s := &fleet{run: newRun(t, request(t, 2*time.Second, nil, "ends", "lies", "silent"))}, new(shelf)
		f.answer = func(string, *fleetpb.Call) (*call.Result, error) { return nil, nil }
		f.run.Ending("ends")
		f.run.Ending("lies")
		time.AfterFunc(7*time.Second, func() {
			f.run.Ending("lies")
			f.run.Deliver(call.Result{Machine: "ends", Code: call.Timeout})
			f.run.Deliver(call.Result{Machine: "silent"})
		})
		began := time.Now()
		if err := f.run.Do(t.Context(), f, s); err != nil {
			t.Fatal(err)
		}
		got := account(t, f.run, s)
		if got["ends"].Code != call.Timeout || got["lies"].Code != call.NoAnswer || got["silent"].Code != call.NoAnswer || time.Since(began) > 11*time.Second {
			t.Errorf("after %s: %+v", time.Since(began), got)
		}
	})
}

// gone is a wire whose machines have no session after their call.
type gone struct{ *fleet }

func (gone) Ask(string, uint64, bool) error { return call.Errorf(call.NoSession, "away") }

func TestPlannedRestartIsAwaited(t *testing.T) {
	for restarts, want := range map[bool]call.Code{true: call.OK, false: call.SessionLost} {
		synctest.Test(t, func(t *testing.T) {
			req := request(t, time.Hour, nil, "web7")
			f, s := &fleet{run: newRun(t, req)}, new(shelf)
			f.run.Plan.Restarts = restarts
			f.answer = func(m string, _ *fleetpb.Call) (*call.Result, error) { f.run.Lost(m); return nil, nil }
			defer time.AfterFunc(45*time.Minute, func() { f.run.Deliver(call.Result{Machine: "web7"}) }).Stop()
			if err := f.run.Do(t.Context(), gone{f}, s); err != nil {
				t.Fatal(err)
			}
			if got := account(t, f.run, s)["web7"].Code; got != want {
				t.Errorf("Restarts %t, back after 45 minutes: %s; want %s", restarts, got, want)
			}
		})
	}
}
