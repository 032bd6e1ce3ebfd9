//go:build system

package systemtest_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

// Since 0.5.0, a release stores the machines of each site, and the machine to which the labels of a name belong.
func TestFleetUpgradeKeepsDirectory(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.ReleasesSince(t, program.Release050), testStoredDirectory)
}

// No map is built, and the site is down after the upgrade, so only the store knows its machines.
func testStoredDirectory(t *testing.T, released string, flags ...string) {
	s := newSite(t, released)
	config := s.write("overlord.yaml", "delegate: true\nlive_map: true\nhooks: {dir: "+t.TempDir()+"}\n")
	s.up(append(flags, "--config", config)...)
	low := s.sub(s, "low")
	low.away("low-1")
	low.away("low-2")
	s.root.sees("call low-* test.ping -o json", `"low-2"`)
	s.root.do("label set low-1,low-2 role=db")
	low.root.do("machines remove low-2")
	s.awaitMetaKey("holder/low-2")

	low.overlord.stop()
	s.overlord.stop()
	s.install(program.Today(t))
	s.up()
	s.root.ends(3, "call low-* test.ping -o json").account("low-1")
	s.root.sees("status", "1 machine has left its site")

	// A machine of another site gets neither the name that has left, nor its label.
	other := s.sub(s, "other")
	_, token := other.token("low-2.token", "--name", "low-2")
	other.minion("low-2", "--token-file", token)
	s.root.sees("status", "claims the name of another")

	low.install(s.binary)
	low.up()
	low.minion("low-1")
	low.await(1)
	s.await(2)
	s.root.do(`call low-* test.ping -o json --where labels.role=="db"`).account("low-1")
}

// awaitMetaKey waits until the running overlord has stored a key. It stores the directory only once a second.
func (s *site) awaitMetaKey(key string) {
	s.t.Helper()
	argv := []string{"sqlite3", "-readonly", "-cmd", ".timeout 60000", filepath.Join(s.state, "store.db")}
	if i := slices.Index(s.flags, "--store"); i >= 0 {
		argv = []string{"psql", "--no-psqlrc", "--dbname", s.flags[i+1], "--command"}
	}
	argv = append(argv, "SELECT name FROM meta")

	s.until("the store has "+key, func() bool {
		out, err := exec.CommandContext(s.t.Context(), argv[0], argv[1:]...).CombinedOutput()
		if err != nil {
			s.t.Fatalf("%s: %v: %s", argv[0], err, out)
		}
		return slices.Contains(strings.Fields(string(out)), key)
	})
}

// Since 0.5.0, a release stores when the first overlord accepted a waiting order, which decides its place.
func TestFleetUpgradeKeepsQueue(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.ReleasesSince(t, program.Release050), testStoredQueue)
}

func testStoredQueue(t *testing.T, released string, flags ...string) {
	c := clock.New(t, 1) // The release ignores it.
	s := newSite(t, released, c.Env())
	s.up(append(flags, "--autosign", "m*")...)
	low := s.sub(s, "low")
	direct := s.storeTimedOrders(s, "m01")
	below := s.storeTimedOrders(low, "low-1")

	direct.giveCommand("1", "")
	direct.giveCommand("2", "")
	s.storeOvertakenOrder(low, below)
	low.overlord.stop() // The further orders for its machine wait at the top.
	queues := []*lateWork{direct, below}
	for _, w := range queues {
		w.giveCommand("3", "")
		w.giveReleases()
	}

	s.overlord.stop()
	s.install(program.Clock(t))
	low.install(s.binary)
	c.Pass(40 * time.Minute)
	s.up()
	low.up()
	s.await(1)
	for _, w := range queues {
		w.giveCommand("new", "")
	}

	s.minion("m01")
	low.minion("low-1")
	for _, w := range queues {
		w.await()
		w.want("log", "1.2.3.stop.start.new.")
		w.want("loaded", strings.Repeat("v2", 20))
	}
	s.root.do("audit verify --fleet")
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
