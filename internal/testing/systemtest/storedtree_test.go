//go:build system

package systemtest_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// The machines of each site, and the machine to which the labels of a name belong, outlast an upgrade.
func TestFleetUpgradeKeepsDirectory(t *testing.T) {
	storedCase{name: "directory", since: "0.5.0", fill: fillDirectory, check: checkDirectory}.run(t)
}

// keysForSites are the keys for delegation that older configurations have in place of one_fleet.
const keysForSites = "delegate: true\ndelegate_views: true\nlive_map: true\n"

func fillDirectory(f *storedFleet) {
	f.startTop(keysForSites)
	f.startLow(keysForSites)
	f.low.away("low-1")
	f.low.away("low-2")
	f.root.sees("call low-* test.ping -o json", `"low-2"`)
	f.root.do("label set low-1,low-2 role=db")
	f.low.root.do("machines remove low-2")
	f.awaitHolder("low-2")
	f.low.overlord.stop()
}

// No map is built, and the site is down at first, so only the store knows its machines.
func checkDirectory(f *storedFleet) {
	f.upgradeTop()
	f.root.ends(3, "call low-* test.ping -o json").account("low-1")
	f.root.sees("status", "1 machine has left its site")

	// A machine of another site gets neither the name that has left, nor its label.
	other := f.sub(f.site, "other")
	_, token := other.token("low-2.token", "--name", "low-2")
	other.minion("low-2", "--token-file", token)
	f.root.sees("status", "claims the name of another")

	f.upgradeLow()
	f.startAgent(f.low, "low-1")
	f.low.await(1)
	f.root.do(`call low-* test.ping -o json --where labels.role=="db"`).account("low-1")
}

// awaitHolder waits until the running overlord has stored who has a name, which it does once a second.
func (s *site) awaitHolder(name string) {
	s.t.Helper()
	argv := []string{"sqlite3", "-readonly", "-cmd", ".timeout 60000", filepath.Join(s.state, "store.db")}
	if i := slices.Index(s.flags, "--store"); i >= 0 {
		argv = []string{"psql", "--no-psqlrc", "--dbname", s.flags[i+1], "--command"}
	}
	has := func(query string) bool {
		out, _ := exec.CommandContext(s.t.Context(), argv[0], append(argv[1:], query)...).Output() // A table may be missing.
		return slices.Contains(strings.Fields(string(out)), name)
	}

	s.until("the store has the holder of "+name, func() bool {
		return has("SELECT id FROM holder_rows") || has("SELECT substr(name, 8) FROM meta WHERE name LIKE 'holder/%'")
	})
}

// The time at which the first overlord accepted a waiting order decides its place, also after an upgrade.
func TestFleetUpgradeKeepsQueue(t *testing.T) {
	storedCase{name: "queue", since: "0.5.0", fill: fillQueue, check: checkQueue}.run(t)
}

func fillQueue(f *storedFleet) {
	f.startTop("")
	f.startLow("")
	direct := f.storeTimedOrders(f.site, "m01")
	below := f.storeTimedOrders(f.low, "low-1")

	direct.giveCommand("1", "")
	direct.giveCommand("2", "")
	f.storeOvertakenOrder(f.low, below)
	f.low.overlord.stop() // The further orders for its machine wait at the top.
	for _, w := range []*lateWork{direct, below} {
		w.giveCommand("3", "")
		w.giveReleases()
		f.remember(w.machine+" jobs", strings.Join(w.jobs, " "))
		f.remember(w.machine+" dir", w.dir)
	}
	f.shell("rm -r v1 v2")
}

func checkQueue(f *storedFleet) {
	f.clock.Pass(40 * time.Minute)
	f.upgradeTop()
	f.upgradeLow()
	var queues []*lateWork
	for _, name := range []string{"m01", "low-1"} {
		w := &lateWork{s: f.site, machine: name, dir: f.recall(name + " dir")}
		w.jobs = strings.Fields(f.recall(name + " jobs"))
		w.giveCommand("new", "")
		queues = append(queues, w)
	}

	f.startAgent(f.site, "m01")
	f.startAgent(f.low, "low-1")
	for _, w := range queues {
		w.await()
		w.want("log", "1.2.3.stop.start.new.")
		w.want("loaded", strings.Repeat("v2", 20))
	}
	f.root.ends(3, "audit verify --fleet")
}

// storeTimedOrders enrols a machine at a site, and leaves it stopped with two orders on its disk. They are given in the
// reverse order of their times.
func (s *site) storeTimedOrders(at *site, machine string) *lateWork {
	agent := at.minion(machine)
	s.until(machine+" is connected", func() bool { return at.machine(machine).GetConnected() })
	s.root.do("map build")

	w := s.newLateWork(machine)
	w.giveCommand("start", "--at +30m")
	w.giveCommand("stop", "--at +20m")
	for _, job := range w.jobs {
		s.until(machine+" keeps the order", func() bool { return at.keepsTimed(machine, job) })
	}
	agent.stop()
	return w
}

// storeOvertakenOrder gives the command 1 at the top, and then the command 2 at a site. The site stores 2 first.
func (s *site) storeOvertakenOrder(low *site, w *lateWork) {
	alice := s.login("alice")
	low.overlord.stop()
	w.giveCommand("1", "")
	s.overlord.stop()

	low.up()
	alice.do("run "+w.machine+" --context alice --overlord "+low.address+" --async --wait-for 1h --shell --",
		"printf 2. >>"+filepath.Join(w.dir, "log"))

	s.up()
	overtaken := w.jobs[len(w.jobs)-1]
	low.root.sees("job list -o json", overtaken)
}

// Waiting orders and schedules are withdrawn only if the policy forbids them, although the site that has the labels of
// their machines is down when the new top starts.
func TestFleetUpgradeKeepsAllowedWork(t *testing.T) {
	storedCase{name: "policy", since: "0.5.0", fill: fillAllowedWork, check: checkAllowedWork}.run(t)
}

const policyThatExcludes = `
- {operators: alice, methods: "*", targets: "*!@prod"}
- {operators: bob, methods: "*", targets: "*", when: '!has(labels.env)'}
- {operators: "*", read: "*", targets: "*"}
`

func fillAllowedWork(f *storedFleet) {
	f.startTop(keysForSites + "policy: " + f.write("policy.yaml", policyThatExcludes) + "\n")
	f.startLow(keysForSites)
	f.startAgent(f.low, "low-test")
	f.startAgent(f.low, "low-prod")
	f.low.await(2)
	f.root.sees("call low-prod,low-test test.ping", "(2)")
	f.root.do(f.respell(`group set prod * --dynamic --where labels.env=="prod"`))
	alice, bob := f.login("alice"), f.login("bob")
	f.low.overlord.stop()
	f.await(0)

	alice.waits("low-test", f.ledger("alice"))
	bob.waits("low-test", f.ledger("bob"))
	alice.do("schedule set often low-test --every 10s --shell --", f.ledger("often").command(0))
	f.remember("forbidden", alice.waits("low-prod", f.ledger("prod")))

	f.overlord.stop()
	f.low.up()
	f.low.root.do("label set low-prod env=prod")
}

func checkAllowedWork(f *storedFleet) {
	f.upgradeTop()
	f.upgradeLow()
	f.startAgent(f.low, "low-test")
	f.startAgent(f.low, "low-prod")

	byAlice, byBob, scheduled := f.ledger("alice"), f.ledger("bob"), f.ledger("often")
	f.until("the orders and the schedule have run", func() bool {
		return len(byAlice.lines()) == 1 && len(byBob.lines()) == 1 && len(scheduled.lines()) > 0
	})
	f.root.sees("job results "+f.recall("forbidden")+" -o json", "denied")
	f.ledger("prod").once(0)
}
