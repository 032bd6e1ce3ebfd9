package simtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/testing/fleettest/night"
)

// statesOfParts says which states of TestLifeCycle each part of the overlord keeps under a machine's name. Text in
// brackets says why a part has none.
var statesOfParts = map[string]string{
	"access":          "rights",
	"alerts":          "(follows the events)",
	"auditlog":        "(the log outlives a machine on purpose)",
	"backupstatus":    "(no names)",
	"certs":           "listed",
	"cleanups":        "events",
	"confddata":       "(reads the members at each change)",
	"ephemeral":       "listed",
	"eventhooks":      "(follows the events)",
	"eventstore":      "events",
	"files":           "(files belong to jobs)",
	"inventories":     "(deleted and renamed in the transaction of the machine's record)",
	"jobs":            "orders",
	"labels":          "labels",
	"maintenance":     "maintenance",
	"methods":         "(each session offers its own)",
	"overview":        "listed",
	"policyapi":       "groups rights",
	"presence":        "events",
	"previews":        "(no state)",
	"provisioning":    "(a node outlives its machine on purpose)",
	"recovery":        "(only during a hold)",
	"renaming":        "listed",
	"retention":       "(no names)",
	"rosterapprovals": "(each session reports its own)",
	"routes":          "listed",
	"scheduler":       "schedules",
	"sharedrules":     "groups events",
	"signon":          "(no machines)",
	"siterecords":     "labels groups maintenance",
	"standbyhosts":    "(reads the directory at each look)",
	"targets":         "groups",
	"terminals":       "(streams belong to jobs)",
	"uplink":          "listed",
}

func TestEachPartHasItsRowInTheLifeCycle(t *testing.T) {
	files, err := filepath.Glob("../../overlord/*/*/*.go")
	noError(t, err)
	found := make(map[string]bool)
	for _, file := range files {
		source, err := os.ReadFile(file)
		noError(t, err)
		if part := filepath.Base(filepath.Dir(file)); strings.Contains(string(source), " Part() core.Part") {
			found[part] = true
			if statesOfParts[part] == "" {
				t.Errorf("statesOfParts lacks the part %s: what becomes of its state when a machine leaves?", part)
			}
		}
	}

	for part, states := range statesOfParts {
		isUnknown := func(state string) bool { return !slices.Contains(strings.Fields(allStates), state) }
		if !found[part] || states[0] != '(' && slices.ContainsFunc(strings.Fields(states), isUnknown) {
			t.Errorf("the part %s does not exist, or TestLifeCycle does not check one of %q", part, states)
		}
	}
}

const allStates = "listed labels groups rights maintenance schedules orders events"

// life is the machine x1 at one level of a tree, with every kind of state at the top.
type life struct {
	top, at *site
	pool    *pool
	agent   *agent
	job     string
}

func (l *life) retire() {
	l.agent.stop()
	l.pool.awaitRetired("x1")
}

// enrolAnother gives the name to a new permanent machine, by an operator's decision.
func (l *life) enrolAnother() {
	l.at.minionWith("x1", minion.Config{State: l.at.path("another")})
	l.at.root.sees("cert pending", "x1")
	l.at.root.do("cert sign x1 --replace")
	l.at.Until("x1 is connected", func() bool { return l.at.machine("x1").GetConnected() })
}

func (l *life) remove() {
	l.agent.stop()
	l.at.root.try("machines remove x1").exitsAsStop()
}

func (l *life) rename() {
	l.top.root.do("job cancel " + l.job)
	l.top.root.do("machines rename x1 x2")
}

// The table says what the name has at the top afterwards: for an own machine, and for one below sub-overlords. named
// means that the status names it as departed.
func TestLifeCycle(t *testing.T) {
	const kept = "labels groups rights maintenance"
	const working = "listed " + kept + " schedules events"
	ways := []struct {
		way, name   string
		isEphemeral bool
		act         func(*life)
		own, below  string
	}{
		{"offline", "x1", false, func(l *life) { l.agent.stop() }, allStates, allStates},
		{"revoked", "x1", false, func(l *life) {
			l.agent.stop()
			l.at.root.ends(3, "cert revoke x1").prints("MAY RUN")
		}, "maintenance", kept + " named"},
		{"removed", "x1", false, (*life).remove, "", kept + " named"},
		{"removed at every level", "x1", false, func(l *life) {
			l.remove()
			l.top.root.try("machines remove x1").exitsAsStop()
		}, "", ""},
		{"removed and enrolled anew", "x1", false, func(l *life) {
			l.remove()
			l.enrolAnother()
		}, "listed schedules", working + " named"},
		{"replaced", "x1", false, func(l *life) {
			l.agent.stop()
			l.enrolAnother()
		}, working, working},
		{"renamed from", "x1", false, (*life).rename, "", ""},
		{"renamed to", "x2", false, (*life).rename, working, working},
		{"retired", "x1", true, (*life).retire, "labels rights maintenance", "labels rights maintenance"},
		{"returned", "x1", true, func(l *life) {
			l.retire()
			l.top.restart()
			l.pool.start("x1")
		}, working, working},
		{"succeeded", "x1", true, func(l *life) {
			l.retire()
			l.pool.startAs("x1", "successor")
		}, "listed schedules", "listed schedules"},
	}
	for row, tt := range ways {
		for depth, want := range []string{tt.own, tt.below, tt.below} {
			if depth > 0 && !night.Samples(row, len(ways), depth-1, 2) {
				continue
			}
			t.Run(fmt.Sprintf("%s/depth %d", tt.way, depth), func(t *testing.T) {
				simulate(t, func(t *testing.T, top *site) {
					l := beginLife(top, depth, tt.isEphemeral)
					tt.act(l)
					time.Sleep(40 * time.Second) // Agents check rules by the clock, and what stays must outlast idle rounds.
					if got := l.listStates(tt.name); got != want {
						t.Errorf("%s has %q; want %q", tt.name, got, want)
					}
				})
			})
		}
	}
}

func beginLife(top *site, depth int, isEphemeral bool) *life {
	top.config.Policy = top.write("policy.yaml", `- {operators: alice, methods: "test.*", targets: "@web"}`+"\n")
	top.start(0)
	l := &life{top: top, at: top}
	for level := range depth {
		l.at = l.at.sub(fmt.Sprint("site", level))
	}

	flags := "--name x1"
	if isEphemeral {
		flags = "--name x* --ephemeral 10s"
	}
	l.pool = l.at.createPool(l.at.root, flags)
	l.agent = l.pool.start("x1")
	top.root.sees("call x* test.ping", "x1")
	for _, line := range []string{
		"label set x* rack=7", "group set web x*", "maintenance set x* --at +20h --for 1h",
		"schedule set yearly x* --every 300d -- true", "rule set @web fault --when true --every 5s",
	} {
		top.root.do(line)
	}
	l.job = top.root.do("run x1 --at +10h -- true").word()
	top.root.sees("events --open", "fault")
	top.Until("x1 has every state", func() bool { return l.listStates("x1") == allStates })
	return l
}

func (l *life) listStates(name string) string {
	var states []string
	for _, s := range []struct{ state, line, text string }{
		{"listed", "machines", name},
		{"labels", "label list " + name, "rack"},
		{"groups", "group show web", name},
		{"rights", "policy check alice " + name + " test.ping", "allowed"},
		{"maintenance", "maintenance list", name},
		{"schedules", "schedule list -o json", `"` + name + `"`},
		{"orders", "job list --open -o json", l.job},
		{"events", "events --open " + name, "fault"},
		{"named", "status", "still set for its name here: " + name},
	} {
		c := l.top.root.try(s.line)
		if c.status == cli.ExitUsage {
			l.top.t.Fatal(c)
		}
		if strings.Contains(c.out.String(), s.text) {
			states = append(states, s.state)
		}
	}
	return strings.Join(states, " ")
}
