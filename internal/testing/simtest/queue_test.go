package simtest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"dominion/internal/minion"
)

func TestCallsThatAreSentAgainKeepTheirOrder(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		operators := []*user{s.root, s.login("ann")}
		add := "call m01 file.append --exact " + s.write("log", "") + " "
		s.root.giveWaiting("run m01 --timeout 1h --shell", "--", s.heldLedger("slow").Line)
		s.root.giveWaiting(add + "old")
		agent := s.minion("m01")
		s.Await(1)

		tooOld, last := s.root.do(add+"never --async --timeout 20s").word(), ""
		for i, flags := range []string{"", "", "--wait-for 1h", "--timeout 0", "", "--wait-for 1h", ""} {
			s.bubble.Pass(time.Second)
			last = operators[i%2].do(fmt.Sprint(add, i, " --async ", flags)).word()
		}
		agent.Kill()
		s.bubble.Pass(20 * time.Second)
		s.minion("m01")
		s.root.do("job watch " + last)
		s.root.ends(3, "job watch "+tooOld).tells("it has not started")
		s.wantFile("log", "old0123456")
	})
}

func TestChangeWaitsForWorkBehindAQueuedLink(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		noError(t, os.Symlink(s.makeDir("v1"), s.path("current")))
		slow := s.slowLedger("slow", 40*time.Second)
		s.root.giveWaiting("run m01 --shell", "--", slow.Line)
		s.root.giveWaiting("call m01 file.link " + s.path("current") + " " + s.makeDir("v2") + " replace=true")
		s.root.giveWaiting("run m01 --shell", "--", slow.Line)
		older := s.root.giveWaiting("call m01 file.write " + s.path("current/conf") + " old")
		s.minion("m01")
		s.Await(1)

		s.root.do("call m01 file.write " + s.path("v2/conf") + " new --timeout 2m")
		s.root.do("job watch " + older)
		s.wantFile("v2/conf", "new")
	})
}

func TestChangeWarnsWhileALateCommandRuns(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		late := s.root.giveWaiting("run m01 --shell", "--", s.slowLedger("deploy", 48*time.Second).Line)
		s.minion("m01")
		s.bubble.Pass(35 * time.Second)

		write := "call m01 file.write " + s.path("conf") + " new"
		s.root.do(write).within(0).tells("without waiting any longer for job " + late)
		s.root.do("run m01 --shell --", s.ledger("look").Line).neverTells("it ran")
		s.root.do("job watch " + late)
		s.root.do(write).neverTells("it ran")
	})
}

func TestResumedListDelaysOnlyWhatItsRemainingStepsWouldUndo(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		const format = "- {call: file.write, with: {path: %s, content: old}}\n- {call: test.sleep, with: {seconds: 2}}\n" +
			"- run: %s\n- {call: file.write, with: {path: %s, content: old}}\n"
		list := fmt.Sprintf(format, s.path("done"), s.slowLedger("slow", 45*time.Second).Line, s.path("left"))
		job := s.root.giveWaiting("steps " + s.write("list.yaml", list) + " m01")
		agent.stop()
		s.minion("m01")
		s.Await(1)

		s.root.do("call m01 file.write " + s.path("done") + " new").within(0)
		s.root.do("call m01 file.write " + s.path("left") + " new")
		s.root.do("job watch " + job)
		s.wantFile("left", "new")
	})
}

func TestQueueOfRelatedSchedulesIsOverAfterTenMinutes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		work := s.slowLedger("work", 40*time.Second)
		for i := range 3 {
			const format = "- run: %s\n- {call: file.write, with: {path: %s, content: v%d}}\n"
			list := s.write("list.yaml", fmt.Sprintf(format, work.Line, s.path("shared"), i))
			s.root.do(fmt.Sprintf("schedule set s%d m01 --every 1m --spread 0s --steps %s", i, list))
		}
		s.bubble.Settle()
		agent.stop()
		s.bubble.Pass(90 * time.Second)
		s.minion("m01")

		s.bubble.Pass(16 * time.Minute)
		before := len(work.Runs())
		s.bubble.Pass(2 * time.Minute)
		if runs := len(work.Runs()) - before; runs != 6 {
			t.Errorf("three schedules ran %d times in two periods; want 6", runs)
		}
	})
}

func TestNothingWaitsOnAMachineThatWasNeverAway(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		slow, write := s.heldLedger("slow"), "call m01 file.write "+s.path("conf")+" new"
		const format = "- {run: '%s', timeout: 1h}\n- {call: file.write, with: {path: %s, content: v%d}}\n"
		for i, line := range []string{
			"steps --async %s m01", "steps --async --wait-for 1h %s m01", "steps --at +2s %s m01",
			"schedule set often m01 --every 10s --spread 0s --steps %s",
		} {
			s.root.do(fmt.Sprintf(line, s.write("list.yaml", fmt.Sprintf(format, slow.Line, s.path("conf"), i))))
		}
		s.bubble.Pass(11 * time.Second)
		if len(slow.Runs()) != 4 {
			t.Errorf("%d of 4 lists run", len(slow.Runs()))
		}

		for _, line := range []string{write, write + " --wait-for 1h", "steps " + s.writeSlowList("other", 0) + " m01"} {
			s.write("log", "")
			s.root.do(line).within(0).neverTells("it ran", "waits")
		}
		slow.Release()
	})
}

func TestScheduledRunWaitsForAListOnlyAsLongAsItsTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		patch, work := s.writePatchFile("patch"), s.ledger("work")
		job := s.root.do("steps --async " + patch.path + " m01").word()
		const format = "- {run: '%s', timeout: 1m}\n- {always: true, run: '%s', timeout: 1m}\n"
		list := s.write("list.yaml", fmt.Sprintf(format, work.Line, patch.undrain.Line))
		s.root.do("schedule set noon m01 --steps "+list+" --zone UTC --cron", "1 12 * * *")
		s.bubble.Pass(5 * time.Minute)

		patch.patch.Release()
		s.root.do("job watch " + job)
		s.root.sees("schedule show noon", "1 failed")
		work.once(0)
	})
}

func TestWaitingCallsOccupyNoWorker(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		s.minionWith("m01", minion.Config{MaxRunning: 2})
		s.Await(1)
		list := s.writeDrainList("deploy", 30*time.Second, s.ledger("undrain"))
		last := ""
		for range 4 {
			last = s.root.do("steps --async " + list.path + " m01").word()
		}
		s.root.do("run m01 --shell --", s.ledger("look").Line).within(0)

		// The wait for a worker has a limit too, and takes nothing off the timeout.
		slow := s.slowLedger("slow", 15*time.Second)
		s.root.do("run m01 --async --shell --", slow.Line)
		s.root.try("run m01 --timeout 5s --shell --", slow.Line).exits(3).tells("not started", "a free worker")
		s.root.do("run m01 --timeout 20s --shell --", slow.Line)
		s.root.do("job watch " + last)
	})
}

func TestWaitForALockTakesNothingOffTheTimeouts(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(0)
		agent := s.minion("m01")
		s.Await(1)
		holder, work := s.slowLedger("holder", 17*time.Second), s.slowLedger("work", 12*time.Second)
		holder.Lock = "thing"
		work.Lock = "thing"
		s.root.do("run m01 --async --shell --", holder.Line)
		s.root.do("run m01 --timeout 20s --shell --", work.Line)

		s.root.do("run m01 --async --shell --", holder.Line)
		list := s.write("list.yaml", fmt.Sprintf("- {run: '%s', timeout: 20s}\n- run: %[1]s\n", work.Line))
		job := s.root.do("steps --async --timeout 30s " + list + " m01").word()
		s.bubble.Pass(28 * time.Second)
		agent.stop() // The next process has to know of the wait.
		s.minion("m01")
		s.root.do("job watch " + job)
	})
}
