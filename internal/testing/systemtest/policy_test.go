//go:build system

package systemtest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/program"
)

const (
	onlyTests  = "- {operators: alice, methods: 'test.*', targets: '*'}\n"
	allRead    = "\n- {operators: '*', read: '*', targets: '*'}\n"
	typingSlip = "- {operators: alice, methods: '*', target: '*'}\n"
)

// ends is do for a command that has another exit status than 0.
func (u *user) ends(status int, line string) *command {
	u.t.Helper()
	return u.run(strings.Fields(line)...).exits(status)
}

func (s *site) reload(d *daemon) *command { return s.root.run("reload", strconv.Itoa(d.pid())) }

func (s *site) removeFile(name string) {
	s.t.Helper()
	if err := os.Remove(filepath.Join(s.dir, name)); err != nil {
		s.t.Fatal(err)
	}
}

func TestFleetPolicyIsInForceOrStatusSaysSo(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	alice, file := s.login("alice"), "overlord/policy.yaml"
	s.root.do("status").prints("none, so every operator may do everything")

	s.write(file, typingSlip)
	s.root.ends(1, "reload").tells(`key "target" is unknown`)
	alice.ends(1, "run m01 -- id").tells("only root on the overlord's host")
	alice.ends(1, "token create --name x").tells("only root on the overlord's host")
	s.root.do("run m01 -- id")
	s.root.ends(3, "status").prints("POLICY", `key "target" is unknown`)
	s.root.sees("events", "overlord-policy")
	s.removeFile(file)
	s.root.do("reload")
	alice.do("run m01 -- id")

	s.write(file, "- {operators: alice, methods: '*,service.lst', targets: '*'}\n")
	s.root.ends(3, "status --strict").prints("has changed and is not in force")
	s.root.do("reload").prints("overlord: reloaded").tells("did you mean service.list?")
	s.root.do("status").prints("policy.yaml, 1 line, in force since").lacks("not in force")
	alice.ends(1, "operator add bob").tells(`"*" does not include`)
	s.write(file, typingSlip)
	s.root.ends(1, "reload")
	s.root.ends(3, "status").prints("the old one stays in use")
	alice.do("run m01 -- id")

	s.write(file, onlyTests)
	s.write("empty.yaml", "guarrd: 5")
	s.root.ends(1, "reload").tells("guarrd")
	alice.ends(1, "run m01 -- id")
	s.root.do("status").prints("CONFIG", "guarrd")
	s.write("empty.yaml", "{guard: 5, log_level: warn, backup: {keep: 3}, presence: {after: 1h}}")
	s.root.do("reload").tells("changes to guard, presence.after are not in force")
	s.root.ends(3, "status --strict").prints("restart the overlord")

	s.removeFile(file)
	s.root.ends(1, "reload").tells("the stored policy stays in force")
	s.overlord.stop()
	s.up()
	alice.ends(1, "token create --name x")
	s.root.do("policy show --text").prints(onlyTests)
	s.root.do("reload --without-policy")
	s.root.do("status").prints("removed on")
	s.root.do("audit list").prints("policy.removed")
	alice.do("token create --name x")
}

func TestFleetRestoreDoesNotDropThePolicy(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	alice := s.login("alice")
	s.write("overlord/policy.yaml", onlyTests)
	s.root.do("reload")
	s.root.ends(1, "reload --without-policy").tells("remove")
	s.overlord.stop()
	copied := exec.Command("sh", "-ec", "mv overlord old; cp -a old overlord; rm overlord/policy.yaml")
	copied.Dir = s.dir
	if out, err := copied.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.up()
	s.overlord.stop()
	s.up() // A second start must not take the missing file for a removal.
	alice.ends(1, "token create --name x").tells("may not call token.create")
	s.root.ends(3, "status --strict").prints("the stored policy stays in force", "dominion reload --without-policy")
	s.root.ends(1, "reload")
	s.root.do("reload --without-policy")
	alice.do("token create --name x")
	s.overlord.stop()
	s.up()
	s.root.do("status").prints("removed on")
}

func TestFleetStandbyHostWithoutTheFileUsesTheStoredPolicy(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 0)
	a, b := p.hosts[0], p.hosts[1]
	a.write("overlord/policy.yaml", onlyTests)
	a.reload(a.overlord).exits(0)
	b.write("overlord/policy.yaml", typingSlip)
	b.reload(b.overlord).exits(1).tells("could not become active")
	b.removeFile("overlord/policy.yaml")
	a.overlord.stop()
	b.overlord.awaitSaid("overlord ready")
	p.alice.ends(1, "token create --name x").tells("may not call token.create")
	p.alice.do("whoami").prints("test.*")
	b.root.ends(3, "status --strict").prints("the stored policy stays in force")
	b.write("overlord/policy.yaml", onlyTests)
	b.reload(b.overlord).exits(0)
	b.root.do("status").prints("in force since")
}

func TestFleetHostThatDiffersIsNamedAndEnrolsNobody(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 0)
	a, b := p.hosts[0], p.hosts[1]
	a.write(policyFile, onlyTests)
	b.write(policyFile, "- {operators: alice, methods: '@admin', targets: '*'}\n")
	a.overlord.stop()
	b.overlord.stop()
	a.up("--store", p.restart[0][1]) // It has lost its rule of autosign.
	b.launch(p.restart[1]...)
	b.awaitStandby()
	a.root.sees("status", b.address+" has a policy file that differs").prints("would enrol nobody after a failover")
	_, token := a.token("web.token", "--name", "web1")

	a.overlord.stop()
	b.awaitStatus("this host enrols nobody")
	p.alice.ends(1, "token list")
	b.root.ends(1, "reload").tells("+- {operators: alice, methods: '@admin'", "--replace-policy")
	for _, agent := range []*daemon{b.minion("m01"), b.minion("web1", "--token-file", token)} {
		agent.awaitSaid("enrols nobody until root has confirmed")
	}

	b.write(policyFile, b.root.do("policy show --text").out.String())
	b.root.do("reload --confirm-admission")
	b.awaitStatus("2 connected")
	p.alice.do("call m01 test.ping")
}

func TestFleetReloadWithoutTheDatabaseTakesEffectAndFails(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	s := newSite(t, program.Today(t))
	s.up("--store", server.Database())
	alice := s.login("alice")

	server.Stop("fast")
	s.write(policyFile, onlyTests)
	s.root.ends(1, "reload").tells("in force on this host, but not stored yet")
	alice.do("whoami").prints("test.*")
	server.Start()
	s.root.sees("audit list", "policy.changed")

	s.removeFile(policyFile)
	s.overlord.stop()
	s.up()
	alice.ends(1, "token create --name x")
}

func TestFleetMachineKeepsThePolicyWhoseFileIsLost(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent := s.minion("m01")
	s.await(1)
	s.write("m01/policy.yaml", "- {operators: root, methods: test.ping, targets: '*'}\n")
	s.reload(agent).exits(0)

	s.removeFile("m01/policy.yaml")
	agent.stop()
	agent = s.minion("m01")
	s.root.sees("events --open", "the last policy stays in force")
	s.root.do("call m01 test.ping")
	s.root.ends(3, "run m01 -- id").tells("denied")

	s.root.do("reload --without-policy", strconv.Itoa(agent.pid()))
	s.root.do("run m01 -- id")
}

func TestFleetStatusNamesMachinesThatRefusedTheirFiles(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent, mid := s.minion("m01", "--config", s.write("minion.yaml", "")), s.sub(s, "mid")
	s.await(2)
	s.write("m01/policy.yaml", typingSlip)
	s.write("minion.yaml", "checks: {user: nobody}")
	s.reload(agent).exits(1).tells("allows everything", "changes to checks.user are not in force")
	mid.write("overlord/minion/policy.yaml", typingSlip)
	mid.root.ends(1, "reload").tells("the overlord's own agent")
	s.root.sees("status", "policy file of m01,mid is not in force").exits(0)
	s.root.sees("status", "configuration file of m01 is not fully in force")
	s.root.do("events").prints("dominion.policy", `key "target" is unknown`)

	mid.removeFile("overlord/minion/policy.yaml")
	mid.root.do("reload")
	s.removeFile("m01/policy.yaml")
	agent.stop()
	s.minion("m01")
	s.until("the problems are gone", func() bool {
		return !strings.Contains(s.root.do("status").out.String(), "not in force")
	})
}

// A unit outlives a downgrade, and a package replaces the program of a daemon that runs.
func TestFleetUnitReloadsReleasedAgent(t *testing.T) {
	t.Parallel()
	today, released := program.Today(t), program.LastRelease(t)
	s := startSite(t, released, 0)
	agent := s.minion("m01")
	s.await(1)
	unit, err := os.ReadFile("../../../packaging/systemd/dominion-minion.service")
	if err != nil {
		t.Fatal(err)
	}
	script := string(regexp.MustCompile(`(?m)^ExecReload=/bin/sh -c '(.*)'$`).FindSubmatch(unit)[1])
	for i, installed := range []string{released, today} {
		cmd := exec.Command("/bin/sh", "-c", strings.NewReplacer("$$", "$", "/usr/local/bin/dominion",
			installed).Replace(script))
		cmd.Env = []string{"MAINPID=" + strconv.Itoa(agent.pid())}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("with %s: %v: %s", installed, err, out)
		}
		s.until("the agent reloads", func() bool { return strings.Count(agent.said(), `"present":false`) == i+1 })
	}
}

func TestFleetSettingsThatCannotWorkGetWarnings(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	file := s.write("overlord/policy.yaml", `- {operators: alice, methods: "*", targets: "*!@db"}
- {operators: bob, methods: "test.*,cert.*", targets: "m01"}
- {operators: carl, methods: "cert.*", targets: "*"}`)
	s.root.do("config check " + file).tells(`line 2: "cert.*" matches only administrative actions`)
	s.root.do("reload").tells("line 1 allows nothing", "@db")
	s.root.ends(3, "status --strict").prints("line 1 allows nothing")
	s.root.do("group set db m01")
	s.root.do("status").lacks("allows nothing")
	s.root.do("group delete db")
	s.root.do("status").prints("line 1 allows nothing")
	for name, head := range map[string]string{"a-minion.yaml": "overlords: [boss]\n", "an-overlord.yaml": ""} {
		s.root.do("config check " + s.write(name, head+"checks: {user: no-such-user}")).tells("warning: checks: user")
		s.root.ends(2, "config check "+s.write(name, head+`checks: {commands: ["check_a 'b'"]}`)).tells(`key "commands"`)
	}
}
