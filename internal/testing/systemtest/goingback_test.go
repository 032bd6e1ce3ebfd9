//go:build system

package systemtest_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// upgradeWithCopy follows docs/operate/upgrade.md. goBack puts the copy and the last release's program back.
func (s *site) upgradeWithCopy() (goBack func()) {
	s.overlord.stop()
	s.shell("cp -a overlord overlord.before")
	s.install(program.Today(s.t))
	s.up()

	return func() {
		s.overlord.stop()
		s.shell("rm -r overlord; mv overlord.before overlord")
		s.install(program.LastRelease(s.t))
		s.launch()
		s.root.sees("recover", "restored")
	}
}

// The sites follow the top's policy, labels and maintenances while the overlords go back one by one.
func TestFleetGoingBackLeavesNoRightOpen(t *testing.T) {
	t.Parallel()
	f := startRuledFleet(t, program.LastRelease(t))
	putTopBack, putEastBack := f.upgradeWithCopy(), f.east.upgradeWithCopy()
	f.west.restartToday()
	f.awaitRights("bob", f.site, "db1 web1 web2", "db1 web1 web2")
	f.root.do("label set db1 env=prod")
	f.wantDenied("alice", f.east, "db1")

	putTopBack()
	f.await(2)
	f.root.do("recover --confirm")
	f.awaitRights("bob", f.site, "db1 web1 web2", "db1 web1 web2")
	f.awaitRights("alice", f.east, "db1 web1", "web1")
	f.root.do("maintenance set web1 --for 1h --reason disk")
	f.order("bob", f.east, "run web1 -o jsonl -- true").lacks("answered")
	f.reloadWith(otherLines).exits(0)
	f.wantDenied("alice", f.east, "web1")
	f.wantDenied("alice", f.west, "web2")

	putEastBack()
	f.order("alice", f.east, "call -o jsonl web1 test.ping").lacks("answered")
	_, token := f.token("recover.sub", "--role", "overlord", "--name", "east")
	f.east.root.do("recover --confirm --token-file " + token)
	f.awaitRights("bob", f.east, "db1 web1", "db1 web1")
	f.wantDenied("alice", f.east, "web1")
}

// relabelAsUnsupported returns a copy of the last release's program that reports the version of an unsupported one.
func relabelAsUnsupported(t *testing.T) string {
	version := []byte(program.LastReleaseVersion(t))
	older := fmt.Appendf(nil, "0.6.%0*d", len(version)-len("0.6."), 0) // The length must stay.
	path := filepath.Join(t.TempDir(), "dominion")
	content := bytes.ReplaceAll(readFile(t, program.LastRelease(t)), version, older)
	noError(t, os.WriteFile(path, content, 0o755))
	return path
}

// An unsupported top would never replace the copies of its policy. So no site below it serves an operator, also after
// a restart without a link, until the top is upgraded.
func TestFleetSitesBelowAnUnsupportedTopServeOnlyRoot(t *testing.T) {
	t.Parallel()
	const refusal = "an overlord above it runs a release before"
	f := startRuledFleet(t, program.Today(t))
	deep := f.east.subWith(f.site, "deep", f.binary, "")
	f.enrol("web3", deep)
	f.enrol("web4", f.site)
	f.awaitRights("alice", deep, "web3", "web3")

	f.overlord.stop()
	f.binary = relabelAsUnsupported(t)
	f.launch()
	f.agents["web4"].awaitSaid("or later is required; upgrade it")
	f.write("policy.yaml", otherLines)
	sites := map[string]*site{"web1": f.east, "web3": deep}
	for machine, s := range sites {
		s.root.sees("status", refusal)
		f.order("alice", s, "call -o jsonl "+machine+" test.ping").exits(1).tells(refusal)
		s.root.do("machines").prints(machine)
	}

	f.overlord.stop()
	f.east.overlord.stop()
	f.east.launch()
	f.east.answers()
	f.order("alice", f.east, "call -o jsonl web1 test.ping").exits(1).tells(refusal)

	f.install(program.Today(t))
	f.up()
	for machine, s := range sites {
		f.awaitRights("bob", s, machine, machine)
		f.wantDenied("alice", s, machine)
	}
	f.awaitRights("bob", f.site, "web4", "web4")
}

func TestFleetPeersOfAnUnsupportedReleaseAreRefused(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.binary = relabelAsUnsupported(t)
	s.minion("m01")
	s.root.sees("status", "refused for a release before")
	s.root.ends(3, "call m01 test.ping")
}
