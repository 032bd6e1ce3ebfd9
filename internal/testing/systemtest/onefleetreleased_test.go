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

// keysOf050 are all the keys for delegation that 0.5.0 has.
const keysOf050 = "delegate: true\ndelegate_views: true\nlive_map: true"

const policyThatExcludes = `
- {operators: alice, methods: "*", targets: "*!@prod"}
- {operators: bob, methods: "*", targets: "*", when: '!has(labels.env)'}
`

// startReleasedTree starts a top with a policy, and sites and machines of 0.5.0.
func startReleasedTree(t *testing.T, topProgram, keys, policy string) *labelledFleet {
	f := &labelledFleet{site: newSite(t, topProgram)}
	f.up("--config", f.writeOverlordConfig(keys+"\npolicy: "+f.write("policy.yaml", policy)))
	f.addSites(program.Release(t, program.Release050), keysOf050)
	f.addMachines()
	return f
}

// restartToday stops an overlord, and starts today's program on its state.
func (s *site) restartToday() {
	s.overlord.stop()
	s.install(program.Today(s.t))
	s.up()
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
			t.Errorf("%s, %s; with 0.5.0 that was not so", when, line)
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
	f := startReleasedTree(t, program.Release(t, program.Release050), keysOf050, cases.policy)
	f.scatterLabelsAndGroups(random)
	for i := range strings.Count(cases.policy, "\n") {
		cases.operators = append(cases.operators, f.login(fmt.Sprint("user", i)))
	}
	reached, rights := cases.listReached(f.root), cases.listRights()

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

	f.writeOverlordConfig("one_fleet: true\npolicy: " + f.write("policy.yaml", cases.policy))
	f.restartToday()
	f.awaitMachines()
	wantNothingNew(t, "with one_fleet", rights, cases.listRights())
}

// The site is down when the new top starts, so the top has no record of its machines.
func TestFleetUpgradeWithdrawsNoWorkThatIsStillAllowed(t *testing.T) {
	t.Parallel()
	f := startReleasedTree(t, program.Release(t, program.Release050), keysOf050, policyThatExcludes)
	alice, bob := f.login("alice"), f.login("bob")
	f.east.overlord.stop()
	f.await(1)

	byAlice, byBob, scheduled, forbidden := f.ledger("alice"), f.ledger("bob"), f.ledger("often"), f.ledger("prod")
	alice.waits("db1,web3", byAlice)
	bob.waits("db1,web3", byBob)
	alice.do("schedule set often db1 --every 10s --shell --", scheduled.command(0))
	lost := alice.waits("web2", forbidden)

	f.restartToday()
	f.await(1)
	f.east.up()
	f.until("the orders and the schedule have run", func() bool {
		return len(byAlice.lines()) == 2 && len(byBob.lines()) == 2 && len(scheduled.lines()) > 0
	})
	f.root.sees("job results "+lost+" -o json", "denied")
	forbidden.once(0)
}

func TestFleetExclusionsWorkBelowAReleasedSite(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]string{"with": "one_fleet: true", "without": keysOf050} {
		t.Run(name+" one_fleet", func(t *testing.T) {
			t.Parallel()
			f := startReleasedTree(t, program.Today(t), keys, policyThatExcludes)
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
		})
	}
}
