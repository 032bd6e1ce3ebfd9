//go:build system

package systemtest_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// observedMinion starts an agent with an inventory. Other tests change this host's ports, and its updates take long.
func (s *site) observedMinion(name string) *daemon {
	s.t.Helper()
	d := s.minion(name, "--config", s.write(name+".yaml", "inventory_skip: [ports, updates]"))
	s.root.sees("call "+name+" agent.inventory", "stored: true")
	return d
}

func TestFleetChangesNameTheirOrders(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"SQLite", "PostgreSQL"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			s, config := newSite(t, program.Today(t)), "{}"
			if engine == "PostgreSQL" {
				config = "store: " + pgtest.New(t).Database()
			}
			s.up("--autosign", "m*", "--config", s.write("overlord.yaml", config))
			agent, file := s.observedMinion("m01"), s.write("watched", "one")
			s.minion("m02", "--config", s.write("off.yaml", "inventory: off"))
			s.await(2)
			s.root.do("rule set * by-hand --outside files --every 1s")
			s.root.do("call m01 track.add", file)
			s.login("alice").do("run m01 -- chmod 604", file)
			s.root.do("call m01 agent.inventory")
			s.root.do("changes m01 files --limit 1").prints("-> 0604", ", alice").tells("cut after 1 change")
			before := time.Now().Format(time.RFC3339Nano)

			s.overlord.kill()
			agent.kill()
			s.write("watched", "two")
			s.up()
			agent = s.observedMinion("m01")
			s.root.do("changes m01 files --outside").prints("7692c3ad3540 ->", "outside Dominion").lacks("alice")
			s.root.sees("events --open", "changed outside Dominion: files")
			agent.kill()
			s.await(1)
			s.root.do("inventory m01 files --as-of", before).prints("7692c3ad3540")
			s.root.ends(3, "inventory * files -o csv").prints("3fc4ccfe7458", "m02,,,,").
				tells("unknown: m02: ", "offline or not responding: m01")
			s.root.ends(3, "inventory m01 ports").tells("inventory_skip")
			s.root.ends(3, "inventory m01 security").tells("inventory_skip")

			s.minion("m01", "--config", s.write("off.yaml", "inventory: off"))
			s.root.sees("inventory m01 files -o csv", "inventory: off")
			s.root.do("cert revoke m01")
			s.root.ends(3, "changes m01 files").prints("alice")
			s.root.do("minions remove m01")
			s.root.ends(3, "changes m01 files").lacks("alice").tells("no machine of that name")
		})
	}
}

func TestFleetAgentWithoutInventoryKeepsItsOtherRules(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.minion("m02", "--config", s.write("off.yaml", "inventory: off"))
	s.await(2)
	s.root.do("rule set * by-hand --outside files --every 1s").tells("m02 cannot detect")
	s.root.do("rule set * always --when true --every 1s")
	s.root.sees("events m02 --open", "always")
}

func TestFleetInventoryReachesEveryLevel(t *testing.T) {
	t.Parallel()
	needPrograms(t, "dpkg")
	top, mid, low := tree(t, program.Today(t))
	top.observedMinion("top-2")
	low.minion("low-2")
	low.await(2)
	top.root.do("map build")
	top.root.do("call --delegate low-2 track.add", low.write("watched", ""))
	top.root.sees("changes --delegate low-2 files", "during job")
	top.root.sees("inventory --delegate *-2 packages dpkg", "low-2,top-2")
	const list = "minions --delegate *-2 --where"
	top.root.do(list, `pkg("dpkg") > version("1.2")`).prints("low-2", "top-2")
	top.root.ends(4, list+` pkg("dkpg")`).tells("no machine is known to have the package dkpg")
	top.root.ends(3, list+` pkg("dpkg") --as-of 1h`).tells("needs inventory data, missing for", "low-2,top-2")

	top.root.do("group set odd low-2 --dynamic --where !has(facts.os)")
	top.root.ends(4, "call --delegate @odd test.ping")

	wantUnknownMembersLeftOut(top, low)

	mid.overlord.kill()
	top.await(3)
	top.root.ends(3, "inventory --delegate *-2 kernel").prints("top-2").tells("unknown: low-2: sub-overlord mid")
	top.root.ends(3, list+` !pkg("dkpg")`).prints("top-2", "low-2  unreachable").tells("low-2")
}

// wantUnknownMembersLeftOut checks conditions on a group of packages, for machines without an inventory at two levels.
func wantUnknownMembersLeftOut(top, low *site) {
	top.minion("top-3", "--config", top.write("off.yaml", "inventory: off"))
	low.minion("low-3", "--config", low.write("off.yaml", "inventory: off"))
	top.root.sees("ping *-3", "low-3").prints("top-3")
	top.root.do(`group set debian * --dynamic --where pkg("dpkg")`)

	const call = "call *-[2,3] test.ping --where"
	for _, condition := range []string{`!("debian" in groups)`, `!groups.exists(g, g == "debian")`} {
		top.root.run(append(strings.Fields(call), condition)...).exits(4).tells("low-3,top-3")
	}
	top.root.do(call, `"debian" in groups`).prints("low-2,top-2 (2)").tells("low-3,top-3")
	top.root.do(call, `"debian" in groups || name.endsWith("3")`).prints("low-[2,3],top-[2,3] (4)").neverTells("left out")

	low.root.do(`group set local * --dynamic --where pkg("dpkg")`)
	top.root.run(append(strings.Fields(call), `!("local" in groups)`)...).exits(0).prints("top-[2,3] (2)").tells("low-3")
	top.root.ends(2, "run low-3!@local -- true").tells("does not exclude low-3")
}

func TestFleetPackagesCarryNoRights(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	policy := s.write("policy.yaml", "- {operators: bob, methods: test.ping, targets: '@claimed'}"+allRead)
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+policy))
	s.observedMinion("m01")
	s.root.do("label set m01 a=b")
	s.root.do(`group set claimed * --dynamic --where labels.a=="b"||pkg("dpkg")`)
	s.login("bob").ends(1, "call m01 test.ping").tells("may not call")
}

func TestFleetPythonKnowsTheInventory(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.observedMinion("m01")
	s.root.do("call m01 track.add", s.write("watched", ""))
	s.root.do("call m01 agent.inventory")
	modules, err := filepath.Abs("../../../clients/python")
	noError(t, err)
	s.python(modules).run("-c", `
import dominion
fleet = dominion.Client()
found = fleet.inventory("m01,m09", "users", "root")
print([(i["name"], i["machines"]) for i in found["items"]], list(found["unknown"]))
print([(c["cause"], c["methods"]) for c in fleet.changes("m01", "files", since="1h")["changes"]])
`).exits(0).tells("unknown: m09").prints("[('root', ['m01'])] ['m09']", "[('jobs', ['track.add'])]")
}
