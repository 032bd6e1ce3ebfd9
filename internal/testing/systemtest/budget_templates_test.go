//go:build system && bench

package systemtest_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/program"
)

// Each agent has its own directory under one path. Ansible reaches all machines through one sshd, so its paths have
// the machine's name. It gathers no facts, and has its connections open.
func TestBenchTemplateBesideAnsible(t *testing.T) {
	machines := budget.Size(50, 3)
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*")
	s.config = s.write("minion.yaml", "inventory_skip: [updates]")
	rooms := newRooms(s)
	for i := range machines {
		rooms.minion(fmt.Sprintf("m%02d", i+1), "", s.address)
	}
	s.await(machines)

	alice := s.login("alice")
	sh := s.ansible(alice)
	sh.env = append(sh.env, "ANSIBLE_SSH_ARGS=-F "+s.dir+"/warm -o ControlMaster=auto -o ControlPersist=10m",
		"ANSIBLE_SSH_CONTROL_PATH=%(directory)s/%%n")
	s.write("warm", s.sshd()+" HostName 127.0.0.1\n StrictHostKeyChecking accept-new\n")
	s.write("hosts", fmt.Sprintf("m[01:%02d]\n", machines))
	s.write("app.conf", "node {{ .name }}\nversion {{ .vars.version }}\n")
	s.write("app.conf.j2", "node {{ inventory_hostname }}\nversion {{ version }}\n")
	s.write("play.yml", strings.ReplaceAll(`
- hosts: all
  gather_facts: false
  tasks:
    - template: {src: app.conf.j2, dest: "DIR/{{ inventory_hostname }}.room/ansible.conf", validate: "grep -q node %s"}
      notify: apply
  handlers:
    - name: apply
      shell: echo >>DIR/{{ inventory_hostname }}.room/ansible.applied
`, "DIR", s.dir))

	p := peers{t: t, site: s, machines: machines, operator: alice, sh: sh}
	listWays := func(version string) []string {
		return []string{
			fmt.Sprintf("dominion copy app.conf 'm*:%[1]s/' --template --var version=%[2]s --validate 'grep -q node %%s' "+
				"--apply 'echo >>%[1]s/app.applied'", rooms.name, version),
			"ansible-playbook -i hosts play.yml -e version=" + version,
		}
	}
	p.compare(comparison{rounds: 1, ways: listWays("first")}) // This opens the connections.
	alice.do("call m* agent.inventory")

	changed := p.compare(comparison{rounds: 3, ways: listWays("ROUND")})
	last := fmt.Sprint(budget.Rounds(3) - 1)
	unchanged := p.compare(comparison{rounds: 3, ways: listWays(last)})
	for i := range machines {
		wantTemplateApplied(t, rooms, fmt.Sprintf("m%02d", i+1), last)
	}

	for work, took := range map[string][]time.Duration{"a change": changed, "no change": unchanged} {
		work = fmt.Sprintf("`copy --template` on %d machines, %s", machines, work)
		budget.Peers.Compare(t, work, took[0], "Ansible", took[1], 0.1)
	}
}

// wantTemplateApplied expects the same file from both tools, and one action for each change.
func wantTemplateApplied(t *testing.T, rooms *rooms, machine, version string) {
	t.Helper()
	for _, tool := range []string{"app", "ansible"} {
		path := rooms.of(machine) + "/" + tool
		actions, _ := os.ReadFile(path + ".applied")
		got, want := fileText(t, path+".conf"), fmt.Sprintf("node %s\nversion %s\n", machine, version)
		if got != want || len(actions) != 1+budget.Rounds(3) {
			t.Errorf("%s.conf has %q after %d actions; want %q", path, got, len(actions), want)
		}
	}
}
