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
// of after half a minute, beside one that goes on.
func TestFleetMachineKilledInTheMiddle(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	m02 := s.minion("m02")
	s.await(2)
	l := s.ledger("runs")
	alone := s.root.start("run", "m02", "--timeout", "10m", "--shell", "--", l.held())
	both := s.root.start("call", "m01,m02", "command.shell", "script="+l.held(), "-o", "jsonl")
	wait.Until(t, "both jobs run on their machines", func() bool { return len(l.lines()) == 3 })
	killed := time.Now()
	m02.kill()
	l.release()

	alone.exits(3).tells("1 of 1 machine unreachable: m02: session lost: the connection ended before the answer")
	if d := time.Since(killed); d < 28*time.Second {
		t.Errorf("the command ended %s after the machine; want it to wait 30 s for its return", d)
	}
	wait.Promise(t, "a dead machine is given up", time.Since(killed), 33*time.Second)
	rows := both.exits(3).lines("m01", "m02")
	if rows["m01"].Status != "answered" || rows["m02"].Status != "unreachable" || !strings.Contains(rows["m02"].Reason, "session lost") {
		t.Errorf("%+v; want m01 answered and m02 lost", rows)
	}
}
