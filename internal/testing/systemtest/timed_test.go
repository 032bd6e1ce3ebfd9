//go:build system

package systemtest_test

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// Timed orders outlive restarts, run once and not early, and need no overlord.
func TestFleetTimedOrders(t *testing.T) {
	t.Parallel()
	c := clock.New(t, 1)
	s := newSite(t, program.Clock(t), c.Env(), "TZ=UTC")
	s.up("--autosign", "m*")
	m01, low, bob := s.minion("m01"), s.sub(s, "low"), s.login("bob")
	low1 := low.minion("low-1")
	low.await(1)
	s.await(2)
	s.root.do("map build")
	runs, never := s.ledger("runs"), s.ledger("never")
	order := func(by *user, target string, l *ledger) string {
		job := by.do("run --delegate "+target+" --at +2h --shell --", l.command(0)).tells("starts at", " UTC").word()
		m01.awaitSaid(job)
		return job
	}
	job, cancelled, missed := order(s.root, "m01,low-1", runs), order(s.root, "m01,low-1", never), order(s.root, "m01", never)
	order(bob, "m01", never)
	low1.awaitSaid(job, cancelled)
	s.root.do("job list --open").prints("waits until")
	s.root.do("job cancel " + cancelled).prints("2 skipped")
	s.root.do("operator remove bob")
	s.root.run("run", "m01", "--at", "+7d", "--", "true").exits(2).tells("6 days")

	m01.kill()
	s.await(1)
	if night.On() { // the job closes before the machine is back
		s.root.do("job cancel " + missed).tells("will still start it")
	} else {
		s.root.do("job cancel --no-wait " + missed)
	}
	s.minion("m01")
	s.root.sees("job results -o json "+missed, `"status": "skipped"`)
	s.overlord.kill()
	low.overlord.kill()
	if lines := runs.lines(); len(lines) > 0 {
		t.Fatalf("it ran early: %q", lines)
	}
	c.Pass(2 * time.Hour)
	s.until("both have run it", func() bool { return len(runs.lines()) == 2 })
	s.up()
	low.up()
	s.root.do("job watch " + job).prints("low-1,m01 (2)")
	runs.once(2)
	never.once(0)
	if left, _ := filepath.Glob(filepath.Join(s.dir, "m01", "timed", "*")); len(left) > 0 {
		t.Errorf("files are left: %q", left)
	}
	s.root.ends(3, "audit verify --fleet")
}

func TestFleetTimedOrdersAreHeld(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.do("map build")
	s.root.do("job cancel " + s.root.do("run --delegate m*,low-1 --at +4m -- true").word()).prints("3 skipped")
	s.root.do("job cancel " + s.root.do("run m01 --batch 1 --at +4m -- true").tells("holds the order for m01").word()).prints("1 skipped")
	for _, how := range []string{"--delegate m*,low-1", "m* --batch 1"} {
		s.root.do("run "+how+" --at +3s --async=false --shell --", fmt.Sprintf("test $(date +%%s) -ge %d", time.Now().Unix()+3))
	}
}

func TestFleetLateResultsAndStatuses(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low := s.sub(s, "low")
	lines := []*cable{newCable(t, s.address), newCable(t, low.address)}
	s.agent("m01", "--overlord", lines[0].Addr().String())
	low.agent("low-1", "--overlord", lines[1].Addr().String())
	low.await(1)
	s.await(2)
	s.root.do("map build")
	const both = "run --delegate m01,low-1 --async --shell "
	stubborn := s.root.do(both+"--timeout 12s --", `trap "" TERM; echo start; sleep 100`).word()
	l := s.ledger("cancelled")
	job := s.root.do(both+"--", l.held()).word()
	s.until("both run", func() bool { return len(l.lines()) == 2 })
	s.root.do("job cancel "+job).prints("2 failed", "0 skipped")
	<-s.root.start("job", "watch", stubborn).done
	// On a slow machine the output comes late.
	s.root.sees("job results "+stubborn, "failed: time-out").prints("start")

	l = s.ledger("late")
	job = s.root.do(both+"--timeout 12s --", l.held()).word()
	s.until("both run", func() bool { return len(l.lines()) == 2 })
	for _, line := range lines {
		line.pulled.Store(true)
	}
	l.release()
	s.root.run("job", "watch", job).exits(3).tells("2 of 2 machines unreachable")
	low.overlord.kill() // its machine tells in a new session, and m01 in the old one
	low.launch()
	low.answers()
	for _, line := range lines {
		line.pulled.Store(false)
	}
	s.root.sees("job results "+job, "low-1,m01 (2): done").exits(3).prints("late")
	s.root.run("job", "results", job, "-o", "jsonl").prints(`"late":{"machine":"m01","status":"answered"`)
	s.root.do("job list").prints("0 answered, 2 unreachable, 2 late")
	s.root.do("job rerun " + job + " -- true").tells("nothing to rerun")
	s.root.do("audit list --machine m01").prints("results.late")
	s.root.ends(3, "audit verify --fleet")
}

// The overlord's limit ends before that of a machine that begins late, so the overlord withdraws the call.
func TestFleetLateStartEndsAsTimeout(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low, slow := s.sub(s, "low"), s.sub(s, "slow")
	held := []*daemon{s.minion("m01"), low.minion("low-1"), slow.overlord}
	slow.minion("slow-1")
	held = append(held, s.minion("m02"))
	low.await(1)
	slow.await(1)
	s.await(4)
	s.root.do("map build")
	const order = "run --delegate m*,low-1,slow-1 "
	s.root.do(order + "-- true")
	for _, d := range held {
		d.signal(syscall.SIGSTOP)
	}
	job := s.root.do(order+"--async --timeout 12s --shell --", "echo start; sleep 100").word()
	list := s.root.do("steps --delegate --async --timeout 12s", s.write("steps.yaml", "- run: sleep 100"), "m01,low-1").word()
	time.Sleep(4 * time.Second)
	for _, d := range held {
		d.signal(syscall.SIGCONT)
	}
	<-s.root.start("job", "watch", job).done
	s.root.sees("job results "+job, "(4): failed: time-out").prints("not done within 12s", "start").lacks("operator")
	s.root.sees("job results "+list, "(2): failed: time-out").prints("in step 1: not done within 12s").lacks("operator")
	s.root.ends(3, "audit verify --fleet")
}
