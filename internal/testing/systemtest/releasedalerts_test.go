//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/program"
	rt "dominion/internal/trust/roster/rostertest"
)

// The release leaves the events of a notice, a request and a schedule open. It looks for refused orders and overdue
// certificates too rarely for a test, and its clock cannot be moved.
func TestFleetUpgradeSendsNoAlertTwice(t *testing.T) {
	t.Parallel()
	for _, commit := range program.ReleasesSince(t, program.Release050) {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			testOpenProblems(t, program.Release(t, commit))
		})
	}
}

func testOpenProblems(t *testing.T, released string) {
	s, web, hooks := newSite(t, released), inbox.NewWeb(t, nil), t.TempDir()
	idleHook := filepath.Join(hooks, "event", "idle") // It is not executable.
	noError(t, os.Mkdir(filepath.Dir(idleHook), 0o700))
	rights := s.write("policy.yaml", "- {operators: '*', methods: '*,overlord.schedules', targets: '*'}")
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+rights+"\nhooks: {dir: "+hooks+"}\n"))
	s.root.do("hook add slack --stored " + web.URL)
	s.startConfigured("m01")
	alice, bob := s.loginPerson("alice"), s.loginPerson("bob")
	s.publish(rt.First(s.pin, `{operators: bob, methods: '*,agent.adopt', targets: '*'},
		{operators: alice, methods: '*', targets: '*', approvals: 1, approvers: ops}`))
	s.await(1)
	bob.do("roster adopt *")

	failures, mended := s.ledger("failures"), filepath.Join(s.dir, "mended")
	script := fmt.Sprintf("test -e %s || { echo failed >>%s; exit 1; }", mended, failures.path)
	bob.do("schedule set check m01 --every 10s --shell --", script)
	noError(t, os.WriteFile(idleHook, []byte("#!/bin/sh\n"), 0o600))
	request := alice.start("run", "m01", "--", "true").awaitRequest()

	problems := []string{"overlord: overlord-hooks", "overlord: request-" + request, "m01: schedule-check"}
	awaitAlerts := func(level string, subjects ...string) {
		t.Helper()
		for _, subject := range subjects {
			s.until("the alert "+level+": "+subject, func() bool { return web.Has(level + ": " + subject) })
		}
		s.until("no alert waits", func() bool {
			return !regexp.MustCompile(`"waiting": ?[1-9]`).MatchString(s.root.do("hook list -o json").out.String())
		})
	}
	wantAlerts := func(level string, times int) {
		t.Helper()
		posts := fmt.Sprint(web.Posts())
		for _, subject := range problems {
			if n := strings.Count(posts, level+": "+subject); n != times {
				t.Errorf("%s: %s came %d times; want %d:\n%s", level, subject, n, times, posts)
			}
		}
	}
	awaitAlerts("warning", problems...)

	s.overlord.stop()
	s.install(program.Today(t))
	s.up()
	before := len(failures.lines())
	s.until("the schedule fails again", func() bool { return len(failures.lines()) > before })
	later := alice.start("run", "m01", "--", "false").awaitRequest()
	awaitAlerts("warning", "overlord: request-"+later) // Alerts come in order, so a wrong one would be there.
	wantAlerts("warning", 1)
	wantAlerts("ok", 0)

	noError(t, os.Remove(idleHook))
	bob.do("reject --reason no " + request)
	s.write("mended", "")
	awaitAlerts("ok", problems...)
	bob.do("reject --reason no " + later)
	awaitAlerts("ok", "overlord: request-"+later)
	wantAlerts("warning", 1)
	wantAlerts("ok", 1)
}
