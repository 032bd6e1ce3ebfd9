//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/inbox"
	rt "dominion/internal/trust/roster/rostertest"
)

// The events of a notice, a request and a schedule stay open, and no alert is sent twice. A release looks for refused
// orders and overdue certificates too rarely for a test.
func TestFleetUpgradeKeepsOpenProblems(t *testing.T) {
	storedCase{name: "problems", since: "0.5.0", fill: fillOpenProblems, check: checkOpenProblems}.run(t)
}

// idleHook is not executable, which raises a notice.
const idleHook = storedRoot + "/top/hooks/event/idle"

func fillOpenProblems(f *storedFleet) {
	web := f.serveWeb(nil)
	rights := f.write("policy.yaml", "- {operators: '*', methods: '*,overlord.schedules', targets: '*'}")
	f.startTop("policy: " + rights + "\n")
	f.root.do("hook add slack --stored " + web.URL)
	f.startAgent(f.site, "m01", "--config", f.write("m01.yaml", "inventory: off\n"))
	alice, bob := f.loginPerson("alice"), f.loginPerson("bob")
	f.publish(rt.First(f.pin, `{operators: bob, methods: '*,agent.adopt', targets: '*'},
		{operators: alice, methods: '*', targets: '*', approvals: 1, approvers: ops}`))
	f.await(1)
	bob.do("roster adopt *")

	script := fmt.Sprintf("test -e %s/mended || { echo failed >>%s; exit 1; }", f.dir, f.ledger("failures").path)
	bob.do("schedule set check m01 --every 10s --shell --", script)
	noError(f.t, os.MkdirAll(filepath.Dir(idleHook), 0o700))
	noError(f.t, os.WriteFile(idleHook, []byte("#!/bin/sh\n"), 0o600))
	f.remember("request", alice.do("run m01 --async -- true").awaitRequest())
	f.awaitAlerts(web, "warning", f.listProblems()...)
}

func checkOpenProblems(f *storedFleet) {
	web, failures := f.serveWeb(nil), f.ledger("failures")
	alice, bob := f.user("alice"), f.user("bob")
	before := len(failures.lines())
	f.upgradeTop()
	f.startAgent(f.site, "m01", "--config", "m01.yaml")
	f.until("the schedule fails again", func() bool { return len(failures.lines()) > before })
	later := alice.start("run", "m01", "--", "false").awaitRequest()
	f.awaitAlerts(web, "warning", "overlord: request-"+later) // Alerts come in order, so a wrong one would be there.
	f.wantAlerts(web, "warning", 0)
	f.wantAlerts(web, "ok", 0)

	noError(f.t, os.Remove(idleHook))
	bob.do("reject --reason no " + f.recall("request"))
	f.write("mended", "")
	f.awaitAlerts(web, "ok", f.listProblems()...)
	bob.do("reject --reason no " + later)
	f.awaitAlerts(web, "ok", "overlord: request-"+later)
	f.wantAlerts(web, "warning", 0)
	f.wantAlerts(web, "ok", 1)
}

func (f *storedFleet) listProblems() []string {
	return []string{"overlord: overlord-hooks", "overlord: request-" + f.recall("request"), "m01: schedule-check"}
}

func (f *storedFleet) awaitAlerts(web *inbox.Web, level string, subjects ...string) {
	f.t.Helper()
	for _, subject := range subjects {
		f.until("the alert "+level+": "+subject, func() bool { return web.Has(level + ": " + subject) })
	}
	f.awaitNoAlertWaits()
}

// wantAlerts counts the alerts of a level for each of the release's problems.
func (f *storedFleet) wantAlerts(web *inbox.Web, level string, times int) {
	f.t.Helper()
	posts := fmt.Sprint(web.Posts())
	for _, subject := range f.listProblems() {
		if n := strings.Count(posts, level+": "+subject); n != times {
			f.t.Errorf("%s: %s came %d times; want %d:\n%s", level, subject, n, times, posts)
		}
	}
}

// Incidents that a release has opened at a pager are resolved under their keys, also if the hook now merges them.
func TestFleetUpgradeKeepsIncidents(t *testing.T) {
	storedCase{name: "incidents", since: "0.3.0", fill: fillIncidents, check: checkIncidents}.run(t)
}

var pagedMachines = []string{"m1", "m2", "m3"}

func fillIncidents(f *storedFleet) {
	web := f.serveWeb(nil)
	f.startTop("presence: {after: 3s}\n")
	f.root.do("hook add alertmanager --stored " + web.URL)
	f.loseMachines(pagedMachines...)
	for _, name := range pagedMachines {
		f.remember(name, f.awaitIncident(web, name, false))
	}
	f.awaitNoAlertWaits()
}

func checkIncidents(f *storedFleet) {
	web := f.serveWeb(nil)
	f.upgradeTop()
	f.root.do("hook set alertmanager --merge-offline 1")
	for _, name := range pagedMachines {
		if key := f.findIncident(web, name, true); key != "" {
			f.t.Errorf("the incident %s is resolved while its machine is offline", key)
		}
		f.startAgent(f.site, name)
		if got, want := f.awaitIncident(web, name, true), f.recall(name); got != want {
			f.t.Errorf("the incident of %s is resolved as %s; the release has opened %s", name, got, want)
		}
	}
}

func (f *storedFleet) awaitIncident(web *inbox.Web, machine string, isResolved bool) (key string) {
	f.t.Helper()
	f.until(fmt.Sprintf("the incident of %s arrives (resolved: %t)", machine, isResolved), func() bool {
		key = f.findIncident(web, machine, isResolved)
		return key != ""
	})
	return key
}

// findIncident returns the labels by which Alertmanager knows a machine's incident, or "" if no such alert has arrived.
func (f *storedFleet) findIncident(web *inbox.Web, machine string, isResolved bool) string {
	for _, post := range web.Posts() {
		var alerts []struct {
			Labels map[string]string
			EndsAt time.Time
		}
		noError(f.t, json.Unmarshal([]byte(post.Body), &alerts))
		for _, a := range alerts {
			hasEnded := !a.EndsAt.IsZero() && a.EndsAt.Before(time.Now().Add(f.clockOffset))
			if a.Labels["alertname"] == "away" && a.Labels["instance"] == machine && hasEnded == isResolved {
				return fmt.Sprint(a.Labels)
			}
		}
	}
	return ""
}
