package simtest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/memnet"
)

// wantFile checks the content of a file of the site. A missing file is empty.
func (s *site) wantFile(name, want string) {
	s.t.Helper()
	if got, _ := os.ReadFile(s.path(name)); string(got) != want {
		s.t.Errorf("%s has %q; want %q", name, got, want)
	}
}

// writeSlowList returns a file of steps that appends a word to the site's file "log", works for some seconds, and
// appends a full stop.
func (s *site) writeSlowList(word string, seconds int) string {
	const format = "- {call: file.append, with: {path: %[1]s, content: %[2]s, exact: true}}\n" +
		"- {call: test.sleep, with: {seconds: %[3]d}}\n- {call: file.append, with: {path: %[1]s, content: ., exact: true}}\n"
	return s.write(word+".yaml", fmt.Sprintf(format, s.path("log"), word, seconds))
}

// giveWaiting gives an order that waits for its machines, and lets a second pass.
func (u *user) giveWaiting(line string, more ...string) (job string) {
	u.site.t.Helper()
	job = u.do(line+" --async --wait-for 1h", more...).word()
	u.site.bubble.Pass(time.Second)
	return job
}

func TestLateOrdersAndSlotsRunInTheOrderInWhichTheyBecameDue(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		s.write("log", "")
		s.passToMultiple(5 * time.Minute)
		s.bubble.Pass(4 * time.Minute)
		s.root.do("schedule set nightly m01 --every 5m --spread 0s --steps " + s.writeSlowList("slot", 2))
		s.root.do("steps --at +90s " + s.writeSlowList("second", 2) + " m01")
		s.root.do("steps --at +20s " + s.writeSlowList("first", 2) + " m01")
		agent.stop()

		s.bubble.Pass(30 * time.Second)
		s.root.giveWaiting("steps " + s.writeSlowList("old", 2) + " m01")
		s.bubble.Pass(time.Minute)
		s.root.giveWaiting("steps " + s.writeSlowList("new", 2) + " m01")
		agent = s.minion("m01")
		s.Await(1)
		last := s.root.giveWaiting("steps " + s.writeSlowList("joined", 2) + " m01")

		s.Until("the second order has begun", func() bool {
			log, _ := os.ReadFile(s.path("log"))
			return string(log) == "first.old"
		})
		agent.stop() // The list goes on in the next process, and all others stay behind it.
		s.minion("m01")
		s.root.do("job watch " + last).neverTells("it ran")
		s.wantFile("log", "first.old.slot.second.new.joined.")
	})
}

func TestOrdersThatAStalledConnectionDelayedRunInTheirOrder(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		s.write("log", "")
		heal := agent.Host.Cut(memnet.Silence)
		last := s.root.giveWaiting("steps --at +12s " + s.writeSlowList("timed", 1) + " m01")
		s.root.giveWaiting("steps " + s.writeSlowList("old", 3) + " m01")
		s.root.giveWaiting("steps " + s.writeSlowList("new", 1) + " m01")
		s.bubble.Pass(10 * time.Second)
		heal()
		s.root.do("job watch " + last)
		s.wantFile("log", "old.new.timed.")
	})
}

func TestInterruptedListFinishesBeforeTheOrdersThatWaitedMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		s.write("log", "")
		s.root.giveWaiting("steps " + s.writeSlowList("begun", 2) + " m01")
		agent.stop()
		s.wantFile("log", "begun")
		last := s.root.giveWaiting("steps " + s.writeSlowList("new", 1) + " m01")
		s.minion("m01")
		s.root.do("job watch " + last)
		s.wantFile("log", "begun.new.")
	})
}

func TestLateOrderSaysThatANewerOneHasRunBeforeIt(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		newer := s.root.do("call m01 file.write " + s.path("conf") + " new --at +20s").word()
		heal := agent.Host.Cut(memnet.Reset)
		older := s.root.giveWaiting("call m01 file.write " + s.path("conf") + " old")
		s.bubble.Pass(30 * time.Second)
		s.wantFile("conf", "new")
		heal()
		s.root.do("job watch -o json " + older).prints("it ran after job " + newer)
	})
}

func TestLateWorkDelaysOthersOnlyWithinItsBounds(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		ann, bob := s.login("ann"), s.login("bob")
		backup, next, never := s.heldLedger("backup"), s.ledger("next"), s.ledger("never")
		give := func(u *user, flags string, l *ledger) string {
			defer s.bubble.Pass(time.Second)
			return u.do("run m01 --async "+flags+" --shell --", l.Line).word()
		}
		blocker := "job " + give(ann, "--wait-for 1h --timeout 0", backup) + " of ann"
		expiring, cancelled := give(s.root, "--wait-for 2m", never), give(s.root, "--wait-for 1h", never)
		give(bob, "--wait-for 1h", never)
		behind := give(s.root, "--wait-for 1h --timeout 5s", next)
		s.minion("m01")
		s.Until("the backup runs", func() bool { return len(backup.Runs()) == 1 })
		began := time.Now()

		write := "call m01 file.write " + s.path("conf") + " new "
		s.root.do("call m01 test.ping").within(0)
		s.root.do(write + "--dry-run").within(0)
		s.root.do("run m01 --shell --", s.ledger("look").Line).within(0).tells("it ran before job " + expiring)
		s.root.do("job cancel " + cancelled).within(0)
		s.root.do("operator remove bob")
		for _, try := range []struct {
			flags string
			until time.Duration
		}{{"--timeout 10s", 4500 * time.Millisecond}, {"", 30 * time.Second}, {"", 30 * time.Second}} {
			c := s.root.do(write + try.flags + " -o json").prints("it ran before job " + expiring)
			if at := time.Since(began); (at - try.until).Abs() > time.Second {
				t.Errorf("a new change has run %s after the return; want %s: %s", at, try.until, c)
			}
		}
		s.root.ends(3, "job watch -o json "+expiring).prints("expired", "while it was waiting for "+blocker)

		s.bubble.Pass(time.Until(began.Add(9*time.Minute + 50*time.Second)))
		next.once(0)
		s.root.do("job watch -o json " + behind).within(10 * time.Second).prints("any longer for " + blocker)
		s.root.do(write + "-o json").within(0).lacks("it ran")
		next.once(1)
		never.once(0)
		backup.Release()
	})
}

func TestFailureFreesTheTurn(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		failing := s.root.giveWaiting("call m01 file.write " + s.path("no/such/folder") + " old")
		last := s.root.giveWaiting("call m01 file.write " + s.path("conf") + " new")
		s.minion("m01")
		s.Await(1)
		s.root.do("job watch " + last).within(0)
		s.root.ends(3, "job watch "+failing)
	})
}

// drainList is a list that drains a machine, works, and undrains it.
type drainList struct {
	path        string
	drain, done *ledger
}

func (s *site) writeDrainList(name string, work time.Duration, undrain *ledger) drainList {
	l := drainList{drain: s.ledger(name + ".drain"), done: s.ledger(name + ".done")}
	const format = "- run: %s\n- {call: test.sleep, with: {seconds: %g}, timeout: 1h}\n- run: %s\n" +
		"- {id: end_%s, always: true, run: '%s'}\n"
	l.path = s.write(name+".yaml", fmt.Sprintf(format, l.drain.Line, work.Seconds(), l.done.Line, name, undrain.Line))
	return l
}

func TestListsWithAnEqualCleanupTakeTurns(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		undrain := s.ledger("undrain")
		long, short := s.writeDrainList("long", 40*time.Second, undrain), s.writeDrainList("short", time.Second, undrain)
		blocker := "job " + s.login("ann").do("steps --async "+long.path+" m01").word() + " of ann"

		s.root.do("steps " + s.writeDrainList("other", 0, s.ledger("unlock")).path + " m01").within(0)
		s.root.do("steps --dry-run " + short.path + " m01").within(time.Second)
		s.root.ends(3, "steps -o json --timeout 10s "+short.path+" m01").prints("not started", blocker)
		cancelled := s.root.do("steps --async " + short.path + " m01").word()
		s.root.do("job cancel " + cancelled).within(0)
		s.root.ends(3, "job watch "+cancelled)

		// The first list keeps its turn across a restart, and the second is sent again.
		waiting := s.root.do("steps --async --timeout 1h " + short.path + " m01").word()
		s.bubble.Pass(20 * time.Second)
		short.drain.once(0)
		agent.stop()
		s.minion("m01")
		s.Until("the second list begins", func() bool { return len(short.drain.Runs()) == 1 })
		long.done.once(1)
		s.root.do("job watch " + waiting)
	})
}

func TestLateFetchKeepsItsPlace(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		log := s.write("log", "")
		s.root.giveWaiting("steps " + s.writeSlowList("dump", 2) + " m01")
		fetch := s.root.start("fetch m01:" + log + " saved --wait-for 1h")
		s.bubble.Pass(time.Second)
		removal := s.root.giveWaiting("call m01 file.remove " + log + " --yes-count 1")
		s.minion("m01")
		fetch.exits(0)
		s.root.do("job watch " + removal)
		s.wantFile("saved/m01"+log, "dump.")
		s.wantFile("log", "")
	})
}

func TestNewerCopyNeverOvertakesAQueuedOne(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		s.makeDir("v1")
		s.makeDir("v2")
		s.write("v1/old", "1")
		s.write("v2/new", "2")
		slow, flags := s.heldLedger("slow"), " m01:"+s.path("site")+" --delete --force --yes-count 1"
		s.root.giveWaiting("run m01 --timeout 1h --shell", "--", slow.Line)
		older := s.root.giveWaiting("copy v1" + flags)
		write := s.root.giveWaiting("call m01 file.write " + s.path("conf") + " old")
		command := s.root.giveWaiting("run m01 --shell", "--", s.ledger("command").Line)
		s.minion("m01")
		s.Await(1)

		s.root.ends(3, "copy v2 --timeout 1m"+flags).tells("not started", "waited for job "+older, "cancel that job")
		s.wantFile("site/new", "")
		unrelated := s.root.do("copy v2 --async m01:" + s.path("other")).word()
		newer := s.root.do("copy v2 --async" + flags).word()
		s.bubble.Pass(3 * time.Minute)
		s.wantFile("other/new", "2")
		slow.Release()
		s.root.do("job watch " + older)
		s.root.do("job watch " + newer)
		s.root.do("job watch " + unrelated).tells("it ran before job " + command)
		s.root.do("job watch " + write).neverTells("it ran")
		s.root.do("job watch "+command).tells("it ran after job", "which became due later")
		s.wantFile("site/old", "")
		s.wantFile("site/new", "2")
	})
}

func TestWaitingScheduledRunSurvivesACrash(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent, stop, start := s.minion("m01"), s.heldLedger("stop"), s.ledger("start")
		s.Await(1)
		s.root.do("schedule set stop m01 --shell --cron", "1 12 * * *", "--zone", "UTC", "--", stop.Line)
		s.root.do("schedule set start m01 --shell --cron", "2 12 * * *", "--zone", "UTC", "--", start.Line)
		s.bubble.Settle()
		agent.stop()
		s.bubble.Pass(2*time.Minute + 10*time.Second)
		agent = s.minion("m01")
		s.Until("the first run has begun", func() bool { return len(stop.Runs()) == 1 })
		s.bubble.Pass(5 * time.Second)
		start.once(0)

		agent.Kill()
		s.minion("m01")
		s.root.sees("schedule show start", "1 ok")
		stop.once(1)
		start.once(1)
	})
}
