//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"dominion/internal/front/document"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/target"
)

const (
	openLine = "{operators: '*', methods: '*', targets: '*'}"
	// With these lines alice has no right of her own that becomes root.
	guardedLines = `{operators: '*', methods: '@look', targets: '*'}, {operators: bob, methods: agent.adopt, targets: '*'},
  {operators: '*', methods: '*', targets: '*', approvals: 1, approvers: ops},
  {operators: safe, methods: '*', targets: '*', emergency: true}`
)

// rosterSite is a site whose machines db1 and web1 have a roster.
type rosterSite struct {
	*site
	version    *roster.Version
	alice, bob *user
	agents     map[string]*daemon
}

func newRosterSite(t *testing.T, lines string, others ...string) *rosterSite {
	return startWithRoster(newSite(t, program.Today(t)), lines, others...)
}

func startWithRoster(empty *site, lines string, others ...string) *rosterSite {
	s := &rosterSite{site: empty, agents: map[string]*daemon{}}
	rights := s.write("policy.yaml", "- {operators: '*', methods: '*,overlord.schedules', targets: '*'}"+allRead)
	s.up("--autosign", "*", "--config", s.write("overlord.yaml", "policy: "+rights))
	for _, name := range []string{"db1", "web1"} {
		s.agents[name] = s.startConfigured(name)
	}
	s.alice, s.bob = s.loginPerson("alice"), s.loginPerson("bob")
	s.version = s.publish(rt.First(s.pin, lines, others...))
	s.await(2)
	s.bob.do("roster adopt *")
	return s
}

// startConfigured starts an agent with a configuration file of its own, which an adoption changes.
func (s *site) startConfigured(name string) *daemon {
	s.shell("touch " + name + ".yaml")
	return s.minion(name, "--config", name+".yaml")
}

func (s *site) loginPerson(name string) *user {
	u := s.login(name)
	rt.WriteKey(u.home, name)
	return u
}

func (s *site) publish(v *roster.Version) *roster.Version {
	s.t.Helper()
	_, err := s.conn.ProposeRoster(s.t.Context(), nil, v)
	noError(s.t, err)
	return v
}

// readKey returns a text from a command's JSON.
func (c *command) readKey(key string) string {
	var doc map[string]any
	noError(c.t, json.Unmarshal(c.out.Bytes(), &doc))
	return fmt.Sprint(doc[key])
}

// awaitProtection takes the folded machines of each state.
func (s *site) awaitProtection(want map[string]string) {
	s.t.Helper()
	s.until(fmt.Sprint("roster status shows ", want), func() bool {
		var doc document.RosterStatus
		noError(s.t, json.Unmarshal(s.root.do("roster status -o json").out.Bytes(), &doc))
		got := map[string]string{}
		for _, m := range doc.Machines {
			before, _ := target.Unfold(got[m.State])
			got[m.State] = target.Fold(append(before, m.Names...))
		}
		return maps.Equal(got, want)
	})
}

func TestFleetRosterInFiveCommandsWithOneTouch(t *testing.T) {
	t.Parallel()
	const token = "/usr/lib/openssh/regress/misc/sk-dummy/sk-dummy.so"
	if !fleettest.Exists(token) {
		t.Skip("SKIPPED: openssh-tests is not installed")
	}
	s := startSite(t, program.Today(t), 0)
	for i := range 20 {
		s.startConfigured(fmt.Sprintf("m%02d", i+1))
	}
	alice, bob, touches, ran := s.login("alice"), s.login("bob"), s.ledger("touches"), s.ledger("ran")
	// OpenSSH starts this helper for each operation of a token.
	helper := s.executable("helper", []byte("#!/bin/sh\necho x >>"+touches.path+"\nexec /usr/lib/openssh/ssh-sk-helper\n"))
	alice.env = append(alice.env, "SSH_SK_PROVIDER="+token, "SSH_SK_HELPER="+helper)
	bob.env = append(bob.env, "SSH_AUTH_SOCK=agent")
	s.process("ssh-agent", "env", "SSH_SK_HELPER="+helper, "ssh-agent", "-D", "-a", "agent", "-P", token).
		awaitSaid("SSH_AUTH_SOCK")
	s.shell(`k="ssh-keygen -q -w ` + token + ` -N"; $k '' -t ed25519-sk -f a; $k '' -t rsa -b 2048 -f b
		$k '' -t ecdsa -f s; SSH_AUTH_SOCK=agent ssh-add b; rm b`)
	s.await(20)
	const begin = "roster init --keeper alice=a.pub --keeper bob=b.pub --quorum 2"
	alice.run(strings.Fields(begin)...).exits(2).tells("spare")

	alice.do(begin + " --keeper safe=s.pub").prints("needs 1 more of: bob, safe").tells("no longer accept orders " +
		"from: root")
	bob.onTerminal("roster", "sign").shows("signed by alice").shows("[y/N]").types("y\n").exits(0)
	alice.do("roster adopt * --canary 1,100%")
	alice.do("roster status").prints("m[01-20] (20): version 1\n", "become root on", "without approval")

	before := len(touches.lines())
	alice.do("run * --shell --comment password=hunter2 --", ran.command(0)).tells("touch your security key")
	s.shell("SSH_AUTH_SOCK=agent ssh-add -S " + token + " a; rm a")
	alice.env = append(alice.env, "SSH_AUTH_SOCK=agent")
	if alice.do("call * test.ping --batch 5"); len(touches.lines()) != before+2 {
		t.Errorf("two orders took %d touches", len(touches.lines())-before)
	}
	s.root.run("run", "*", "--shell", "--", ran.command(0)).exits(3).tells("personal signature")
	ran.once(20)

	alice.env = append(alice.env, "EDITOR=false")
	told := strings.Fields(strings.Split(alice.run("roster", "edit").exits(1).err.String(), "--file ")[1])
	bob.env = append(bob.env, "EDITOR=sed -i 's/# db:/db:/'")
	bob.do("roster edit").tells(`+  db: "db*"`).prints("needs 1 more")
	s.write("draft", bob.do("roster show --draft").out.String())
	s.shell("ssh-keygen -Y sign -n dominion-roster -f s draft")
	editor := s.write("editor", `touch opened; while [ -e opened ]; do sleep 0.1; done; echo '# mine' >>"$1"`)
	alice.env = append(alice.env, "EDITOR=sh "+editor)
	overtaken := alice.start("roster", "edit")
	s.until("the editor is open", func() bool { return fleettest.Exists(s.dir + "/opened") })
	bob.do("roster sign --signature draft.sig").prints("version 2 is in force")
	s.shell("rm opened")
	overtaken.exits(1).tells("version 2 took effect while you were editing; your edits are saved in")
	s.awaitProtection(map[string]string{"protected": "m[01-20]"})
	alice.do("roster show --save proof")
	s.shell(`cd proof; for k in bob safe; do
		ssh-keygen -Y verify -f allowed_signers -I $k -n dominion-roster -s $k.sig <roster.yaml; done`)
	bob.run("roster", "edit", "--file", told[0]).exits(2).
		tells("would undo")
	s.root.do("token create --install").prints("--roster", alice.do("roster show -o json").readKey("digest"))
}

func TestFleetRosterCoversEveryKindOfWork(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	ran := s.ledger("ran")
	s.alice.do("copy " + s.write("a", "text") + " db1:" + s.dir + "/b")
	s.alice.do("fetch db1:" + s.dir + "/b fetched")
	s.alice.do("steps " + s.write("steps.yaml", "- call: test.ping\n- run: 'true'") + " *")
	s.alice.onTerminal("run", "-t", "db1", "--shell", "--", "echo $((6*7))").shows("42").exits(0)
	s.root.ends(1, "rule set * always --when true").tells("nowhere")
	s.root.ends(1, "schedule set often db1 --every 300d -- true").tells("will not run anywhere")
	s.until("status names both", func() bool { return strings.Count(s.noticesOf("unsigned"), "\n") == 2 })
	s.alice.run("rule", "set", "*", "more", "--when", "false").exits(1).tells("rule sign")
	s.alice.run("schedule", "sign", "often").exits(1).tells("not signed with one of your keys")
	s.alice.do("rule sign --yes *")
	s.alice.do("schedule set often db1 --every 10s -- sh -c", ran.command(0))
	s.alice.do("schedule sign often")
	s.until("rule and schedule work", func() bool {
		return len(ran.lines()) > 0 && strings.Contains(s.root.do("events").out.String(), " always ")
	})
	job := s.alice.run("call", "db1", "test.fail", "-o", "json").exits(3).readKey("job")
	s.alice.run("job", "rerun", job).exits(2).tells("must specify the method yourself")
	s.alice.do("minions rename web1 web2")
	s.awaitProtection(map[string]string{"protected": "db1,web2"})
	next := s.write("next", strings.Replace(string(s.version.Text), rt.KeyOf("alice"), rt.KeyOf("new"), 1))
	digest := s.bob.do("roster edit -o json --file " + next).tells("alice loses a key").prints("keys of version 1").
		readKey("digest")
	s.bob.do("roster sign --yes --key", rt.WriteKey(s.dir, "safe"), digest)
	s.until("status names both again", func() bool { return strings.Count(s.noticesOf("unsigned"), "\n") == 2 })
}

func TestFleetRemovedPersonIsNeitherHalfGoneNorMisled(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine, "carol")
	s.setPolicy("- {operators: '*', methods: '*', read: '*', targets: 'db*'}")
	carol := s.loginPerson("carol")
	carol.do("roster status").prints("protected")
	next := s.write("next", strings.Replace(string(s.version.Text), "  carol:", "  # carol:", 1))
	edit := s.bob.do("roster edit -o json --file " + next).tells("a key of carol STAYS VALID, because it is also " +
		"listed for safe")
	s.alice.do("roster sign --yes", edit.readKey("digest")).tells("STAYS VALID")
	carol.run("roster", "status").exits(1).tells("only the people listed in it")
	carol.run("run", "db1", "--", "true").exits(1).tells("roster")
}

func TestFleetRosterNamesTheMachinesThatItLeavesOpen(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	low := s.sub(s.site, "low")
	low.startConfigured("low-1")
	s.minion("open1")
	s.await(4)
	low.await(1)
	s.root.do("map build")
	s.bob.do("roster adopt --delegate * -x open1")
	s.awaitProtection(map[string]string{"protected": "db1,low,low-1,web1", "unprotected": "open1"})
	s.root.do("status").prints("the roster does not protect open1")
	s.root.do("run open1 -- true")
	low.root.run("run", "low-1", "--", "true").exits(1)
	s.alice.do("call --delegate * test.ping")
	s.publish(rt.Next(s.version, "exempt", "open*"))
	s.approve(s.alice.start("run", "--delegate", "open1,low-1", "--", "true")).exits(0)
}

func TestFleetDamagedRosterRefusesUntilItIsMended(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.publish(rt.Next(s.version, "exempt", "a"))
	s.alice.do("call * test.ping")
	s.root.do("roster forget --yes")
	for _, damage := range []string{"truncate -s 100 roster", ": >roster", "rm roster"} {
		s.agents["db1"].stop()
		s.await(1)
		s.shell(": >db1.yaml; cd db1; " + damage)
		s.agents["db1"] = s.startConfigured("db1")
		s.await(2)
		for _, u := range []*user{s.root, s.alice} {
			u.run("call", "db1", "test.ping").exits(3).tells("roster is damaged")
		}
	}
	s.publish(s.version) // An older version must not take its place.
	s.root.run("call", "db1", "test.ping").exits(3).tells("roster is damaged")
	s.root.do("status").prints("db1 cannot use or store the roster")
	s.alice.do("call * test.ping") // Her program brings the newer one.
	s.write("new1.yaml", "roster: "+s.version.Digest)
	s.startConfigured("new1")
	s.awaitProtection(map[string]string{"protected": "db1,new1,web1"})
}

func TestFleetKeepersMoveMachinesToANewRoot(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.agents["db1"].stop()
	s.publish(rt.Next(s.version, "exempt", "a"))
	s.alice.do("call web1 test.ping")
	s.shell("truncate -s 0 home-alice/.config/dominion/known_rosters/*/1")
	s.alice.do("roster status")           // It mends that file.
	s.root.do("cert revoke operator/bob") // The thief's list must not outlast his root key.
	s.root.do("cert revoke web1")
	s.overlord.stop()

	next := newSite(t, s.binary)
	next.address = s.address
	next.up()
	for name, u := range map[string]*user{"alice": s.alice, "bob": s.bob} {
		token := next.write(name, next.root.do("operator add "+name).word())
		u.do("login --context new --overlord " + next.address + " --pin " + next.pin + " --token-file " + token + " " + name)
	}
	s.bob.do("roster sign --yes " + s.alice.do("roster move -o json").readKey("digest")).tells("CHANGES THE ROOT KEYS")
	for i, name := range []string{"web1", "db1"} {
		if name == "db1" {
			s.startConfigured(name)
		}
		s.until(name+" asks", func() bool { return strings.Contains(next.root.do("cert pending").out.String(), name) })
		next.root.do("cert sign " + name)
		next.await(i + 1)
	}
	s.bob.do("run * -- true")
	next.root.run("run", "*", "--", "true").exits(3)
	next.awaitProtection(map[string]string{"protected": "db1,web1"})
	s.bob.do("audit verify --fleet")
	next.root.run("audit", "verify", "--fleet").exits(1).tells("2 machines refused the order")
	next.root.do("roster status").lacks("nothing in its configuration")
	next.root.do("cert revoke operator/alice")
	s.agents["db1"].awaitSaid(`"revocation list accepted"`)

	next.overlord.stop()
	noError(t, os.Truncate(s.agents["db1"].log, 0))
	s.launch()
	s.answers()
	s.agents["db1"].awaitSaid("not the one that is pinned")
	s.root.run("ping", "db1").exits(3)
}
