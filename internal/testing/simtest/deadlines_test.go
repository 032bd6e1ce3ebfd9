package simtest

import (
	"testing"
	"time"

	"dominion/internal/front/document"
	"dominion/internal/testing/fleettest/memnet"
	"dominion/target"
)

// wantAwaited checks for how long after its order a job awaits an offline machine. Zero means that it is not listed.
func (u *user) wantAwaited(job, machine string, want time.Duration) {
	u.site.t.Helper()
	var got time.Duration
	detail := decode[document.JobDetail](u.do("job show -o json " + job))[0]
	for _, offline := range detail.Offline {
		if target.Contains(offline.Machines, machine) {
			got = offline.Until.Sub(*detail.Created).Round(time.Minute)
		}
	}
	if got != want {
		u.site.t.Errorf("%s is awaited for %s; want %s", machine, got, want)
	}
}

func TestShortWaitExtendsEveryDeadlineAcrossRestarts(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", "- {operators: bob, read: jobs, targets: m02}")
		s.start(0)
		low := s.sub("low")
		agents := []*agent{s.minion("m01"), s.minion("m02"), low.minion("low-1"), low.minion("low-2")}
		s.Await(3)
		low.Await(2)
		s.root.do("map build")
		_, holder := s.holdLock("holder", "m01,low-1", 2)
		work := s.heldLedger("work")
		work.Lock = "thing"
		job := s.root.do("run m0*,low-* --delegate --async --timeout 10m --shell --", work.Line).word()
		s.bubble.Pass(200 * time.Millisecond)
		holder.Release()
		s.Until("all work", func() bool { return len(work.Runs()) == 4 })

		var heals []func()
		for _, a := range agents {
			heals = append(heals, a.Host.Cut(memnet.Reset))
		}
		for _, restarted := range []*site{nil, s, low} {
			if restarted != nil {
				restarted.Kill()
				restarted.Up()
			}
			s.bubble.Pass(time.Minute)
			s.root.wantAwaited(job, "m01", 20*time.Minute)
			s.root.wantAwaited(job, "m02", 10*time.Minute)
			s.root.wantAwaited(job, "low-1", 20*time.Minute)
			s.root.wantAwaited(job, "low-2", 10*time.Minute)
		}
		bob := s.login("bob")
		bob.wantAwaited(job, "m01", 0)
		bob.wantAwaited(job, "m02", 10*time.Minute)

		work.Release()
		s.bubble.Pass(12 * time.Minute)
		for _, heal := range heals {
			heal()
		}
		s.root.try("job watch " + job).prints("low-1,m01 (2): done").tells("low-2,m02: session lost")
	})
}

func TestWaitDuringAnOutageExtendsTheDeadline(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		low := s.sub("low")
		machine := low.minion("low-1")
		low.Await(1)
		s.root.do("map build")
		_, holder := s.holdLock("holder", "low-1", 1)
		first, second := s.heldLedger("first"), s.heldLedger("second")
		second.Lock = "thing"
		list := s.write("list.yaml", "- {timeout: 9m, run: "+first.Line+"}\n- {timeout: 9m, run: "+second.Line+"}")
		job := s.root.do("steps " + list + " low-1 --delegate --async --timeout 10m").word()
		s.Until("the first step runs", func() bool { return len(first.Runs()) == 1 })

		heal := machine.Host.Cut(memnet.Reset)
		first.Release()
		s.bubble.Pass(5 * time.Second)
		holder.Release()
		s.root.wantAwaited(job, "low-1", 10*time.Minute)
		heal()
		s.bubble.Pass(time.Minute)
		s.root.wantAwaited(job, "low-1", 0)

		heal = s.Host.CutLink(low.Host.Host, memnet.Reset)
		s.bubble.Pass(5 * time.Second)
		s.root.wantAwaited(job, "low-1", 20*time.Minute)
		heal()
		s.bubble.Pass(time.Minute)
		s.root.wantAwaited(job, "low-1", 0)
		second.Release()
		s.root.do("job watch " + job)
	})
}
