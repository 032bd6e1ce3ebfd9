//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

const (
	lineOfAlice = "- {operators: alice, methods: '*', targets: '*!@prod'}\n"
	otherLines  = `- {operators: bob, methods: '@admin', targets: '*'}
- {operators: '*', read: '*', targets: '*'}
- {operators: erin, at: east, methods: '@admin', targets: '*'}
`
	policyOfEast = "[{operators: erin, methods: '*', targets: '*'}, {operators: '*', read: '*', targets: '*'}]"
)

// ruledFleet has web1 and db1 at east, and web2 at west. alice must keep away from the label env=prod.
type ruledFleet struct {
	*site
	east, west *site
	agents     map[string]*daemon
	users      map[string]*user
}

func startRuledFleet(t *testing.T, binary string) *ruledFleet {
	f := &ruledFleet{site: newSite(t, binary), agents: make(map[string]*daemon), users: make(map[string]*user)}
	f.up("--config", f.writeOverlordConfig("policy: "+f.write("policy.yaml", lineOfAlice+otherLines)))
	f.root.do("group set prod * --dynamic --where", `"env" in labels && labels.env == "prod"`)
	f.east = f.subWith(f.site, "east", f.binary, "")
	f.west = f.subWith(f.site, "west", f.binary, "")
	f.enrol("web1", f.east)
	f.enrol("db1", f.east)
	f.enrol("web2", f.west)
	f.awaitKnown("web1,web2,db1")
	for _, name := range []string{"alice", "bob", "erin"} {
		f.users[name] = f.login(name)
	}
	return f
}

// enrol starts an agent again with some overlords, and with a token of the last.
func (f *ruledFleet) enrol(name string, overlords ...*site) {
	last := overlords[len(overlords)-1]
	if agent := f.agents[name]; agent != nil {
		agent.stop()
	}
	_, token := last.token(name+".token", "--name", name)
	flags := []string{"--token-file", token}
	for _, s := range overlords {
		flags = append(flags, "--overlord", s.address)
	}
	f.agents[name] = f.agent(name, flags...)
	last.until(name+" is connected", func() bool { return last.machine(name).GetConnected() })
}

func (f *ruledFleet) order(operator string, at *site, line string) *command {
	return f.users[operator].try(line + " --context " + operator + " --overlord " + at.address)
}

// awaitRights waits until an operator's calls at an overlord reach exactly the allowed ones of some machines.
func (f *ruledFleet) awaitRights(operator string, at *site, machines, allowed string) {
	f.t.Helper()
	f.until(operator+" may call "+allowed+" of "+machines, func() bool {
		var answered []string
		for name := range strings.FieldsSeq(machines) {
			answered = append(answered, listAnswered(f.order(operator, at, "call -o jsonl "+name+" test.ping"))...)
		}
		return slices.Equal(answered, strings.Fields(allowed))
	})
}

// wantDenied gives the fleet no time to catch up.
func (f *ruledFleet) wantDenied(operator string, at *site, machine string) {
	f.t.Helper()
	f.order(operator, at, "call -o jsonl "+machine+" test.ping").tells("denied").lacks("answered")
}

func (f *ruledFleet) reloadWith(policy string) *command {
	f.write("policy.yaml", policy)
	return f.reload(f.overlord)
}

func (f *ruledFleet) rebuild(s *site) {
	s.overlord.kill()
	noError(f.t, os.RemoveAll(s.state))
	_, token := f.token("again.sub", "--role", "overlord", "--name", s.nameAbove, "--replace")
	s.flags[slices.Index(s.flags, "--token-file")+1] = token
	s.up()
}

func TestFleetRestrictionsOfTheTopHoldAtEverySite(t *testing.T) {
	t.Parallel()
	for name, scene := range map[string]func(*ruledFleet){
		"a right is removed while a site is offline":   (*ruledFleet).removeRightOfOfflineSite,
		"a change cannot reach a site":                 (*ruledFleet).missSites,
		"a site and the top are restored":              (*ruledFleet).restoreSiteAndTop,
		"a machine has two routes, and loses one":      (*ruledFleet).moveFromLostSite,
		"a site has its own administrator and policy":  (*ruledFleet).administerSite,
		"a machine is renamed, and another comes back": (*ruledFleet).renameAndReenrol,
		"a site claims the machine of another":         (*ruledFleet).claimForeignMachine,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scene(startRuledFleet(t, program.Today(t)))
		})
	}
	t.Run("a site with its own administrator is upgraded", upgradeAdministeredSite)
}

func (f *ruledFleet) removeRightOfOfflineSite() {
	f.root.do("label set db1 env=prod")
	f.wantDenied("alice", f.east, "db1")
	f.agents["web1"].stop()
	ran := f.ledger("waiting")
	f.users["alice"].do("run web1 --async --wait-for 1h --context alice --overlord "+f.east.address+" --shell --",
		ran.command(0))

	f.east.overlord.stop()
	f.reloadWith(otherLines).exits(3).tells("east").neverTells("west")
	f.wantDenied("alice", f.west, "web2")
	f.root.sees("status", "not confirmed by east")

	f.overlord.stop()
	f.east.up()
	f.enrol("web3", f.east)
	f.awaitRights("bob", f.east, "db1 web3", "db1 web3")
	f.wantDenied("alice", f.east, "db1")
	f.order("alice", f.east, "call -o jsonl web3 test.ping").lacks("answered")
	f.order("bob", f.east, "call -o jsonl web3,db1 -x @prod test.ping").exits(3).tells("web3").lacks("answered")
	f.order("bob", f.east, "machines rename web3 web4").exits(3).tells("needs the top")
	f.east.root.do("job list").prints("open")

	f.up()
	f.until("east has confirmed", func() bool {
		return f.machine("east").GetConnected() && !strings.Contains(f.east.root.do("job list").out.String(), "open")
	})
	f.agents["web1"] = f.agent("web1", "--overlord", f.east.address)
	f.awaitRights("bob", f.east, "web1", "web1")
	if runs := ran.lines(); len(runs) > 0 {
		f.t.Errorf("the order of an operator without a right has run: %q", runs)
	}
}

func (f *ruledFleet) missSites() {
	f.enrol("web1", f.east, f.west)
	f.east.root.do("maintenance set web1 --for 1h --reason disk")
	f.west.root.sees("maintenance list", "disk")
	f.root.do("label set web1 rack=1")

	f.overlord.stop()
	f.east.root.try("label set web1 env=prod").exits(3).tells("overlord did not confirm it")

	f.east.overlord.stop()
	f.write("policy.yaml", otherLines)
	f.up()
	f.root.sees("status", "not confirmed by east,")
}

func (f *ruledFleet) restoreSiteAndTop() {
	revert := f.east.snapshotOverlord()
	f.east.root.do("label set db1 env=prod")
	revert()
	_, token := f.token("recover.sub", "--role", "overlord", "--name", "east")
	f.east.root.do("recover --confirm --token-file " + token)
	f.east.root.do("label list").prints("prod", "db1")
	f.awaitRights("alice", f.east, "db1 web1", "web1")

	revert = f.snapshotOverlord()
	f.root.do("label set web1 env=prod")
	f.reloadWith(strings.Replace(lineOfAlice, "'*!", "'*!web2!", 1) + otherLines).exits(0)
	f.write("policy.yaml", lineOfAlice+otherLines)
	revert()
	f.wantDenied("alice", f.west, "web2")
	f.wantDenied("alice", f.east, "web1")
	f.root.try("recover").prints("web1", "policy")
	f.root.do("recover --confirm")
	f.awaitRights("bob", f.site, "web1", "web1")
	f.wantDenied("alice", f.site, "web1")
	f.wantDenied("alice", f.east, "web1")
}

func (f *ruledFleet) moveFromLostSite() {
	f.east.root.do("label set db1 env=prod")
	f.east.root.do("maintenance set db1 --for 1h --reason disk")
	f.enrol("db1", f.east, f.west)
	f.west.root.sees("maintenance list", "disk")
	f.wantDenied("alice", f.west, "db1")

	f.east.overlord.kill()
	f.enrol("db1", f.west)
	f.root.do("machines remove east")
	f.awaitRights("alice", f.west, "db1 web2", "web2")
	f.wantDenied("alice", f.site, "db1")
	f.root.do("maintenance list").prints("db1", "disk")

	f.root.do("label remove db1 env")
	f.awaitRights("alice", f.west, "db1 web2", "db1 web2")
}

func (f *ruledFleet) administerSite() {
	f.order("erin", f.east, "label set web1 rack=7").exits(0)
	f.order("erin", f.east, "token create --name web7").exits(0)
	f.awaitRights("erin", f.east, "db1 web1 web2", "db1 web1")
	f.wantDenied("erin", f.west, "web2")
	f.wantDenied("erin", f.site, "web1")
	f.order("erin", f.site, "token create --name web7").exits(1).tells("denied")

	f.subWith(f.site, "empty", f.binary, "")
	f.wantDenied("alice", f.site, "empty")
	f.users["alice"].do("call *!@prod test.ping -o json").account("db1", "web1", "web2")

	f.east.overlord.stop()
	f.east.writeOverlordConfig("policy: " + f.east.write("policy.yaml", policyOfEast))
	f.east.up()
	f.awaitRights("erin", f.east, "web1", "web1")
	f.wantDenied("bob", f.east, "web1")
	f.wantDenied("bob", f.site, "web1")

	f.east.writeOverlordConfig("")
	f.east.removeFile("policy.yaml")
	f.rebuild(f.east)
	f.east.root.sees("cert pending", "web1")
	f.east.root.do("cert sign web1")
	f.awaitRights("erin", f.east, "web1", "web1")
	f.wantDenied("bob", f.east, "web1")
	f.east.root.do("label list").prints("rack")
}

func (f *ruledFleet) renameAndReenrol() {
	f.root.do("label set db1,web2 env=prod")
	f.order("bob", f.east, "machines rename db1 db2").exits(0)
	f.awaitRights("bob", f.site, "db2", "db2")
	f.wantDenied("alice", f.site, "db2")
	f.wantDenied("alice", f.east, "db2")

	f.west.root.do("machines remove web2")
	f.agents["web2"].kill()
	noError(f.t, os.RemoveAll(filepath.Join(f.dir, "web2")))
	_, token := f.west.token("again.token", "--name", "web2", "--replace")
	f.agent("web2", "--overlord", f.west.address, "--token-file", token)
	f.awaitRights("bob", f.west, "web2", "web2")
	f.wantDenied("alice", f.west, "web2")

	f.east.overlord.stop()
	f.root.ends(3, "cert revoke web1").tells("east")
	f.east.up()
	f.agents["web1"].awaitSaid("revoked")
}

func (f *ruledFleet) claimForeignMachine() {
	f.root.do("label set db1 secret=topword")
	f.east.root.do("label set db1 env=prod other=eastword")
	key := runTool(f.t, "sqlite3", f.east.state+"/store.db", "SELECT fingerprint FROM certs WHERE name = 'db1'")
	f.west.overlord.stop()
	runTool(f.t, "sqlite3", f.west.state+"/store.db",
		"UPDATE certs SET fingerprint = '"+strings.TrimSpace(key)+"' WHERE name = 'web2'")
	f.west.up()
	f.west.root.do("label set web2 env=prod")
	f.west.root.do("maintenance set web2 --for 1h --reason hostile")
	f.east.root.do("label remove db1 env")

	f.awaitRights("alice", f.site, "db1", "db1")
	f.awaitRights("alice", f.east, "db1", "db1")
	f.east.root.do("maintenance list").lacks("hostile")
	stored := runTool(f.t, "sqlite3", f.west.state+"/store.db", ".dump meta %_rows")
	if !strings.Contains(stored, `"above"`) || strings.Contains(stored, `word"`) {
		f.t.Errorf("west has no copy, or has learnt the labels of db1: %s", stored)
	}
}

// upgradeAdministeredSite upgrades the top and then the site. Nobody's rights change.
func upgradeAdministeredSite(t *testing.T) {
	t.Parallel()
	f := startRuledFleet(t, program.LastRelease(t))
	f.root.do("label set db1 env=prod")
	wantRights := func() {
		f.awaitRights("erin", f.east, "db1 web1 web2", "db1 web1")
		f.order("erin", f.east, "token create --name web7").exits(0)
		f.awaitRights("alice", f.east, "db1 web1", "web1")
		f.awaitRights("bob", f.site, "web2", "web2")
		f.wantDenied("erin", f.site, "web2")
		f.order("erin", f.site, "token create --name web7").exits(1).tells("denied")
	}
	wantRights()

	f.restartToday()
	wantRights()

	f.east.restartToday()
	wantRights()
}
