package service

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/sys/process"
)

// This file has the checks of daemons whose state systemd does not know.

// confirmInitScript asks an init script for its status, if systemd takes it for active without watching a process.
func (u *unit) confirmInitScript(ctx context.Context, w *watch) error {
	if !u.isInitScript() || u.text("SubState") != "exited" {
		return nil
	}
	script := u.text("SourcePath")
	text, _ := os.ReadFile(script) // A script that cannot be read proves nothing.
	hasStatus := strings.Contains(string(text), "status)") || strings.Contains(string(text), "status|")
	if !hasStatus { // Such a script prints its usage, and fails.
		return nil
	}

	// These statuses are those of the Linux Standard Base.
	const deadWithPIDFile, deadWithLockFile, notRunning = 1, 2, 3
	ask := process.Tool(nil, script, "status")
	ask.Env = append(ask.Env, "SYSTEMCTL_SKIP_REDIRECT=1") // Otherwise the usual scripts only ask systemd.
	_, err := process.System.Output(ctx, ask)
	switch status, _ := process.Status(err); status {
	case deadWithPIDFile, deadWithLockFile:
		return call.Errorf(call.Failed, "%s %s: it is active, but '%s status' reports that its daemon is dead; "+
			"find the cause, and call service.restart; %s", w.action.verb, u.name, script, settleHint)
	case notRunning: // A script that only sets something up may always say so.
		w.warn("'" + script + " status' reports that the service is not running")
	}
	return nil
}

// listWorkers returns the workers of nginx, which replaces them when it has accepted a reload. Its reload succeeds
// before that, even if the configuration cannot be applied. Other daemons have no such workers.
func (u *unit) listWorkers(ctx context.Context) []string {
	p, _ := u.service(ctx) // Without the main process there are no workers.
	pid := get[uint32](p, "MainPID")
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if string(name) != "nginx\n" {
		return nil
	}

	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid))
	return strings.Fields(string(children))
}

// warnOfOldWorkers only warns, because a large configuration may still be loading.
func (u *unit) warnOfOldWorkers(ctx context.Context, w *watch, before []string) {
	if w.action.method != reload.method || len(before) == 0 {
		return
	}

	isNew := func(worker string) bool { return !slices.Contains(before, worker) }
	if !slices.ContainsFunc(u.listWorkers(ctx), isNew) {
		w.warn("nginx has started no new worker, so it still uses its old configuration; see its error log")
	}
}
