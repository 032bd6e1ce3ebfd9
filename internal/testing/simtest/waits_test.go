package simtest

import (
	"maps"
	"testing"
	"time"

	"dominion/internal/front/document"
	"dominion/internal/testing/fleettest/memnet"
)

// holdLock starts a job that has one lock on n machines until the ledger is released.
func (s *site) holdLock(name, machines string, n int) (job string, holder *ledger) {
	holder = s.heldLedger(name)
	holder.Lock = "thing"
	job = s.root.do("run "+machines+" --delegate --async --timeout 0 --wait-for 1h --shell --", holder.Line).word()
	s.Until(name+" has the lock", func() bool { return len(holder.Runs()) == n })
	return job, holder
}

func (u *user) wantWaits(job string, want map[string]string) {
	u.site.t.Helper()
	if got := decode[document.JobDetail](u.do("job show -o json " + job))[0].WaitsFor; !maps.Equal(got, want) {
		u.site.t.Errorf("waits_for = %q; want %q", got, want)
	}
}

func TestCommandNamesTheJobThatItWaitsFor(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		first, holder := s.holdLock("holder", "m01,m02,low-1", 3)
		second := s.ledger("second")
		second.Lock = "thing"

		run := s.root.start("run m*,low-1 --delegate --shell --", second.Line)
		list := s.root.start("steps " + s.write("list.yaml", "- run: "+second.Line) + " m01")
		s.bubble.Pass(5 * time.Second)
		line := ": waits for job " + first + " of root\n"
		run.tells("m[01-02]"+line, "low-1").neverTells("m03") // The sub-overlord's news may come a second later.
		list.tells("m01" + line)

		told := run.err.String()
		s.bubble.Pass(15 * time.Second)
		holder.Release()
		run.exits(0).lacks("waits")
		list.exits(0).lacks("waits")
		if run.err.String() != told {
			t.Errorf("%s\nwant each wait only once: %s", run, told)
		}
	})
}

func TestShortWaitIsNotShown(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.root.do("map build")
		_, holder := s.holdLock("holder", "m01", 1)
		first, second := s.heldLedger("first"), s.heldLedger("second")
		second.Lock = "thing"

		// The overlord asks nothing in a call's first second, so the wait comes later.
		run := s.root.start("steps " + s.write("list.yaml", "- run: "+first.Line+"\n- run: "+second.Line) + " m01")
		s.bubble.Pass(2750 * time.Millisecond)
		first.Release()
		s.bubble.Pass(500 * time.Millisecond)
		second.once(0)
		job := decode[document.JobSummary](s.root.do("job list --limit 1 -o jsonl"))[0].Job
		s.root.wantWaits(job, nil)
		holder.Release()
		s.bubble.Pass(5 * time.Second)
		second.Release()
		run.exits(0).neverTells("waits")
	})
}

func TestWaitIsShownAcrossOutagesUntilItIsOver(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", "- {operators: bob, read: jobs, targets: m01}")
		s.start(1)
		low := s.sub("low")
		low.minion("low-1")
		low.minion("low-2")
		low.Await(2)
		s.root.do("map build")
		here, holderHere := s.holdLock("here", "m01,low-1", 2)
		below, holderBelow := s.holdLock("below", "low-2", 1)
		here, below = "job "+here+" of root", "job "+below+" of root"
		second := s.heldLedger("second")
		second.Lock = "thing"
		job := s.root.do("run m01,low-* --delegate --async --timeout 0 --wait-for 1h --shell --", second.Line).word()

		s.bubble.Pass(3 * time.Second)
		all := map[string]string{here: "low-1,m01", below: "low-2"}
		s.root.wantWaits(job, all)
		s.root.do("job show " + job).prints("low-1,m01 (2): waits for " + here)
		s.login("bob").wantWaits(job, map[string]string{here: "m01"})

		s.Kill()
		s.Up()
		s.Await(2)
		s.bubble.Pass(3 * time.Second)
		s.root.wantWaits(job, all)

		// The session that brought the call is over, and the overlord's next query is 10 s away.
		holderHere.Release()
		s.bubble.Pass(3 * time.Second)
		s.root.wantWaits(job, map[string]string{below: "low-2"})

		heal := s.Host.CutLink(low.Host.Host, memnet.Reset)
		holderBelow.Release()
		s.bubble.Pass(3 * time.Second)
		heal()
		s.Await(2)
		s.bubble.Pass(3 * time.Second)
		s.root.wantWaits(job, nil)
		second.Release()
		s.root.do("job watch " + job)
	})
}
