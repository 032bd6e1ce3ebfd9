//go:build system

package systemtest_test

import (
	"path/filepath"
	"testing"
	"time"
)

// Timed orders, rules, events, redactions, recordings, nodes, hooks and the cluster's master outlast an upgrade.
func TestFleetUpgradeKeepsWork(t *testing.T) {
	storedCase{name: "work", since: "0.2.0", fill: fillWork, check: checkWork}.run(t)
}

func fillWork(f *storedFleet) {
	web := f.serveWeb(nil)
	f.startTop(provisioning)
	f.startLow("")
	candidate := f.write("m01.yaml", string(readFile(f.t, f.config))+"confd: {listen: '127.0.0.1:1814'}\n")
	m01 := f.startAgent(f.site, "m01", "--config", candidate)
	low1 := f.startAgent(f.low, "low-1")
	f.low.await(1)
	f.await(2)

	for _, line := range []string{
		"hook add webhook " + web.URL + " --config overlord.yaml",
		"map build", "group set web m* --dynamic", "rule set @web kept --when true --every 1s", "cluster set-master m01",
		"node add 52:54:00:00:00:01,52:54:00:00:00:02 n0001 --group racks",
		"node set n0001 ip=192.0.2.11 boot=local desc=spare bmc=ipmi://{name}-bmc bmc_user=admin",
		"node set n0001 bmc_password=@" + f.write("password", "calvin"),
	} {
		f.root.do(f.respell(line))
	}
	f.root.sees("events --open", "kept")
	redacted := f.root.do("run m01 -o json --comment ticket-7 -- true swordfish").account("m01").Job
	f.root.do("audit redact " + f.remember("redacted", redacted))
	f.remember("recorded", recordedJob(f.root.do("run -t --record m01 -- echo on the record").err.String()))

	timed := f.root.do("run --delegate m01,low-1 --at +2h --shell --", f.ledger("runs").command(0)).word()
	cancelled := f.root.do("run m01 --at +2h --shell --", f.ledger("never").command(0)).word()
	m01.awaitSaid(f.remember("timed", timed), f.remember("cancelled", cancelled))
	low1.awaitSaid(timed)

	f.until("the alert arrives", func() bool { return web.Has("kept") })
	f.awaitNoAlertWaits("--config", "overlord.yaml")
	f.notes.Values = f.listWork()
}

func (f *storedFleet) listWork() []string {
	return f.values("rule list", "node show n0001", "group show web", "cert list", "hook list --config overlord.yaml")
}

func checkWork(f *storedFleet) {
	web := f.serveWeb(nil)
	f.upgradeTop()
	f.upgradeLow()
	f.startAgent(f.site, "m01", "--config", filepath.Join(f.dir, "m01.yaml"))
	f.startAgent(f.low, "low-1")
	f.low.await(1)
	f.await(2)

	f.wantValues(f.listWork())
	f.root.do("events --open").prints("kept")
	f.root.do("cluster show").prints("m01")
	f.root.do("job replay " + f.recall("recorded")).prints("on the record")
	f.root.do("audit show "+f.recall("redacted")).lacks("swordfish", "ticket-7")
	f.root.do("job list").lacks("swordfish")
	f.root.do("rule set @web added --when true --every 1s")
	f.until("the new rule's alert arrives", func() bool { return web.Has("added") })

	runs := f.ledger("runs")
	f.root.do("job cancel " + f.recall("cancelled")).prints("1 skipped")
	runs.once(0)

	f.overlord.stop()
	f.low.overlord.stop()
	f.clock.Pass(2 * time.Hour)
	f.until("both have run the timed order", func() bool { return len(runs.lines()) == 2 })
	f.up()
	f.low.up()
	f.root.do("job watch " + f.recall("timed")).prints("low-1,m01 (2)")
	runs.once(2)
	f.ledger("never").once(0)
	f.root.ends(3, "audit verify --fleet")
}
