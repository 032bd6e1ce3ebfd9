//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetRolloutsTakeTurns(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	log := s.write("log", "")
	startRollout := func(name string, work *ledger) string {
		const format = "- run: echo drain-%[1]s >> %[2]s\n- run: '%[3]s'\n" +
			"- {always: true, run: echo undrain-%[1]s >> %[2]s}\n"
		file := s.write(name+".yaml", fmt.Sprintf(format, name, log, work.held()))
		return s.root.do("steps --batch 1 --async " + file + " m01,m02").word()
	}
	slow, quick := s.ledger("slow"), s.ledger("quick")
	quick.release()

	first := startRollout("a", slow)
	s.until("the first rollout works", func() bool { return len(slow.lines()) == 1 })
	second := startRollout("b", quick)
	s.until("the second rollout waits or works", func() bool {
		return len(quick.lines()) > 0 || strings.Contains(s.root.do("job show "+second).word(), "waits for job "+first)
	})
	slow.release()
	s.root.do("job watch " + first)
	s.root.do("job watch " + second)

	const want = "drain-a undrain-a drain-b undrain-b drain-a undrain-a drain-b undrain-b"
	if got := strings.Join(strings.Fields(string(readFile(t, log))), " "); got != want {
		t.Errorf("the machines did %q; want %q", got, want)
	}
}

func TestFleetOverlordBlamesNoMachineForItsOwnStall(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 3)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.do("map build")

	const timeout = 12 * time.Second
	l := s.ledger("work")
	const line = "run low-1,m* --delegate --batch 3 --async --shell --timeout"
	job := s.root.do(line, timeout.String(), "--", l.held()).word()
	s.until("the first stage runs", func() bool { return len(l.lines()) == 3 })
	s.overlord.signal(syscall.SIGSTOP)
	l.release()
	time.Sleep(timeout) // The stall itself is the subject.
	s.overlord.signal(syscall.SIGCONT)

	s.root.do("job watch " + job)
	l.once(4)
}

func TestFleetStageAwaitsAMachineThatIsOfflineForLong(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	line := fleettest.NewProxy(t, s.address, 1)
	first := s.agent("m01", "--overlord", line.Address())
	s.minion("m02")
	s.await(2)

	l := s.ledger("work")
	job := s.root.do("run m01,m02 --batch 1 --ignore-unreachable --timeout 1h --async --shell --", l.held()).word()
	s.until("the first stage runs", func() bool { return len(l.lines()) == 1 })
	first.signal(syscall.SIGSTOP)
	line.CutAll()
	time.Sleep(33 * time.Second) // That is longer than the 30 s for which a job awaits a lost machine.
	if n := len(l.lines()); n != 1 {
		t.Errorf("%d machines work at once; want 1", n)
	}

	first.signal(syscall.SIGCONT)
	l.release()
	s.root.do("job watch " + job)
	l.once(2)
}

func TestFleetJobNamesItsOfflineMachines(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	low := s.sub(s, "low")
	direct, below := s.minion("m01"), low.minion("low-1")
	low.minion("low-2")
	s.await(2)
	low.await(2)
	s.root.do("map build")

	work := s.ledger("work")
	defer work.release()
	terminal := s.root.onTerminal("run", "m01,low-*", "--delegate", "--timeout", "1h", "--shell", "--", work.held())
	s.until("all machines work", func() bool { return len(work.lines()) == 3 })
	job := s.newest()
	s.root.do("job show " + job).lacks("offline")

	for i, dying := range []*daemon{direct, below, low.overlord} {
		dying.kill()
		terminal.shows([]string{"m01", "low-1,m01", "low-[1,2],m01"}[i] + " offline, pending until ")
		s.root.do("job show "+job).prints("offline", ": awaited until 2")
	}
	s.root.do("job show -o jsonl "+job).prints(`"offline":[{"machines":"`, `"awaited_until":"2`)

	get, stop := s.root.openConsole(t)
	defer stop()
	if page := get("/jobs/" + job); !strings.Contains(page, "offline, pending until <time") {
		t.Errorf("the console names no offline machine: %s", page)
	}
}

func TestFleetMissingCleanupStopsTheWaitingRollout(t *testing.T) {
	t.Parallel()
	for way, prefix := range map[string]string{"direct": "m0", "below a sub-overlord": "low-"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, program.Today(t), 0)
			home := s
			if way != "direct" {
				home = s.sub(s, "low")
			}
			drained := home.minion(prefix + "1")
			home.minion(prefix + "2")
			home.await(2)
			s.root.do("map build")

			const format = "- {run: '%s', timeout: 1h}\n- {always: true, run: '%s', timeout: 5s}\n"
			next := s.ledger("next")
			nextFile := s.write("next.yaml", fmt.Sprintf(format, next.command(0), "true"))
			stopNext := func(name string, fail func(job string, work *ledger)) (stopped string) {
				work := s.ledger(name)
				defer work.release()
				file := s.write(name+".yaml", fmt.Sprintf(format, work.held(), "false"))
				first := s.root.do("steps --batch 1 --delegate --async " + file + " " + prefix + "*").word()
				s.until("the first rollout works", func() bool { return len(work.lines()) == 1 })
				second := s.root.start("steps", "--batch", "1", "--delegate", nextFile, prefix+"2")
				second.awaitTells("waits for job " + first)
				fail(first, work)
				second.exits(3).tells("the cleanup of job " + first + " of root is missing on " + prefix + "1")
				s.root.run("job", "watch", first)
				return s.newest()
			}

			stopNext("fails", func(_ string, work *ledger) { work.release() })
			stopped := stopNext("dies", func(job string, _ *ledger) {
				drained.kill()
				s.root.run("job", "cancel", job)
			})

			s.overlord.kill()
			s.up()
			s.root.run("job", "watch", stopped).exits(3).tells("is missing on " + prefix + "1")
			next.once(0)
			s.root.do("job rerun " + stopped + " --steps " + nextFile)
			next.once(1)
		})
	}
}
