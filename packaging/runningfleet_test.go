//go:build system

package packaging_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
)

// runningFleet is a fleet of the last release, which an administrator upgrades.
type runningFleet struct {
	t         *testing.T
	network   *box.Network
	top       machine
	overlords []machine // overlords has the top first.
	agents    []machine
	names     []string // names has the agents and the site.
}

// A fleet that was set up by the last release's guides is upgraded by the lines of docs/operate/upgrade.md, while a job
// is open and a schedule is due. Afterwards, the release's archive replaces the overlord.
func TestUpgradeKeepsRunningFleet(t *testing.T) {
	t.Parallel()
	for _, shape := range []string{"flat", "tree"} {
		t.Run(shape, func(t *testing.T) {
			t.Parallel()
			f := startLastRelease(t)
			if shape == "tree" {
				f.addSite()
			}
			f.awaitMachines()
			f.top.run("sudo dominion schedule set tick 'web*,db*' --every 10s --shell -- 'echo >>/run/ticks'")
			f.top.run("sudo dominion backup dominion.tar.gz")
			job := f.startJob()

			for _, overlord := range f.overlords {
				overlord.run(f.readLines("config check"))
				overlord.run(f.readLines("tar -C"))
				f.awaitMachines()
				overlord.run(f.readLines("audit verify"))
				f.awaitScheduledRun()
			}
			f.finishJob(job)

			f.top.run(f.readLines("--canary"), "changed: true")
			f.wantTodaysProgram()
			f.awaitScheduledRun()
			f.top.run("sudo dominion status")
			f.top.exits(map[string]int{"flat": 0, "tree": 3}[shape], "sudo dominion audit verify --fleet")

			f.restoreArchive()
		})
	}
}

func startLastRelease(t *testing.T) *runningFleet {
	f := &runningFleet{t: t, network: box.NewNetwork(t, "bookworm"), names: []string{"web1"}}
	web1 := add(t, f.network, "web1") // The first machine has the bridge, so it must outlive the overlord.
	f.agents = append(f.agents, web1)
	f.top = f.addOverlordHost("dc1")
	web1.run(f.top.line("sudo dominion setup overlord")+"; dominion version", program.LastReleaseVersion(t))
	return f
}

// addOverlordHost boots a machine with the last release's program and units, where its archive puts them.
func (f *runningFleet) addOverlordHost(name string) machine {
	m := add(f.t, f.network, name, tarball)
	m.Copy(program.LastRelease(f.t), "released")
	m.run("sudo install released /usr/local/bin/dominion")

	units, _ := filepath.Glob(filepath.Join(program.LastReleaseSource(f.t), "packaging/systemd/*"))
	for _, unit := range units {
		m.Copy(unit, filepath.Base(unit))
		m.run("sudo install -D -m 644 -t /usr/local/lib/systemd/system " + filepath.Base(unit))
	}
	f.overlords = append(f.overlords, m)
	return m
}

func (f *runningFleet) addSite() {
	site, db1 := f.addOverlordHost("site1"), add(f.t, f.network, "db1")
	token := tokenOf(f.top.run("sudo dominion token create --role overlord --name site1"))
	pin := strings.TrimSpace(f.top.run("sudo dominion pin"))
	db1.run(site.line("(umask 077; echo " + token + " >token)\n" +
		"sudo dominion setup overlord --name site1 --parent 192.0.2.2 --pin " + pin + " --token-file token"))
	f.agents = append(f.agents, db1)
	f.names = append(f.names, "site1", "db1")
}

func (f *runningFleet) readLines(text string) string {
	return blockWith(f.t, "docs/operate/upgrade.md", text)
}

func (f *runningFleet) awaitMachines() {
	f.t.Helper()
	f.top.await("sudo dominion ping " + strings.Join(f.names, ","))
}

// startJob starts a job that runs on each agent until finishJob.
func (f *runningFleet) startJob() (job string) {
	job = f.top.run("sudo dominion run 'web*,db*' --async --timeout 1h --shell -- " +
		"'echo >>/run/ran; until [ -e /run/end ]; do sleep 0.2; done; wc -l /run/ran' 2>/dev/null")
	for _, agent := range f.agents {
		agent.await("test -e /run/ran")
	}
	return strings.TrimSpace(job)
}

func (f *runningFleet) finishJob(job string) {
	for _, agent := range f.agents {
		agent.run("sudo touch /run/end")
	}
	results := f.top.run("sudo dominion job watch -o jsonl " + job)
	if n := strings.Count(results, `"1 /run/ran`); n != len(f.agents) {
		f.t.Errorf("the job has run exactly once on %d machines; want %d:\n%s", n, len(f.agents), results)
	}
}

// awaitScheduledRun waits until each agent has run the schedule again, and the overlord has a complete run.
func (f *runningFleet) awaitScheduledRun() {
	f.t.Helper()
	const newestRun = "sudo dominion schedule show tick | grep -m 1 -o '%d ok; job .*'"
	findRun := fmt.Sprintf(newestRun, len(f.agents))
	f.top.run(findRun + " >run || true")
	for _, agent := range f.agents {
		agent.run("sudo rm -f /run/ticks")
	}

	for _, agent := range f.agents {
		agent.await("test -e /run/ticks")
	}
	f.top.await(findRun + " | grep -vxFf run")
}

// wantTodaysProgram asks each machine's kernel which program the agent runs.
func (f *runningFleet) wantTodaysProgram() {
	digest := strings.Fields(f.top.run("tar -xOf " + tarball + " --wildcards '*/bin/dominion' | sha256sum"))[0]
	for _, name := range f.names {
		f.top.run("sudo dominion run "+name+" --shell -- 'sha256sum /proc/$PPID/exe'", digest)
	}
}

// restoreArchive loses the overlord's host, and restores the last release's archive with today's package.
func (f *runningFleet) restoreArchive() {
	lost, spare := f.top, add(f.t, f.network, "spare", deb)
	spare.Copy(lost.Files+"/dominion.tar.gz", "dominion.tar.gz")
	lost.Kill()

	spare.run(blockWith(f.t, "docs/operate/backup.md", "apt install"), "The overlord dc1 runs")
	f.network.MoveAddress(lost.Box, spare.Box)
	f.top = spare
	spare.await("sudo dominion recover --confirm")
	f.awaitMachines()
}
