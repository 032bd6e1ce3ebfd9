//go:build system

package systemtest_test

import (
	"cmp"
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
)

// ansible returns a shell of an operator who has the inventory plugin, ControlPersist and pipelining.
func (s *site) ansible(u *user) *user {
	needPrograms(s.t, "ansible-playbook")
	sockets, err := os.MkdirTemp("", "cp") // a socket's path must be short
	noError(s.t, err)
	s.t.Cleanup(func() { os.RemoveAll(sockets) })
	config := s.write("ansible.cfg", fmt.Sprintf("[defaults]\ninventory_plugins = %s/contrib/ansible\ninventory = %[2]s/fleet.dominion.yml\nforks = 20\n"+
		"interpreter_python = /usr/bin/python3\nremote_tmp = %[2]s/remote-tmp\ntimeout = 120\n[inventory]\nunparsed_is_failed = true\n"+
		"[ssh_connection]\npipelining = true\ncontrol_path_dir = %s\n", program.Source(s.t), s.dir, sockets))
	s.write("fleet.dominion.yml", "plugin: dominion\n")
	sh := u.shell()
	sh.env, sh.hang = append(sh.env, "ANSIBLE_CONFIG="+config, "LC_ALL=C.UTF-8", "PYTHONDONTWRITEBYTECODE=1"), 20*time.Minute
	return sh
}

func TestFleetAnsibleInventory(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := startSite(t, program.Today(t), 3)
	s.root.run("group", "set", "web-front", "m01,m02").exits(0)
	s.root.do("label set m01 rack=a3")
	s.until("the facts are there", func() bool {
		return strings.Contains(s.root.run("minions", "m01", "-o", "json", "--facts").out.String(), "cpu")
	})
	sh := s.ansible(s.login("alice"))
	s.write("fleet.dominion.yml", "plugin: dominion\ntarget: 'm*!m02'\n"+
		"groups: {linux: dominion_facts.cpu.count > 0 and dominion_labels.rack == 'a3'}\n")
	var got struct {
		Web   struct{ Hosts []string } `json:"web_front"`
		Linux struct{ Hosts []string }
	}
	list := sh.run("-c", "ansible-inventory --list").exits(0)
	noError(t, json.Unmarshal(list.out.Bytes(), &got))
	if !slices.Equal(got.Web.Hosts, []string{"m01"}) || !slices.Contains(got.Linux.Hosts, "m01") || strings.Contains(list.out.String(), `"m02"`) {
		t.Errorf("the inventory is %s", list.out)
	}
	s.write("fleet.dominion.yml", "plugin: dominion\ncontext: nosuch\n")
	sh.run("-c", "ansible-inventory --list").exits(1).tells("nosuch")

	// A machine's facts are its own claims, and Ansible must not run a template in them.
	liar := s.write("liar", "#!/bin/sh\necho '"+`{"name":"m01","connected":true,"groups":[],"facts":{"os":"{{ 6 * 7 }}"}}`+"'\n")
	noError(t, os.Chmod(liar, 0o700))
	s.write("fleet.dominion.yml", "plugin: dominion\nprogram: "+liar+"\ncompose: {copied: dominion_facts.os}\n")
	sh.run("-c", "ansible m01 -c local -m debug -a 'msg=<{{dominion_facts.os}}|{{copied}}>'").exits(0).prints("<{{ 6 * 7 }}|{{ 6 * 7 }}>")
}

// A machine and a group may have the same name. Ansible must not take the group's members in place of the machine.
func TestFleetAnsibleNamesakes(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 4)
	for group, members := range map[string]string{"web": "m01,m02", "m02": "m03", "m03": "m03", "m04": "m01"} {
		s.root.run("group", "set", group, members).exits(0)
	}
	s.root.run("group", "set", "db-eu", "m01").exits(0)
	s.root.run("group", "set", "db.eu", "m01").exits(0)
	sh := s.ansible(s.login("alice"))
	s.write("fleet.dominion.yml", "plugin: dominion\ngroups: {second: inventory_hostname == 'm02'}\n")
	list := sh.run("-c", "ansible-inventory --list").exits(0).tells("db.eu is merged with the group db-eu")
	var got map[string]struct{ Hosts, Children []string }
	noError(t, json.Unmarshal(list.out.Bytes(), &got))
	for group, hosts := range map[string]string{
		"web": "m01 m02", "m02": "m03", "m03": "m03", "m04": "m01", "second": "m02", "ungrouped": "m04",
	} {
		if g := got[group]; strings.Join(g.Hosts, " ") != hosts || len(g.Children) > 0 {
			t.Errorf("the group %s has %+v; want only the hosts %s", group, g, hosts)
		}
	}
}

// Ansible runs a template in a host's name on the operator's computer, and a stolen overlord can send any name.
func TestFleetAnsibleRunsNoTemplateInAName(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	sh := s.ansible(s.login("alice"))
	marker := filepath.Join(s.dir, "ran")
	hostile := fmt.Sprintf(`m{{lookup("pipe","touch %s")}}`, marker)

	// The module debug opens no connection, and false stands in for ssh in any case.
	showHosts := func() *command {
		t.Helper()
		c := sh.run("-c", "ANSIBLE_SSH_EXECUTABLE=false ansible all -m debug -a 'msg={{inventory_hostname}}'")
		if _, err := os.Stat(marker); err == nil {
			t.Fatalf("Ansible has run the command in a machine's name:\n%s", c.out)
		}
		return c.exits(0).prints("m01 | SUCCESS").lacks("lookup")
	}

	stolen := s.minion("m02")
	s.await(2)
	stolen.stop()
	s.overlord.stop()
	db, err := sql.Open("sqlite", filepath.Join(s.state, "store.db"))
	noError(t, err)
	for _, table := range []string{"minions", "certs"} {
		_, err := db.Exec("UPDATE "+table+" SET name = ? WHERE name = 'm02'", hostile)
		noError(t, err)
	}
	noError(t, db.Close())
	s.up()

	showHosts().tells("left out an invalid entry")
	s.root.run("minions").exits(0).prints("m01").tells("left out an invalid entry", "Minion.name")

	// The plugin checks the names too, even if the program passes them on.
	rows := fmt.Sprintf(`{"name":"m01","connected":true,"groups":["web",%[1]q]}
{"name":%[1]q,"connected":true,"groups":[]}`, hostile)
	careless := s.write("careless", "#!/bin/sh\necho '"+rows+"'\n")
	noError(t, os.Chmod(careless, 0o700))
	s.write("fleet.dominion.yml", "plugin: dominion\nprogram: "+careless+"\n")
	showHosts().tells("left out a machine", "left out a group")
}

func TestFleetAnsiblePlaybook(t *testing.T) {
	night.Only(t)
	t.Parallel()
	ways := []string{"mitogen", "tunnel", "plain"}
	if partner.Dir() != "" {
		ways = ways[1:] // Debian's Mitogen supports only the Ansible of its time.
	}
	comparePlaybook(t, 2, ways...)
}

// readMitogenSettings returns the variables of Ansible that the manual sets in ansible.cfg.
func readMitogenSettings(t *testing.T) (variables string) {
	t.Helper()
	page := fileText(t, "../../../docs/daily/shell.md")
	for _, m := range regexp.MustCompile(`(?m)^(strategy\w*) = (\S+)$`).FindAllStringSubmatch(page, -1) {
		variables += "ANSIBLE_" + strings.ToUpper(m[1]) + "=" + m[2] + " "
	}
	if !strings.Contains(variables, "STRATEGY=mitogen") {
		t.Fatalf("the manual sets %q; want a strategy of Mitogen", variables)
	}
	return variables
}

// comparePlaybook runs testdata/playbook.yml in the given ways: "plain" ssh, through a "tunnel", or with "mitogen"
// through one. It wants the same changes and recap, and returns the total time of each way. The machines share one
// sshd, and each has a directory of its own.
func comparePlaybook(t *testing.T, machines int, ways ...string) map[string]time.Duration {
	s := startSite(t, program.Today(t), machines)
	alice := s.login("alice")
	sh, login := s.ansible(alice), s.sshd()+" HostName 127.0.0.1\n"
	s.write("plain.conf", login+" StrictHostKeyChecking accept-new\n")
	tunnel := alice.run("ssh-config").exits(0).out.String() + login
	s.write("tunnel.conf", tunnel)
	s.write("mitogen.conf", tunnel)
	settings := map[string]string{"mitogen": readMitogenSettings(t)}
	playbook, err := filepath.Abs("testdata/playbook.yml")
	noError(t, err)
	if ways[0] == "mitogen" { // It accepts no new host key. The manual has this step.
		sh.run("-c", `ANSIBLE_SSH_ARGS="-F $PWD/tunnel.conf" ANSIBLE_STRATEGY=linear ansible all -m ping`).exits(0)
	}
	took, first := map[string]time.Duration{}, ""
	for i, way := range ways { // each run has its own connections and its own folder
		c := sh.run("-c", settings[way]+fmt.Sprintf(`ANSIBLE_SSH_ARGS="-F $PWD/%[1]s.conf -o ControlMaster=auto -o ControlPersist=60s" ANSIBLE_SSH_CONTROL_PATH='%%(directory)s/%[2]d-%%%%n' `+
			`ansible-playbook -e base=$PWD/run%[2]d %s`, way, i, playbook)).exits(0)
		took[way] += c.took
		t.Logf("%d machines, %s: %s", machines, way, c.took.Round(time.Millisecond))
		_, recap, _ := strings.Cut(c.out.String(), "PLAY RECAP")
		if first = cmp.Or(first, recap); recap != first || strings.Count(recap, "ok=30 ") != machines {
			t.Errorf("%s: the recap is%s\nand in the first run%s", way, recap, first)
		}
		sh.run("-c", `list() { (cd $1; find . -printf '%p %y %m %l\n' | sort); }; diff -r run0 $0 && [ "$(list run0)" = "$(list $0)" ]`, fmt.Sprint("run", i)).exits(0)
	}
	for _, machine := range []string{"m01", fmt.Sprintf("m%02d", machines)} {
		s.root.run("audit", "list", "--machine", machine, "--method", "tunnel.connect").exits(0).prints("operator/alice")
	}
	return took
}
