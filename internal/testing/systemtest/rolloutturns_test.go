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
	time.Sleep(33 * time.Second) // Released overlords give up after 30 s.
	if n := len(l.lines()); n != 1 {
		t.Errorf("%d machines work at once; want 1", n)
	}

	first.signal(syscall.SIGCONT)
	l.release()
	s.root.do("job watch " + job)
	l.once(2)
}
