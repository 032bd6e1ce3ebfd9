package upgrade

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyStreamsAreEndedAndOnlyAfterTheWait(t *testing.T) {
	jobs := []OtherJob{{Method: "terminal.open"}, {Method: "tunnel.connect"}, {Method: "command.run", Operator: "bob"}}
	ending := Patience{EndStreams: true}
	if early := ending.Blocking(slices.Clone(jobs), false); len(early) != len(jobs) {
		t.Errorf("during the wait only %v block the upgrade", early)
	}
	late := ending.StillBusy(ending.Blocking(slices.Clone(jobs), true)).Error()
	if !strings.Contains(late, "0s: command.run of operator/bob (job") || strings.Contains(late, "terminal") {
		t.Errorf("after the wait the error is %q; want it to name only the command", late)
	}
	if list := listJobs(slices.Repeat(jobs, 10)); !strings.HasSuffix(list, "and 25 more") {
		t.Errorf("listJobs = %q; want five jobs and a number", list)
	}
}

func TestAdviceFitsTheJobsThatStillRun(t *testing.T) {
	terminal, tunnel := OtherJob{Method: "terminal.open"}, OtherJob{Method: "tunnel.connect"}
	for _, tt := range []struct {
		job          OtherJob
		kind, advice string
	}{
		{terminal, "a terminal (job", "--end-streams ends terminals and tunnels"},
		{tunnel, "a tunnel (job", "--end-streams ends terminals and tunnels"},
		{OtherJob{Method: "command.run"}, "command.run (job", "see dominion job list, or raise --wait-idle"},
	} {
		got := Patience{}.StillBusy([]OtherJob{tt.job}).Error()
		if !strings.Contains(got, tt.kind) || !strings.HasSuffix(got, "); "+tt.advice) {
			t.Errorf("StillBusy(%s) = %q; want %q and only %q", tt.job.Method, got, tt.kind, tt.advice)
		}
	}
}

func TestListedWorkLeavesOutTerminalsAndTunnels(t *testing.T) {
	state := t.TempDir()
	job := startJobs(t, state, "package.install", "terminal.open", "tunnel.connect")
	if got, err := ListWork(state); err != nil || got != "package.install (job "+job.String()+")" {
		t.Errorf("ListWork = %q, %v; want only the installation", got, err)
	}
}
