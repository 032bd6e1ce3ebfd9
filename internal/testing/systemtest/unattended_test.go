//go:build system

package systemtest_test

import (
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
	step := night.Or(28, 7)
	for ; days > 0; days -= step {
		before := make(map[string]int)
		for name := range u.agents {
			before[name] = len(u.ledger(name + ".ran").lines())
		}
		u.clock.Pass(time.Duration(step-1) * day)
		u.until("the lease is renewed", func() bool {
			s, err := u.conn.Schedule(u.t.Context(), "daily")
			return err == nil && s.State == "active" && s.LeaseEnd.After(u.clock.Now().Add(29*day))
		})
		u.clock.Pass(day)
		u.awaitRuns(before)
	}
}

// awaitRuns waits until each agent has run more often than before. A machine may have missed its slot while it renewed
// its certificate, so more days may pass.
func (u *unattended) awaitRuns(before map[string]int) {
	u.t.Helper()
	for name := range u.agents {
		since := time.Now()
		u.until(name+" has run the schedule", func() bool {
			if time.Since(since) > 5*time.Second {
				since = time.Now()
				u.clock.Pass(day)
			}
			return len(u.ledger(name+".ran").lines()) > before[name]
		})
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

// Three years pass. A machine and a site are off for the second one, and so are two machines that are revoked.
func testOperatorsAway(t *testing.T) {
	u := &unattended{clock: clock.New(t, waitsDivided), agents: make(map[string]*daemon)}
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
	u.passDays(365)
	u.root.sees("status", "daily is signed by alice, who has no valid login")

	u.switchOff("m2", "m3", "m4", "m5", "low-1", "low-2")
	u.low.overlord.stop()
	u.root.run("cert", "revoke", "m3").prints("revoked")
	u.root.run("cert", "revoke", "low-2").prints("revoked the key of low-2")
	u.passDays(182)
	u.root.run("cert", "revoke", "m5").prints("removed m5")
	u.login("bob")
	u.root.do("cert revoke operator/bob") // The new list has dropped what has expired.
	u.passDays(182)

	u.low.up()
	u.agents["m2"] = u.minion("m2")
	u.agents["low-1"] = u.low.minion("low-1")
	u.root.sees("events --open", "machines remove m2")
	u.root.sees("events --open", "machines remove low-1")
	u.minion("m3").awaitSaid("this key was revoked")
	u.minion("m5").awaitSaid("this key was revoked")
	u.low.minion("low-2").awaitSaid("this key was revoked")
	u.passDays(365)
	u.wantRule("m1", "m2", "low-1")
	u.root.sees("events", "returned more than a day ago")

	u.checkRestoreBringsNobodyBack()
}

// checkRestoreBringsNobodyBack restores a backup that lacks the removal of m4, of which no revocation list tells.
func (u *unattended) checkRestoreBringsNobodyBack() {
	u.copyByHand()
	u.root.do("machines remove m4")
	u.overlord.kill()
	u.shell(putBackByHand)
	u.up()
	u.awaitHold()
	u.root.do("recover --confirm --force")

	u.minion("m4")
	u.until("m4 waits for an operator", func() bool { return u.waiting()["m4"] != "" })
	if listed := u.root.do("cert pending").out.String(); strings.Contains(listed, "m3") {
		u.t.Errorf("the revoked m3 can be signed:\n%s", listed)
	}
	u.root.do("cert revoke operator/alice").prints("alice has no valid certificate", "rules for *")
	u.root.sees("status", "the rules for * are not in force")
}
