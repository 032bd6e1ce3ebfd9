//go:build system

package systemtest_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// startReleasedTree starts a top with a policy, and sites and machines of the last release.
func startReleasedTree(t *testing.T, topProgram, policy string) *labelledFleet {
	f := &labelledFleet{site: newSite(t, topProgram)}
	f.up("--config", f.writeOverlordConfig("policy: "+f.write("policy.yaml", policy)))
	f.addSites(program.LastRelease(t), "")
	f.addMachines()
	return f
}

// drawnCases are random orders of root, and operators with random lines in the policy.
type drawnCases struct {
	orders    [][]string
	policy    string
	operators []*user
}

func drawOne(random *rand.Rand, from ...string) string { return from[random.IntN(len(from))] }

func drawCondition(random *rand.Rand) string {
	return drawOne(random, `labels.env == "prod"`, `labels.env != "prod"`, `!has(labels.env)`, `has(labels.rack)`,
		`!(has(labels.rack) && labels.rack == "a")`)
}

func drawTarget(random *rand.Rand, groups ...string) string {
	expr := drawOne(random, "*", "*", "web*", "@"+drawOne(random, groups...))
	for range 1 + random.IntN(2) {
		expr += drawOne(random, "!", "!", "&", ",") + "@" + drawOne(random, groups...)
	}
	return expr
}

func drawCases(random *rand.Rand) *drawnCases {
	cases := &drawnCases{orders: [][]string{{"*!@prod"}, {"@prod"}}}
	groups := []string{"prod", "chosen", "pool", "near"}
	for range night.Or(25, 300) {
		order := []string{drawTarget(random, groups...)}
		isMember := fmt.Sprintf("%q in groups", drawOne(random, groups...))
		switch random.IntN(4) {
		case 0:
			order = append(order, "-x", "@"+drawOne(random, groups...))
		case 1:
			order = append(order, "--where", drawOne(random, drawCondition(random), isMember, "!("+isMember+")"))
		}
		cases.orders = append(cases.orders, order)
	}

	lines := []string{`targets: "@prod"`, `targets: "*!@prod"`}
	for range night.Or(2, 15) {
		lines = append(lines, fmt.Sprintf("targets: %q", drawTarget(random, groups[:3]...)),
			fmt.Sprintf(`targets: "*", when: '%s'`, drawCondition(random)))
	}
	for i, line := range lines {
		cases.policy += fmt.Sprintf("- {operators: user%d, methods: test.ping, %s}\n", i, line)
		cases.policy += fmt.Sprintf("- {operators: user%d, read: '*', targets: '*'}\n", i)
	}
	return cases
}

// scatterLabelsAndGroups adds random labels and groups at each level.
func (f *labelledFleet) scatterLabelsAndGroups(random *rand.Rand) {
	below := map[*site][]string{
		f.site: labelledMachines, f.east: {"web2", "db1", "web3", "db2"}, f.deep: {"web3", "db2"},
	}
	for _, at := range []*site{f.site, f.east, f.deep} {
		for range 2 {
			at.root.do("label set", drawOne(random, below[at]...), drawOne(random, "rack=a", "rack=b", "env=test"))
		}
		at.root.do("group set pool", drawOne(random, below[at]...))
	}
	f.root.do("group set chosen * --dynamic --where", drawCondition(random))
	f.east.root.do("group set near * --dynamic --where", drawCondition(random))
}

// listReached returns a line for each order and each machine that answers it.
func (c *drawnCases) listReached(root *user) (reached []string) {
	for _, order := range c.orders {
		for _, machine := range listAnswered(root.try("call -o jsonl", append(order, "test.ping")...)) {
			reached = append(reached, fmt.Sprintf("%q reaches %s", order, machine))
		}
	}
	return reached
}

// listRights returns a line for each operator and each machine that takes the operator's order.
func (c *drawnCases) listRights() (rights []string) {
	for i, u := range c.operators {
		for _, machine := range labelledMachines {
			if len(listAnswered(u.try("call -o jsonl", machine, "test.ping"))) > 0 {
				rights = append(rights, fmt.Sprintf("user%d may call %s", i, machine))
			}
		}
	}
	return rights
}

func wantNothingNew(t *testing.T, when string, before, after []string) {
	t.Helper()
	for _, line := range after {
		if !slices.Contains(before, line) {
			t.Errorf("%s, %s; before, that was not so", when, line)
		}
	}
	if len(after) == 0 {
		t.Errorf("%s, nothing is left of %q", when, before)
	}
}

func TestFleetUpgradeWidensNoTargetAndNoRight(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	cases := drawCases(random)
	t.Logf("the policy:\n%s", cases.policy)
	f := startReleasedTree(t, program.LastRelease(t), cases.policy)
	f.scatterLabelsAndGroups(random)
	for i := range strings.Count(cases.policy, "\n") {
		cases.operators = append(cases.operators, f.login(fmt.Sprint("user", i)))
	}
	rights := cases.listRights()
	reached := cases.listReached(f.root)

	f.restartToday()
	for _, u := range cases.operators {
		u.binary = f.binary
	}
	f.awaitMachines()
	wantNothingNew(t, "after the upgrade of the top", reached, cases.listReached(f.root))
	wantNothingNew(t, "after the upgrade of the top", rights, cases.listRights())

	f.east.restartToday()
	f.deep.restartToday()
	f.awaitMachines()
	wantNothingNew(t, "after the upgrade of the sites", reached, cases.listReached(f.root))
	wantNothingNew(t, "after the upgrade of the sites", rights, cases.listRights())
}

func TestFleetExclusionsWorkBelowAReleasedSite(t *testing.T) {
	t.Parallel()
	f := startReleasedTree(t, program.Today(t), policyThatExcludes)
	f.root.do("call web*,db*!@prod test.ping -o json").account("db1", "web1", "web3")
	f.root.do("call web*,db* -x @prod test.ping -o json").account("db1", "web1", "web3")

	for _, name := range []string{"alice", "bob"} {
		u := f.login(name)
		u.sees("call db1,web3 test.ping -o json", `"answered"`)
		for _, machine := range []string{"web2", "db2"} {
			u.try("call " + machine + " test.ping -o json").tells("denied").lacks(`"ok"`)
		}
	}

	f.deep.root.do("label set web3 env=prod") // An order asks the sites, so it needs no time to learn of this.
	f.root.do("call web*,db*!@prod test.ping -o json").account("db1", "web1")
}

func TestFleetRolloutLimitsWithTheLastRelease(t *testing.T) {
	t.Parallel()
	t.Run("its overlord takes them", func(t *testing.T) {
		s := startSite(t, program.LastRelease(t), 1)
		root := s.user("today", "DOMINION_STATE="+s.state)
		root.binary = program.Today(t)
		root.do("call * test.ping --batch 1")
		root.do("call * test.ping --one-per facts.os")
		root.do("call * test.ping --batch 1 --not-after +1h")
	})

	t.Run("they hold below its sites", func(t *testing.T) {
		f := startReleasedTree(t, program.Today(t), "[]")
		f.root.do("label set web1,web2 pair=a")
		f.east.root.do("label set db1,db2,web3 pair=b")
		f.root.do("call web*,db* test.ping --one-per labels.pair --not-after +1h")
		f.root.do("job show " + f.newest()).prints("all 3 stages")
		f.root.do("call web*,db* test.ping --one-per facts.os")
		f.root.do("job show " + f.newest()).prints("all 5 stages")

		f.deep.root.do("maintenance db2 --for 1h")
		c := f.root.try("call web*,db1 test.ping --one-per labels.pair -o jsonl").exits(3)
		if got := listAnswered(c.prints("its partner db2 is in maintenance")); !slices.Equal(got, []string{"web1", "web2"}) {
			t.Errorf("%q have answered; want web1 and web2", got)
		}
	})
}
