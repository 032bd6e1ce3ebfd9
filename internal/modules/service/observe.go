package service

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/godbus/dbus/v5"

	"dominion/internal/sys/process"
)

// observe takes a snapshot of the unit.
func (u *unit) observe(ctx context.Context) (snapshot, error) {
	if err := u.refresh(ctx); err != nil {
		return snapshot{}, err
	}
	s := snapshot{
		active:     u.text("ActiveState"),
		hasJob:     u.hasJob(),
		invocation: string(get[[]byte](u.props, "InvocationID")),
		isSkipped:  get[uint64](u.props, "ConditionTimestamp") != 0 && !get[bool](u.props, "ConditionResult"),
	}
	p, err := u.service(ctx)
	if p == nil {
		return s, err
	}

	s.result = getFailure(p, "Result")
	s.reloadResult = getFailure(p, "ReloadResult")
	s.exitStatus = get[int32](p, "ExecMainStatus")
	s.isSkipped = s.isSkipped || s.result == "exec-condition"
	s.hasProcess = u.text("SubState") == "running"
	s.isOneshot = get[string](p, "Type") == "oneshot" && !get[bool](p, "RemainAfterExit")
	isTriggered := len(get[[]string](u.props, "TriggeredBy")) > 0
	isOnDemand := u.text("UnitFileState") == "static" && get[string](p, "Restart") == "no"
	s.isTask = s.isOneshot || isTriggered || isOnDemand

	if s.processes, err = u.listProcesses(ctx); err != nil {
		return s, err
	}
	main := get[uint32](p, "MainPID")
	if main == 0 && len(s.processes) > 0 { // Debian's unit for Postfix names none.
		main = s.processes[0]
	}
	s.instance = readInstance(main)
	if pid := get[uint32](p, "ExecMainPID"); slices.Contains(s.processes, pid) {
		s.mainPID = pid
	}
	return s, nil
}

func (u *unit) listProcesses(ctx context.Context) (pids []uint32, _ error) {
	var processes []struct {
		Cgroup  string
		PID     uint32
		Command string
	}
	if err := u.ask(ctx, u.object, dest+".Service.GetProcesses", []any{&processes}); err != nil {
		return nil, fmt.Errorf("list the processes of %s: %w", u.name, err)
	}
	for _, each := range processes {
		pids = append(pids, each.PID)
	}
	return pids, nil
}

// getFailure returns a service's result, or "" for a success.
func getFailure(p map[string]dbus.Variant, name string) string {
	if result := get[string](p, name); result != "success" {
		return result
	}
	return ""
}

func (u *unit) hasJob() bool {
	job := get[[]any](u.props, "Job") // id and path; the id is 0 if there is no job
	return len(job) == 2 && job[0] != uint32(0)
}

// findDeadScript returns snapshot.deadScript. systemd takes an init script for active without watching a process.
func (u *unit) findDeadScript(ctx context.Context) string {
	if !u.isInitScript() || u.text("SubState") != "exited" {
		return ""
	}
	script := u.text("SourcePath")
	text, _ := os.ReadFile(script) // A script that cannot be read proves nothing.
	hasStatus := strings.Contains(string(text), "status)") || strings.Contains(string(text), "status|")
	if !hasStatus { // Such a script prints its usage, and fails.
		return ""
	}

	// These statuses are those of the Linux Standard Base.
	const deadWithPIDFile, deadWithLockFile, notRunning = 1, 2, 3
	ask := process.Tool(nil, script, "status")
	ask.Env = append(ask.Env, "SYSTEMCTL_SKIP_REDIRECT=1") // Otherwise the usual scripts only ask systemd.
	_, err := process.System.Output(ctx, ask)
	switch status, _ := process.Status(err); status {
	case deadWithPIDFile, deadWithLockFile, notRunning:
		return script
	}
	return ""
}
