package backlog

import (
	"slices"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/sys/turn"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func minute(n int) time.Time { return noon.Add(time.Duration(n) * time.Minute) }

// waited returns a late call that an operator has signed, and an overlord accepted, so many minutes after noon.
func waited(operator string, signed, accepted int) *Place {
	return &Place{
		Job: turn.Job{ID: call.NewJobID(minute(signed)), Operator: operator}, Role: Late, Until: minute(600),
		Due: minute(accepted), Accepted: minute(accepted), Signed: minute(signed), Issued: minute(signed),
	}
}

func timed(operator string, issued, at int) *Place {
	p := waited(operator, issued, issued)
	p.Due, p.Signed = minute(at), minute(at)
	return p
}

func runningSince(p *Place, front int) *Place {
	p.IsRunning, p.Front = true, minute(front)
	return p
}

func TestFrontIsTheWorkThatBecameDueFirst(t *testing.T) {
	for _, c := range []struct {
		name    string
		backlog []*Place // The first one is the front.
	}{
		{"older order", []*Place{waited("ann", 1, 1), waited("ann", 2, 2)}},
		{"another operator's clock is behind", []*Place{waited("ann", 5, 5), waited("bob", 1, 6)}},
		{"time before acceptance", []*Place{timed("ann", 9, 10), timed("bob", 1, 20)}},
		{"order that is given before a time", []*Place{waited("bob", 5, 5), timed("ann", 1, 10)}},
		{"equal times", []*Place{timed("bob", 1, 10), timed("ann", 2, 10)}},
		{"hints do not reverse a signer", []*Place{waited("ann", 1, 9), waited("ann", 2, 3)}},
		{"nor with another between", []*Place{waited("bob", 5, 5), waited("ann", 1, 9), waited("ann", 2, 3)}},
		{"running work keeps the turn", []*Place{runningSince(waited("ann", 9, 9), 51), waited("ann", 1, 1)}},
		{"for ten minutes", []*Place{waited("ann", 9, 9), runningSince(waited("ann", 1, 1), 50)}},
	} {
		want := c.backlog[0]
		for range 2 {
			if got := FindFront(c.backlog, minute(60)); got != want {
				t.Errorf("%s: FindFront = %+v; want %+v", c.name, got, want)
			}
			slices.Reverse(c.backlog)
		}
	}
}

func TestDecideBoundsEveryDelay(t *testing.T) {
	const hold = "something"
	now := minute(60)
	running, stuck := runningSince(waited("ann", 1, 1), 55), runningSince(waited("ann", 1, 1), 50)
	next, expired, unstarted := waited("bob", 2, 2), waited("bob", 2, 2), waited("bob", 0, 0)
	expired.Until, unstarted.Front = now, minute(50)
	joinedBefore, joinedAfter := waited("bob", 2, 2), waited("bob", 2, 2)
	joinedBefore.Role, joinedBefore.Arrival, joinedAfter.Role, joinedAfter.Arrival = Joined, 4, Joined, 6
	resumed := &Place{IsRunning: true}
	resumed.Resume(now)
	change := &Place{Role: Yielding, Arrival: 5, Until: now.Add(time.Second)}
	impatient := &Place{Role: Yielding, Arrival: 5, Until: now}
	of := func(backlog ...*Place) State { return State{Backlog: backlog} }
	name := func(p *Place) string { return p.Job.String() }

	for _, c := range []struct {
		name  string
		place *Place
		state State
		want  Verdict
	}{
		{"a command", &Place{}, State{Backlog: []*Place{running}, Hold: hold, IsMoreComing: true}, Verdict{}},
		{"the front", next, of(next), Verdict{}},
		{"behind running work", next, of(running, next), Verdict{WaitsFor: name(running)}},
		{"behind stuck work", next, of(stuck, next), Verdict{Overtakes: name(stuck)}},
		{"behind work that never starts", next, of(unstarted, next), Verdict{Overtakes: name(unstarted)}},
		{"that work itself", unstarted, of(unstarted, running), Verdict{}},
		{"behind a resumed list", next, of(next, resumed), Verdict{WaitsFor: name(resumed)}},
		{"change beside a resumed list", change, of(resumed), Verdict{}},
		{"held front", next, State{Backlog: []*Place{next}, Hold: hold}, Verdict{WaitsFor: hold}},
		{"expired behind another", expired, of(running, expired), Verdict{WaitsFor: name(running), IsExpired: true}},
		{"expired at the front", expired, of(expired), Verdict{}},
		{"change without a backlog", change, of(), Verdict{}},
		{"change behind late work", change, of(next, running), Verdict{WaitsFor: name(running)}},
		{"change behind joined work", change, of(joinedBefore), Verdict{WaitsFor: name(joinedBefore)}},
		{"change before joined work", change, of(joinedAfter), Verdict{}},
		{"change behind announced work", change, State{Hold: hold, IsMoreComing: true}, Verdict{WaitsFor: hold}},
		{"change beside a mere hold", change, State{Hold: hold}, Verdict{}},
		{"change after its patience", impatient, of(running), Verdict{Overtakes: name(running)}},
	} {
		c.state.Front = FindFront(c.state.Backlog, now)
		if got := Decide(c.place, c.state, now); got != c.want {
			t.Errorf("%s: Decide = %+v; want %+v", c.name, got, c.want)
		}
	}
}

func TestPatienceIsThirtySecondsOrHalfTheTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{
		0: 30 * time.Second, 10 * time.Second: 5 * time.Second, time.Hour: 30 * time.Second,
	} {
		if got := Patience(timeout); got != want {
			t.Errorf("Patience(%s) = %s; want %s", timeout, got, want)
		}
	}
}

func TestNoticeIsOpenWhileItsCallsKeepArriving(t *testing.T) {
	a, b := call.NewJobID(noon), call.NewJobID(noon)
	second := func(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }
	n := NewNotice([]call.JobID{a, b}, false, noon)
	n.NoteArrival(a, second(10))
	n.NoteArrival(a, second(20))
	if !n.IsOpen(second(24)) || n.IsOpen(second(25)) {
		t.Errorf("a notice is not open for %s after its last arrival", NoticeTime)
	}

	n.NoteArrival(b, second(11))
	if n.IsOpen(second(11)) {
		t.Error("a notice is open although all its calls have arrived")
	}
	if partial := NewNotice(nil, true, noon); !partial.IsOpen(second(14)) || partial.IsOpen(second(15)) {
		t.Errorf("a partial notice is not open for %s", NoticeTime)
	}
}
