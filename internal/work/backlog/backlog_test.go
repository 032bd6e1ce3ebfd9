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
		IsQueued: true, IsInSequence: true,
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
			if got := MarkFront(Sort(c.backlog, minute(60)), minute(60)); got != want {
				t.Errorf("%s: MarkFront = %+v; want %+v", c.name, got, want)
			}
			slices.Reverse(c.backlog)
		}
	}
}

func TestWorkThatIsOnTimeSortsAfterLateWorkWhateverTheClock(t *testing.T) {
	sentAgain := &Place{Role: OnTime, Due: minute(2), Signed: minute(2)}
	fresh := &Place{Role: OnTime, Due: minute(4), Signed: minute(9)} // The machine's clock is five minutes behind.
	want := []*Place{{Role: Resumed}, waited("ann", 1, 1), sentAgain, waited("ann", 8, 8), fresh}
	mixed := slices.Clone(want)
	slices.Reverse(mixed)
	if got := Sort(mixed, minute(3)); !slices.Equal(got, want) {
		t.Errorf("Sort = %v; want %v", got, want)
	}
}

func TestDecideBoundsEveryDelay(t *testing.T) {
	now := minute(60)
	with := func(p *Place, change func(*Place)) *Place {
		changed := *p
		change(&changed)
		return &changed
	}
	expire := func(p *Place) { p.Until = now }
	touch := func(p *Place) { p.Subjects = []string{"/etc"} }
	relate := func(other *Place, isRelated bool) func(*Place) {
		return func(p *Place) {
			touch(p)
			p.Relations = map[*Place]bool{other: isRelated}
		}
	}

	running, stuck := runningSince(waited("ann", 1, 1), 55), with(runningSince(waited("ann", 1, 1), 50), touch)
	next, queued := waited("bob", 2, 2), with(waited("ann", 3, 3), touch)
	expired, unstarted := with(next, expire), with(next, func(p *Place) { p.Front = minute(50) })
	relatedToStuck := with(next, relate(stuck, true))
	resumed := &Place{Role: Resumed, IsQueued: true, IsRunning: true}
	joined := with(running, func(p *Place) { p.Role = OnTime })
	change := &Place{Job: turn.Job{Operator: "ann"}, Role: OnTime, YieldsUntil: minute(61), Until: minute(62)}
	impatient := with(change, func(p *Place) { p.YieldsUntil = now })
	related := with(change, relate(queued, true))
	sequel := with(change, func(p *Place) { p.IsInSequence = true })

	after := func(older ...*Place) State {
		return State{Older: older, IsOpen: true, Returned: now.Add(-30 * time.Second)}
	}
	atReturn := func(older ...*Place) State {
		return State{Older: older, IsOpen: true, Returned: now.Add(-29 * time.Second)}
	}
	announced := State{MayMoreCome: true, IsMoreAnnounced: true}
	waits := func(p *Place) Verdict { return Verdict{WaitsFor: p.Job.String()} }
	fails := func(p *Place) Verdict { return Verdict{WaitsFor: p.Job.String(), IsExpired: true} }

	for _, c := range []struct {
		name  string
		place *Place
		state State
		want  Verdict
	}{
		{"a command", &Place{}, atReturn(running, queued), Verdict{}},
		{"a command before announced work", &Place{}, announced, Verdict{}},

		{"the front", next, after(), Verdict{}},
		{"behind running work", next, after(running), waits(running)},
		{"behind stuck work", next, after(stuck), Verdict{}},
		{"behind stuck work that is related", relatedToStuck, after(stuck), waits(stuck)},
		{"behind work that never starts", next, after(unstarted), Verdict{}},
		{"that work itself", unstarted, after(running), Verdict{}},
		{"behind a resumed list", next, after(resumed), waits(resumed)},
		{"front before more work", next, State{MayMoreCome: true}, Verdict{WaitsFor: waitsForArrivals}},
		{"front before a restart", next, State{IsRestartDue: true}, Verdict{WaitsFor: waitsForRestart}},
		{"expired behind another", expired, after(running), fails(running)},
		{"expired at the front", expired, after(), Verdict{}},

		{"change without a queue", with(change, touch), State{}, Verdict{}},
		{"change before a restart", change, State{IsRestartDue: true}, Verdict{}},
		{"change at the return", change, atReturn(running, queued), waits(running)},
		{"change after half its timeout", impatient, atReturn(running), Verdict{}},
		{"change 30 s later", change, after(running, queued), Verdict{}},
		{"change beside a resumed list", change, atReturn(resumed), Verdict{}},
		{"change behind work that has yielded", change, atReturn(joined), waits(joined)},
		{"change beside that work 30 s later", change, after(joined), Verdict{}},
		{"change behind announced work", with(impatient, touch), announced, Verdict{WaitsFor: waitsForArrivals}},
		{"change that is related to nothing", impatient, announced, Verdict{}},
		{"change behind work that may come", with(impatient, touch), State{MayMoreCome: true}, Verdict{}},

		{
			"unknown relation", with(change, touch), after(queued),
			Verdict{WaitsFor: queued.Job.String(), NeedsRelations: true},
		},
		{"unrelated change", with(change, relate(queued, false)), after(running, queued), Verdict{}},
		{"related change", related, after(running, queued), waits(queued)},
		{"related change without time", with(related, expire), after(running, queued), fails(queued)},
		{"related work has finished", related, after(running), Verdict{}},

		{"sequence", sequel, after(joined), waits(joined)},
		{"another operator's sequence", sequel, after(next), Verdict{}},
		{"sequence behind stuck work", sequel, after(stuck), Verdict{}},
		{"sequence long after the late work", sequel, State{Older: []*Place{joined}}, Verdict{}},
		{"sequence expires behind running work", with(sequel, expire), after(running), Verdict{}},
		{"sequence expires behind queued work", with(sequel, expire), after(running, queued), fails(queued)},
	} {
		c.state.Front = MarkFront(append(slices.Clone(c.state.Older), c.place), now)
		if got := Decide(c.place, c.state, now); got != c.want {
			t.Errorf("%s: Decide = %+v; want %+v", c.name, got, c.want)
		}
	}
}

func TestPatienceIsHalfOfTheShorterLimit(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{
		0: 20 * time.Second, 10 * time.Second: 5 * time.Second, time.Hour: 20 * time.Second,
	} {
		if got := Patience(timeout, 40*time.Second); got != want {
			t.Errorf("Patience(%s, 40s) = %s; want %s", timeout, got, want)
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
