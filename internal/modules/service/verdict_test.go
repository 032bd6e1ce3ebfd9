package service

import (
	"strings"
	"testing"
)

var (
	stopped    = snapshot{active: "inactive"}
	crashed    = snapshot{active: "failed", result: "exit-code", exitStatus: 1}
	skipped    = snapshot{active: "inactive", isSkipped: true}
	starting   = snapshot{active: "activating", hasJob: true, invocation: "1"}
	firstRun   = snapshot{active: "active", invocation: "1", mainPID: 10, processes: []uint32{10}}
	secondRun  = snapshot{active: "active", invocation: "2", mainPID: 20, processes: []uint32{20}}
	abandoned  = snapshot{active: "inactive", mainPID: 10, processes: []uint32{10}}
	endedTask  = snapshot{active: "inactive", isTask: true, isOneshot: true}
	firstNginx = snapshot{active: "active", invocation: "1", instance: instance{workers: []string{"11"}}}
)

func TestVerdictAcceptsOnlyAGoalThatHolds(t *testing.T) {
	timedOut := snapshot{active: "failed", result: "timeout"}
	interrupted := snapshot{active: "failed", result: "signal"}
	withChild := snapshot{active: "inactive", processes: []uint32{11}}
	twoDaemons := snapshot{active: "active", invocation: "2", processes: []uint32{10, 20}}
	badReload := snapshot{active: "active", invocation: "1", reloadResult: "exit-code"}
	newNginx := snapshot{active: "active", invocation: "1", instance: instance{workers: []string{"11", "12"}}}
	deadScript := snapshot{active: "active", deadScript: "/etc/init.d/x"}
	queued := snapshot{active: "active", invocation: "1", hasJob: true}

	const named, other = true, false
	for _, test := range []struct {
		name              string
		goal              goal
		isNamed           bool
		before, done, now snapshot
		want              string
	}{
		{"clean stop", down, named, firstRun, stopped, stopped, ""},
		{"stop leaves a child", down, named, firstRun, withChild, withChild, ""},
		{"stop leaves the daemon", down, named, firstRun, abandoned, abandoned, "main process 10 is still running"},
		{"stop kills", down, named, firstRun, timedOut, timedOut, "its stop failed with timeout"},
		{"stop of an earlier failure", down, other, crashed, crashed, crashed, ""},
		{"stop interrupts a start", down, named, starting, interrupted, interrupted, ""},
		{"stop kills a start", down, named, starting, timedOut, timedOut, "its stop failed with timeout"},
		{"stop of a mount fails", down, named, firstRun, stopped, snapshot{active: "failed"}, "its stop failed"},
		{"stop is undone", down, named, firstRun, stopped, secondRun, "started again"},
		{"stop is unfinished", down, other, firstRun, queued, queued, "it is still active"},
		{"start", up, named, stopped, firstRun, firstRun, ""},
		{"start crashes", up, named, stopped, firstRun, crashed, "it failed with exit-code 1"},
		{"start exits", up, named, stopped, firstRun, stopped, "did not keep running"},
		{"start loops", up, named, stopped, firstRun, secondRun, "did not keep running"},
		{"start is unfinished", up, other, stopped, queued, queued, "has not finished"},
		{"start of a task", up, named, endedTask, endedTask, endedTask, ""},
		{"start is skipped", up, named, stopped, skipped, skipped, "a condition"},
		{"start of a dead script", up, named, stopped, deadScript, deadScript, "/etc/init.d/x status"},
		{"requirement is skipped", up, other, stopped, skipped, skipped, ""},
		{"requirement exits", up, other, stopped, firstRun, snapshot{active: "inactive", invocation: "1"}, ""},
		{"requirement never starts", up, other, stopped, stopped, stopped, "did not start"},
		{"requirement crashes", up, other, stopped, firstRun, crashed, "exit-code"},
		{"wanted unit crashes", tried, other, stopped, firstRun, crashed, ""},
		{"restart", restarted, named, firstRun, secondRun, secondRun, ""},
		{"restart leaves the daemon", restarted, named, firstRun, twoDaemons, twoDaemons, "former main process 10"},
		{"restart loses a part", restarted, other, firstRun, skipped, skipped, "a condition"},
		{"reload", reloaded, named, firstRun, firstRun, firstRun, ""},
		{"reload fails", reloaded, other, firstRun, badReload, badReload, "its reload failed with exit-code"},
		{"reload restarts", reloaded, named, firstRun, secondRun, secondRun, "did not keep running"},
		{"reload ends a task", reloaded, named, firstRun, firstRun, endedTask, "did not keep running"},
		{"nginx reloads", reloaded, named, firstNginx, firstNginx, newNginx, ""},
		{"nginx keeps its workers", reloaded, named, firstNginx, firstNginx, firstNginx, "no new worker"},
	} {
		c := course{goal: test.goal, isNamed: test.isNamed, before: test.before, done: test.done, now: test.now}
		if got := c.findFault(); !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: findFault() = %q; want %q", test.name, got, test.want)
		}
	}
}

func TestActionIsSkippedOnlyIfItsGoalHolds(t *testing.T) {
	for name, test := range map[string]struct {
		course course
		want   bool
	}{
		"stop of a stopped unit":      {course{goal: down, before: stopped}, false},
		"stop of a failed unit":       {course{goal: down, before: crashed}, false},
		"stop of an abandoned daemon": {course{goal: down, before: abandoned}, true},
		"stop of a queued start":      {course{goal: down, before: snapshot{active: "inactive", hasJob: true}}, true},
		"start of a running unit":     {course{goal: up, isNamed: true, before: firstRun}, false},
		"start of a starting unit":    {course{goal: up, isNamed: true, before: starting}, true},
		"start of a task":             {course{goal: up, isNamed: true, before: endedTask}, true},
		"a required task":             {course{goal: up, before: endedTask}, false},
		"a stopped part":              {course{goal: up, before: stopped}, true},
		"a skipped part":              {course{goal: up, before: skipped}, false},
		"a wanted task":               {course{goal: tried, before: endedTask}, false},
		"a wanted daemon":             {course{goal: tried, before: crashed}, true},
		"restart":                     {course{goal: restarted, before: firstRun}, true},
	} {
		if got := test.course.needsAction(); got != test.want {
			t.Errorf("%s: needsAction() = %t; want %t", name, got, test.want)
		}
	}
}

func TestVerdictWaitsOnlyForTheActionsOwnWork(t *testing.T) {
	loading := firstNginx
	loading.instance.isLoading = true
	for name, test := range map[string]struct {
		course course
		want   bool
	}{
		"a part that stops":       {course{goal: down, before: firstRun, now: snapshot{active: "deactivating"}}, true},
		"a timer's next run":      {course{goal: down, before: secondRun, now: starting}, false},
		"a part that starts":      {course{goal: up, before: stopped, now: starting}, true},
		"a wanted unit":           {course{goal: tried, before: stopped, now: starting}, false},
		"nginx that loads":        {course{goal: reloaded, before: firstNginx, now: loading}, true},
		"nginx that has given up": {course{goal: reloaded, before: firstNginx, now: firstNginx}, false},
	} {
		if got := test.course.isPending(); got != test.want {
			t.Errorf("%s: isPending() = %t; want %t", name, got, test.want)
		}
	}
}
