//go:build system

package systemtest_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// unattended is a fleet with a daily schedule and a rule of alice, who never comes back. Root only watches.
type unattended struct {
	*site
	clock  *clock.Clock
	low    *site
	agents map[string]*daemon // agents has the machines that must run the schedule.
}

// passDays lets time pass in steps that are shorter than a lease. After each, all agents must have run the schedule.
func (u *unattended) passDays(days int) {
	u.t.Helper()
	const step = 28
	for ; days > 0; days -= step {
		before := make(map[string]int)
		for name := range u.agents {
			before[name] = len(u.ledger(name + ".ran").lines())
		}
		u.clock.Pass(step * day)
		u.until("the lease is renewed", func() bool {
			s, err := u.conn.Schedule(u.t.Context(), "daily")
			return err == nil && s.State == "active" && s.LeaseEnd.After(u.clock.Now().Add(29*day))
		})
		u.awaitRuns(before)
		u.awaitLeases(u.clock.Now().Add(-day))
	}
}

// awaitLeases waits until each agent has a lease from after some time. A real fleet has weeks for that.
func (u *unattended) awaitLeases(after time.Time) {
	u.t.Helper()
	for name := range u.agents {
		dir := u.dir
		if strings.HasPrefix(name, "low") {
			dir = u.low.dir
		}
		u.until(name+" has the new lease", func() bool {
			var state struct {
				Held map[string]struct{ Lease struct{ From time.Time } }
			}
			text, _ := os.ReadFile(filepath.Join(dir, name, "schedules", "state"))
			_ = json.Unmarshal(text, &state) // An error leaves no lease.
			for _, held := range state.Held {
				if held.Lease.From.After(after) {
					return true
				}
			}
			return false
		})
	}
}

// awaitRuns waits until each agent has run more often than before, and has renewed a certificate that was due.
func (u *unattended) awaitRuns(before map[string]int) {
	u.t.Helper()
	for name := range u.agents {
		u.until(name+" has run the schedule", func() bool {
			return len(u.ledger(name+".ran").lines()) > before[name]
		})
		at, overlord := u.site, "overlord"
		if strings.HasPrefix(name, "low") {
			at, overlord = u.low, "low"
		}
		at.awaitValidCertificate(u.agents[name], overlord, u.clock.Now().Add(14*day))
	}
}

// wantRule waits until some machines have the rule's event open. A machine closes it when it loses the rule.
func (u *unattended) wantRule(names ...string) {
	u.t.Helper()
	for _, name := range names {
		u.root.sees("events --open "+name, "always")
	}
}

func (u *unattended) switchOff(names ...string) {
	for _, name := range names {
		u.agents[name].stop()
		delete(u.agents, name)
	}
}

// Three years pass, which are shorter by day. A machine and a site are off for the second one, and so are some machines
// that are revoked.
func testOperatorsAway(t *testing.T) {
	daysOfYear := night.Or(112, 365) // That is longer than a machine's certificate, and than its entry in the list.
	u := &unattended{clock: clock.New(t, 10*waitsDivided), agents: make(map[string]*daemon)}
	u.site = newSite(t, program.Clock(t), u.clock.Env())
	u.up("--autosign", "m*")
	u.low = u.sub(u.site, "low")
	for _, name := range []string{"m1", "m2", "m3", "m4", "m5"} {
		u.agents[name] = u.minion(name)
	}
	for _, name := range []string{"low-1", "low-2"} {
		u.agents[name] = u.low.minion(name)
	}
	u.await(6)
	u.low.await(2)
	u.awaitKnown("low-1,low-2")
	alice := u.login("alice")
	alice.do("schedule set daily m*,low-* --every 24h --shell --", "echo ran >>"+u.dir+"/$DOMINION_MACHINE.ran")
	alice.do("rule set * always --when true")
	u.passDays(daysOfYear)
	u.root.sees("status", "daily is signed by alice, who has no valid login")

	u.switchOff("m2", "m3", "m4", "m5", "low-1", "low-2")
	u.low.overlord.stop()
	u.root.run("cert", "revoke", "m3").prints("revoked")
	u.root.run("cert", "revoke", "low-2").prints("revoked the key of low-2")
	u.passDays(daysOfYear)
	u.root.run("cert", "revoke", "m5").prints("removed m5")
	u.login("bob")
	u.root.change("cert revoke operator/bob") // The new list has dropped what has expired.

	u.low.up()
	u.agents["m2"] = u.minion("m2")
	u.agents["low-1"] = u.low.minion("low-1")
	u.root.sees("events --open", "machines remove m2")
	u.root.sees("events --open", "machines remove low-1")
	u.minion("m3").awaitSaid("this key was revoked")
	u.minion("m5").awaitSaid("this key was revoked")
	u.low.minion("low-2").awaitSaid("this key was revoked")
	u.passDays(daysOfYear)
	u.wantRule("m1", "m2", "low-1")
	u.until("the events of the returns are closed", func() bool {
		return !strings.Contains(u.root.do("events --open").out.String(), "dominion.returned")
	})

	u.checkRestoreBringsNobodyBack()
}

// checkRestoreBringsNobodyBack restores a backup that lacks the removal of m4, of which no revocation list tells.
func (u *unattended) checkRestoreBringsNobodyBack() {
	u.copyByHand()
	u.root.change("machines remove m4")
	u.overlord.kill()
	u.shell(putBackByHand)
	u.up("--autosign", "nobody") // The rule would admit any machine of that name.
	u.awaitHold()
	u.root.endHold()

	u.minion("m4")
	u.until("m4 waits for an operator", func() bool { return u.waiting()["m4"] != "" })
	if listed := u.root.do("cert pending").out.String(); strings.Contains(listed, "m3") {
		u.t.Errorf("the revoked m3 can be signed:\n%s", listed)
	}
	u.root.change("cert revoke operator/alice").prints("alice has no valid certificate", "rules for *")
	u.root.sees("status", "the rules for * are not in force")
}
