//go:build system

package systemtest_test

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// A machine that dies while it runs a command, and does not come back, is told
// of at the timeout, beside one that goes on.
func TestFleetMachineKilledInTheMiddle(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	m02 := s.minion("m02")
	s.await(2)
	l := s.ledger("runs")
	const timeout = 15 * time.Second
	began := time.Now()
	alone := s.root.start("run", "m02", "--timeout", timeout.String(), "--shell", "--", l.held())
	both := s.root.start("call", "m01,m02", "command.shell", "script="+l.held(), "-o", "jsonl",
		"--timeout", timeout.String())
	wait.Until(t, "both jobs run on their machines", func() bool { return len(l.lines()) == 3 })
	killed := time.Now()
	m02.kill()
	l.release()

	alone.exits(3).tells("1 of 1 machine unreachable: m02: session lost: the connection closed before the result " +
		"arrived")
	if d := time.Since(began); d < timeout {
		t.Errorf("the command ended %s after its start; want it to await the machine until the timeout", d)
	}
	wait.Promise(t, "a dead machine is given up", time.Since(killed), timeout+3*time.Second)
	rows := both.exits(3).lines("m01", "m02")
	if rows["m01"].Status != "answered" || rows["m02"].Status != "unreachable" || !strings.Contains(rows["m02"].Reason, "session lost") {
		t.Errorf("%+v; want m01 answered and m02 lost", rows)
	}
}
