//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"
)

// Machines, sites, logins, tokens, revocations, groups, nodes, jobs and the audit log outlast an upgrade.
func TestFleetUpgradeKeepsFleet(t *testing.T) {
	storedCase{name: "fleet", since: "0.1.0", fill: fillFleet, check: checkFleet}.run(t)
}

func fillFleet(f *storedFleet) {
	f.startTop(provisioning)
	f.startLow("")
	for _, name := range []string{"m01", "m02", "m03"} {
		f.startAgent(f.site, name)
	}
	f.startAgent(f.low, "low-1")
	f.low.await(1)
	f.await(4)

	alice := f.login("alice")
	f.login("bob")
	f.token("token", "--name", "new")
	f.startAgent(f.site, "waits")
	f.until("a request waits", func() bool { return f.waiting()["waits"] != "" })
	for _, line := range []string{
		"group set web m[01-02]", "map build", "cert revoke bob --role operator", "node add 52:54:00:00:00:01 n0001",
	} {
		f.root.do(line)
	}
	f.remember("done", alice.do("run @web -o json -- echo before").account("m01", "m02").Job)

	f.agents["m03"].stop()
	f.await(3)
	ran := f.ledger("waiting")
	open := f.remember("open", alice.do("run m01,m03 --shell --wait-for 1h --async --", ran.command(0)).word())
	f.root.sees("job results "+open+" -o json", `"answered"`+",")
	ran.once(1)
	alice.do("audit verify") // From now on her login remembers the log.
}

func checkFleet(f *storedFleet) {
	alice, bob, ran := f.user("alice"), f.user("bob"), f.ledger("waiting")
	noError(f.t, os.Remove(ran.path))
	if f.isUnsupported() {
		machines := []string{"m[01-02] (", "m03 ("}
		if isBefore(f.release, "0.2.0") { // These stores do not tell which machines were online.
			machines = []string{"m[01-03] ("}
		}
		f.wantRefusal(append(machines, "low (", "will reach the machines of sites", "store upgrade --yes")...)
	}
	f.upgradeTop()
	f.upgradeLow()
	for _, name := range []string{"m01", "m02", "m03"} {
		f.startAgent(f.site, name)
	}
	f.startAgent(f.low, "low-1")
	f.low.await(1)
	f.await(4)

	alice.do("job watch -o json "+f.recall("open")).account("m01", "m03")
	ran.once(1) // Only m03 had yet to run it.
	done := f.recall("done")
	alice.do("job results -o json "+done).prints("before").account("m01", "m02")
	arguments := "echo before"
	if isBefore(f.release, "0.2.0") {
		arguments = "digest " // These stores have no readable line.
	}
	f.root.do("job list m02").prints(done, arguments)
	f.root.do("audit list --machine m02").prints(done, arguments)

	bob.ends(1, "call m01 test.ping").tells("revoked")
	alice.do("run @web,low-1 -o json -- true").account("low-1", "m01", "m02")
	f.root.do("node show n0001").prints("52:54:00:00:00:01")
	f.root.do("map route low-1").prints("low")

	f.root.do("cert sign waits")
	f.startAgent(f.site, "waits")
	f.startAgent(f.site, "new", "--token-file", filepath.Join(f.dir, "token"))
	f.await(6)
	alice.do("call new,waits test.ping -o json").account("new", "waits")
	alice.ends(3, "audit verify --fleet")
}
