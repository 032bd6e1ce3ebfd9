//go:build system

package systemtest_test

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// ephemeralGrounds concern only machines that are offline, so they have a table of their own.
var ephemeralGrounds = []recheck.Ground{recheck.MachineRetired, recheck.NameReused}

// retiredOutcomes is that table. The work runs neither on a machine that returns, nor on a successor.
var retiredOutcomes = map[recheck.Kind]string{
	recheck.WaitingCall: "`denied`", recheck.QueuedCall: "`session lost`", recheck.TimedOrder: "`session lost`",
	recheck.LaterStage: "`denied`", recheck.Terminal: "stops", recheck.Tunnel: "stops", recheck.Rule: "stops",
	recheck.LaterStep: "`session lost`", recheck.Schedule: "stops",
}

func TestFleetWaitingTableHasRetiredMachines(t *testing.T) {
	t.Parallel()
	table := "| kind | machine retired |\n|---|---|\n"
	for _, k := range recheck.Kinds() {
		table += "| " + string(k) + " | " + retiredOutcomes[k] + " |\n"
	}
	page, err := os.ReadFile("../../../docs/reference/waiting.md")
	if !strings.Contains(string(page), "\n\n"+table+"\n") {
		t.Errorf("docs/reference/waiting.md (%v) lacks this table:\n%s", err, table)
	}
}

func TestFleetWaitingWorkOfRetiredMachine(t *testing.T) {
	t.Parallel()
	for column, hasSuccessor := range []bool{true, false} {
		for row, prefix := range []string{"a", "low"} {
			if !night.Samples(row, 2, column, 2) {
				continue
			}
			t.Run(prefix+", successor "+strconv.FormatBool(hasSuccessor), func(t *testing.T) {
				t.Parallel()
				f := newEphemeralWaitingFleet(t, prefix)
				rows := f.beginAndRetire()
				f.bringBackRetired(hasSuccessor)
				for _, w := range rows {
					f.checkRetired(w, hasSuccessor)
				}
				f.until("status names nobody", func() bool { return f.noticesOf("unreached") == "" })
			})
		}
	}
}

// newEphemeralWaitingFleet has one permanent bystander, and ephemeral machines at the overlord of a prefix.
func newEphemeralWaitingFleet(t *testing.T, prefix string) *waitingFleet {
	f := &waitingFleet{clock: clock.New(t, 1)}
	f.site = newSite(t, program.Clock(t), f.clock.Env())
	f.up("--autosign", "a-*", "--config", f.write("overlord.yaml", "policy: "+f.write("policy.yaml", bobsPolicy)))
	at := f.site
	if prefix == "low" {
		at = f.sub(f.site, "low")
	}

	flags := []string{"--token-file", at.createPool(f.clock, at.root, "--name * --ephemeral 10s").file}
	f.join(&member{name: "a-by", at: f.site, place: connected, bystander: true})
	f.join(&member{name: prefix + "-off", at: at, place: switchedOff, flags: flags})
	f.join(&member{name: prefix + "-step", at: at, place: switchedOff, flags: flags, steps: true})
	f.join(&member{name: prefix + "-tty", at: at, place: switchedOff, flags: flags, streams: true})
	f.bob, f.admin = f.loginPerson("bob"), f.root
	f.awaitSessions(f.members, true)
	f.root.do("map build")
	f.until("the map has all machines", func() bool {
		return f.root.run("call", "--delegate", listOf(f.members), "test.ping").cmd.ProcessState.Success()
	})
	f.root.do("group set web " + listOf(f.members))
	return f
}

func isSubject(m *member) bool { return !m.bystander }

func (f *waitingFleet) beginAndRetire() (rows []*work) {
	for _, away := range []bool{false, true} {
		for _, row := range works {
			if row.away == away {
				w := row.begin(f)
				w.kind, rows = row.kind, append(rows, w)
			}
		}
		for _, m := range f.where(isSubject) {
			m.agent.kill()
		}
		f.awaitSessions(f.where(isSubject), false)
	}

	f.passUntil(f.clock, "the machines are retired", func() bool {
		return !slices.ContainsFunc(f.where(isSubject), func(m *member) bool { return m.at.machine(m.name) != nil })
	})
	f.until("they have left the group", func() bool { return !strings.Contains(f.root.do("group list").out.String(), "off") })
	return rows
}

// bringBackRetired gives the names their rights back, so that only the retirement stops their work.
func (f *waitingFleet) bringBackRetired(hasSuccessor bool) {
	f.setPolicy("- {operators: bob, methods: [command.run, agent.steps, rules.set], targets: '*'}")
	for _, m := range f.where(isSubject) {
		if hasSuccessor {
			m.at.shell("rm -r " + m.name)
		}
		f.switchOn(m)
	}
	f.awaitSessions(f.members, true)
	f.ledger("busy").release()
	f.ledger("first").release()
	f.clock.Pass(timedIn)
	f.until("all machines run a new order", func() bool {
		return f.root.run("run", "--delegate", listOf(f.members), "--", "true").cmd.ProcessState.Success()
	})
}

func (f *waitingFleet) checkRetired(w *work, hasSuccessor bool) {
	want := strings.Trim(retiredOutcomes[w.kind], "`")
	for _, m := range w.on {
		switch {
		case m.bystander:
		case (w.kind == recheck.Schedule || w.kind == recheck.Rule) && !hasSuccessor: // It returns with its groups.
			f.until(m.name+" has the "+string(w.kind)+" again", func() bool { return w.goesOn(m) })
		case w.goesOn != nil:
			f.until("the "+string(w.kind)+" has stopped on "+m.name, func() bool { return !w.goesOn(m) })
		default:
			r := f.resultsOf(w.job)[m.name]
			if !strings.HasPrefix(r.Reason, want) || !strings.Contains(r.Reason, "retired") || m.runs(w.ran) > 0 {
				f.t.Errorf("%s on %s is %s: %s, and ran %d times; want %s", w.kind, m.name, r.Status, r.Reason,
					m.runs(w.ran), want)
			}
		}
	}
}
