//go:build system || bench

package fleettest_test

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// startTreeWithGap starts three sub-overlords with simulated machines, builds the map, and stops the second.
func startTreeWithGap(t *testing.T, each int) *fleettest.Tree {
	t.Helper()
	tr := fleettest.NewTree(t, fleettest.TreeConfig{Binary: program.Today(t), Levels: []int{3}})
	tr.Crowd(each)
	runAtTop(t, tr, 0, "map build")
	tr.Node("dc2").Stop()
	wait.Until(t, "the top has lost dc2", func() bool { return len(tr.Top.Connected()) == 2 })
	return tr
}

// runAtTop runs a command as root on the top's host, and returns all that it wrote and the time that it took.
func runAtTop(t *testing.T, tr *fleettest.Tree, status int, words string) (string, time.Duration) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program.Today(t), strings.Fields(words)...)
	var out bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"HOME=" + tr.Dir, "DOMINION_STATE=" + tr.Top.State}, &out, &out
	began := time.Now()
	err := cmd.Run()
	took := time.Since(began)
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited || cmd.ProcessState.ExitCode() != status {
		t.Fatalf("%s: %v; want exit status %d: %.2000s", words, err, status, &out)
	}
	return out.String(), took
}

// checkAllAreCounted checks that the three commands account for each machine of startTreeWithGap.
func checkAllAreCounted(t *testing.T, tr *fleettest.Tree, each int) {
	t.Helper()
	list, _ := runAtTop(t, tr, 0, "minions --delegate m* --fields name,state,via,note -o csv")
	rows := strings.Split(list, "\n")[1:]
	if len(rows) != 3*each+1 {
		t.Fatalf("minions lists %d machines; want %d", len(rows)-1, 3*each)
	}
	for i, row := range rows[:3*each] {
		want := fmt.Sprintf("m%04d,connected,dc%d,", i+1, i/each+1)
		if i/each == 1 {
			want = fmt.Sprintf("m%04d,unreachable,dc2,sub-overlord dc2 does not answer", i+1)
		}
		if !strings.HasPrefix(row, want) {
			t.Fatalf("minions has %q; want %q", row, want)
		}
	}
	names := func(branch int) string { return fmt.Sprintf("m[%04d-%04d]", branch*each+1, (branch+1)*each) }
	ping, _ := runAtTop(t, tr, 3, "ping --delegate *")
	status, _ := runAtTop(t, tr, 0, "status --delegate")
	for _, want := range []string{
		fmt.Sprintf("%s (%d): alive via dc1", names(0), each),
		fmt.Sprintf("%s (%d): alive via dc3", names(2), each),
		fmt.Sprintf("1 offline and %d unreachable of %d machines", each, 3*each+3),
		names(1) + ": no session: sub-overlord dc2 does not answer",
		fmt.Sprintf("%d connected of %d", 2*each+2, 3*each+3),
		fmt.Sprintf("%d machines via dc2: sub-overlord dc2 does not answer", each),
	} {
		if !strings.Contains(ping+status, want) {
			t.Errorf("%q is missing in:\n%s%s", want, ping, status)
		}
	}
	t.Log("\n" + ping + status)
}

func TestFleetCountsBehindStoppedOverlord(t *testing.T) {
	each := night.Or(20, 1000)
	checkAllAreCounted(t, startTreeWithGap(t, each), each)
}
