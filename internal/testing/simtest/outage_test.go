package simtest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/testing/fleettest/memnet"
)

func TestCommandOutlivesItsJob(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		m02, low := s.minion("m02"), s.sub("low")
		low.minion("low-1")
		low.minionWith("low-2", minion.Config{MaxRunning: 1})
		low3 := low.minion("low-3")
		s.Await(3)
		low.Await(3)
		s.root.do("map build")

		commands := map[string]*ledger{"queued": s.ledger("queued")}
		start := func(u *user, name, machines string) string {
			commands[name] = s.heldLedger(name)
			job := u.do("run "+machines+" --delegate --async --timeout 0 --shell --", commands[name].Line).
				neverTells("time limit", "--wait-for").word()
			for m := range strings.SplitSeq(machines, ",") {
				s.Until(name+" runs on "+m, func() bool { return slices.Contains(commands[name].Runs(), m) })
			}
			return job
		}
		whole, direct := start(s.root, "whole", "low-1,low-2,m02"), start(s.root, "direct", "m02")
		below, lost := start(s.root, "below", "low-1"), start(s.root, "lost", "low-3")
		open, away := start(s.root, "open", "low-1,m01,m02"), start(s.root, "away", "low-1,m02")
		ofBob := start(s.login("bob"), "bob", "low-1,m02")
		queued := s.root.do("run low-2 --delegate --async --timeout 0 --shell --", commands["queued"].Line).word()
		low.root.sees("job list --open", queued[len(queued)-8:])

		heals := []func(){
			m02.Host.Cut(memnet.Reset), low.Host.CutLink(s.Host.Host, memnet.Reset), low3.Host.Cut(memnet.Reset),
		}
		s.bubble.Pass(29 * time.Minute)
		s.root.ends(3, "job results "+whole).tells("waiting for 3 of 3 machines")
		for _, job := range []string{whole, direct, below, lost, away, ofBob, queued} {
			s.root.try("job watch", job).exits(3).tells("session lost")
		}
		s.root.sees("job show "+open, "2 unreachable")
		low.root.try("job watch", lost).tells("session lost")
		s.root.try("job cancel", away).exits(3).prints("MAY RUN", "on low-1,m02 (could not be notified)")
		for _, heal := range heals {
			heal()
		}
		s.Await(3)
		low.Await(3)

		low.root.sees("job results -o jsonl "+queued, "has abandoned the order; it never started")
		s.root.do("job show "+direct).tells("may still be running on m02", "dominion job cancel "+direct)
		s.root.do("job cancel " + direct).prints("told to end on 1 machine: m02")
		s.root.do("job cancel " + below).prints("told to end on 1 machine: low-1")
		s.root.do("job cancel " + lost).prints("told to end on 1 machine: low-3")
		s.root.do("job cancel " + open).prints("told to end on 3 machines")
		s.root.do("operator remove bob").tells("cancelled job " + ofBob)
		for _, name := range []string{
			"direct.m02", "below.low-1", "lost.low-3", "open.low-1", "open.m01", "open.m02", "away.low-1", "away.m02",
			"bob.low-1", "bob.m02",
		} {
			command, machine, _ := strings.Cut(name, ".")
			s.Until(name+" is stopped", func() bool { return slices.Contains(commands[command].Stops(), machine) })
		}
		s.root.sees("audit list --action job.cancel", direct)
		commands["whole"].Release()
		s.Until("the uncancelled commands end by themselves", func() bool {
			return strings.Count(s.root.try("job results -o jsonl", whole).out.String(), `"stdout":"done\n"`) == 3
		})
		s.root.try("job cancel", whole).exits(1).tells("nothing is running")
		if len(commands["queued"].Runs()) > 0 {
			t.Error("a call has started after its job gave up on it")
		}
		s.root.do("audit verify")
	})
}

func TestShortOutageLosesNoCall(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(8)
		l := s.heldLedger("ran")
		job := s.root.do("run m* --async --timeout 0 --shell --", l.Line).word()
		s.Until("the commands run", func() bool { return len(l.Runs()) == 8 })
		heal := s.Host.Cut(memnet.Reset)
		s.bubble.Pass(24 * time.Second)
		heal()
		l.Release()
		s.root.do("job watch " + job)
	})
}

// One machine is silent, one is dead: both are named with the reason of each,
// in every form of output, within the timeout.
func TestUnreachableMachinesAreNamed(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(3)
		m04, m05 := s.minion("m04"), s.minion("m05")
		s.Await(5)
		heal := m04.Host.Cut(memnet.Silence)
		m05.Kill()
		s.Await(4)
		all := []string{"m01", "m02", "m03", "m04", "m05"}
		const limit = 5 * time.Second
		text := s.root.start("call * test.ping --timeout 5s")
		doc := s.root.start("call * test.ping --timeout 5s -o json")
		lines := s.root.start("call * test.ping --timeout 5s -o jsonl")

		text.exits(3).within(limit).prints("m[01-03] (3): ok: true\n").
			tells("1 offline and 1 unreachable of 5 machines", "m04: no answer within 5s", "m05: offline since")
		a := doc.exits(3).within(limit).account(all...)
		if a.Counts.Answered != 3 || a.Counts.Unreachable != 2 {
			t.Errorf("counts %+v; want 3 answered and 2 unreachable", a.Counts)
		}
		rows := lines.exits(3).within(limit).
			tells("5 targeted: 3 answered, 0 failed, 2 unreachable, 0 skipped").lines(all...)
		for name, reason := range map[string]string{
			"m01": "", "m02": "", "m03": "", "m04": "no answer within 5s", "m05": "no session: away since",
		} {
			got := rows[name]
			if !strings.Contains(got.Reason, reason) || (reason == "") != (got.Status == "answered") {
				t.Errorf("%s: %+v; want a reason with %q", name, got, reason)
			}
		}

		s.root.try("call nosuch* test.ping").exits(4).silent().
			tells(`dominion call: no machine matches "nosuch*"; list the enrolled machines with: dominion machines`)
		s.root.try("call nosuch* test.ping -o jsonl").exits(4).silent()
		s.root.try("ping nosuch*").exits(4).silent().tells(`"nosuch*"`)
		s.root.try("call nosuch test.ping").exits(3).tells("1 of 1 machine unreachable: nosuch: unknown name")
		s.root.try("call nosuch test.ping -o json").exits(3).account("nosuch")
		s.root.try("call m01,nosuch test.ping -o json").exits(3).account("m01", "nosuch")
		s.root.try("call m01,nosuch test.ping -o jsonl").exits(3).lines("m01", "nosuch")
		s.root.try("call m01,m02 test.fail broken -o json").exits(3).account("m01", "m02")
		s.root.try("ping * --timeout 1s -o json").exits(3).within(time.Second).account(all...)

		heal()
		s.root.try("call m[01-04] test.ping").exits(0).prints("m[01-04] (4): ok: true\n")
	})
}

func TestSubOverlordWorksOnThroughTenMinutesWithoutItsParent(t *testing.T) {
	for name, fault := range map[string]memnet.Fault{"silence": memnet.Silence, "reset": memnet.Reset} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, top *site) {
				top.start(1)
				low := top.sub("low")
				low.minion("low-1")
				low.Await(1)
				top.root.do("map build")
				alice, timed, refused := top.login("alice"), top.ledger("timed"), top.ledger("refused")
				job := top.root.do("run --delegate low-1 --at +5m --shell --", timed.Line).word()

				heal, end := low.Host.CutLink(top.Host.Host, fault), time.Now().Add(10*time.Minute)
				top.bubble.Pass(4 * time.Minute)
				timed.once(0)
				top.root.try("run --delegate low-1 --shell --", refused.Line).exits(3).tells("unreachable")
				top.root.do("call m01 test.ping")
				alice.do("call low-1 test.ping --context alice --overlord " + low.Address)
				top.bubble.Pass(time.Until(end))
				timed.once(1)
				top.root.do("events --open").prints("low", "away")

				heal()
				top.bubble.Within(2*time.Minute, "low is back", func() bool { return top.Connected() == 2 })
				top.root.do("call --delegate * test.ping -o json").account("low", "low-1", "m01")
				top.root.sees("job results "+job, "low-1: done")
				top.root.sees("events", "back: low")
				timed.once(1)
				refused.once(0)
				top.root.ends(3, "audit verify --fleet")
			})
		})
	}
}
