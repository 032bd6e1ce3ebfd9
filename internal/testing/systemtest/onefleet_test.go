//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/text/nameset"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/target"
)

// labelledFleet has web1 at the top, web2 and db1 at the site east, and web3 and db2 at the site deep below that. The
// tokens of web2 and db2 give them env=prod, and the top has the group prod for that label. In a flat fleet, the top
// stands in for both sites.
type labelledFleet struct {
	*site
	east, deep *site
}

var labelledMachines = []string{"db1", "db2", "web1", "web2", "web3"}

// writeOverlordConfig writes overlord.yaml with some keys. No hook of this host runs.
func (s *site) writeOverlordConfig(keys string) string {
	return s.write("overlord.yaml", keys+"\nhooks: {dir: "+s.t.TempDir()+"}\n")
}

// subWith is sub with a program and with keys for overlord.yaml.
func (s *site) subWith(top *site, name, binary, keys string) *site {
	s.t.Helper()
	_, token := top.token(name+".sub", "--role", "overlord", "--name", name)
	low, flags := s.below(name, "--token-file", token)
	low.install(binary)
	low.up(append(flags, "--config", low.writeOverlordConfig(keys))...)
	s.until(name+" is connected", func() bool { return s.machine(name).GetConnected() })
	return low
}

// addSites starts both sites below a running top.
func (f *labelledFleet) addSites(binary, keys string) {
	f.east = f.subWith(f.site, "east", binary, keys)
	f.deep = f.east.subWith(f.site, "deep", binary, keys)
}

func (f *labelledFleet) findOverlord(machine string) *site {
	return map[string]*site{"web1": f.site, "web2": f.east, "db1": f.east, "web3": f.deep, "db2": f.deep}[machine]
}

func (f *labelledFleet) addMachines() {
	checks := makeSiteDir(f.t)
	noError(f.t, os.WriteFile(filepath.Join(checks, "check_ok"), []byte("#!/bin/sh\necho OK\n"), 0o755))

	for _, name := range labelledMachines {
		at, flags := f.findOverlord(name), []string{"--name", name}
		if name == "web2" || name == "db2" {
			flags = append(flags, "--label", "env=prod")
		}
		_, token := at.token(name+".token", flags...)
		config := at.write(name+".yaml", "inventory_skip: [packages, updates, ports]\nchecks_dir: "+checks+"\n")
		at.minion(name, "--token-file", token, "--config", config)
	}
	f.root.do("group set prod * --dynamic --where", `labels.env == "prod"`)
	f.awaitMachines()
}

// awaitMachines waits until an order of the top reaches every machine.
func (f *labelledFleet) awaitMachines() {
	f.until("all machines answer", func() bool {
		return len(listAnswered(f.root.try("call web*,db* test.ping -o jsonl"))) == len(labelledMachines)
	})
}

// listAnswered returns the machines that have answered an order with -o jsonl.
func listAnswered(c *command) []string {
	var names nameset.Set
	for line := range strings.Lines(c.out.String()) {
		var r row
		noError(c.t, json.Unmarshal([]byte(line), &r))
		if r.Status == "answered" {
			names = names.With(r.Machine)
		}
	}
	return names.List()
}

var labelledName = regexp.MustCompile(`\b(web|db)(\d\b|\[[\d,-]+\])`)

// findLabelledNames returns the machines of a labelledFleet that a text names, separated by blanks.
func findLabelledNames(t *testing.T, text string) string {
	var names nameset.Set
	for _, folded := range labelledName.FindAllString(text, -1) {
		some, err := target.Expand(folded)
		noError(t, err)
		names = names.With(some...)
	}
	return strings.Join(names.List(), " ")
}

// The comparison in simtest has all commands that need no processes.
func TestFleetTreeAnswersEveryClientAsAFlatFleet(t *testing.T) {
	t.Parallel()
	needPrograms(t, "ansible-inventory")
	flat, tree := askEveryClient(t, false), askEveryClient(t, true)
	if diff := cmp.Diff(flat, tree); diff != "" {
		t.Errorf("the answers differ (-flat +tree):\n%s", diff)
	}

	for question, answer := range flat {
		for target, want := range map[string]string{"!@prod": "db1 web1 web3", "&@prod": "db2 web2"} {
			if strings.Contains(question, target) && !strings.HasPrefix(question, "changes") && answer != want {
				t.Errorf("in the flat fleet, %s gives %q; want %q", question, answer, want)
			}
		}
	}
}

// askEveryClient starts a fleet, and returns the machines in the answer to each question.
func askEveryClient(t *testing.T, isTree bool) map[string]string {
	s := &assistantSite{site: newSite(t, program.Today(t))}
	noError(t, json.Unmarshal(s.user("assistant").do("mcp setup -o json").out.Bytes(), &s.setup))
	policy := s.write("policy.yaml", peoplesPolicy+s.setup.ReadPolicy)
	s.up("--config", s.writeOverlordConfig("policy: "+policy))
	s.bot, s.bob = s.login("assistant"), s.loginPerson("bob")

	f := &labelledFleet{site: s.site, east: s.site, deep: s.site}
	if isTree {
		f.addSites(s.binary, "")
	}
	f.addMachines()
	s.root.do("call web*,db* agent.inventory")
	f.until("every machine has an inventory", func() bool {
		return s.root.try("inventory web*,db* users root").cmd.ProcessState.Success()
	})
	s.publish(rt.First(s.pin, "{teams: ops, methods: '*', targets: '*'}"))

	assistant, ansible := s.startServer(), s.ansible(s.bob)
	python := s.python(filepath.Join(program.Source(t), "clients/python"))
	getPage, closeConsole := s.bob.openConsole(t)
	defer closeConsole()

	answers := make(map[string]string)
	for _, expr := range []string{"web*,db*!@prod", "web*,db*&@prod"} {
		s.write("fleet.dominion.yml", "plugin: dominion\ntarget: '"+expr+"'\n")
		script := fmt.Sprintf("import dominion; c, t = dominion.Client(), %q; print(list(%%s))", expr)
		texts := map[string]string{
			"Go":              s.callFromGo(expr),
			"Python call":     python.do("-c", fmt.Sprintf(script, `c.call(t, "test.ping").results()`)).word(),
			"Python machines": python.do("-c", fmt.Sprintf(script, "c.machines(t)")).word(),
			"Ansible":         ansible.do("-c", "ansible-inventory --graph").word(),
			"assistant read":  assistant.call("read", fmt.Sprintf(`{"target": %q, "method": "test.ping"}`, expr)).text,
			"assistant list":  assistant.call("machines", fmt.Sprintf(`{"target": %q}`, expr)).text,
			"console":         listLinkedMachines(getPage("/machines?q=" + url.QueryEscape(expr))),
			"inventory":       s.bob.do("inventory " + expr + " users root -o json").word(),
			"changes":         s.bob.do("changes " + expr + " -o json").word(),
			"upgrade":         s.root.do("upgrade " + expr + " --dry-run -o jsonl").word(),
			"roster adopt":    s.bob.do("roster adopt " + expr + " --dry-run -o jsonl").word(),
		}
		for question, text := range texts {
			answers[question+" "+expr] = findLabelledNames(t, text)
		}
	}

	s.write("fleet.dominion.yml", "plugin: dominion\n")
	answers["Ansible's group"] = findLabelledNames(t, ansible.do("-c", "ansible-inventory --graph prod").word())
	request := s.bob.try("request db* terminal.open --async")
	answers["request"] = fmt.Sprint("exit status ", request.cmd.ProcessState.ExitCode())
	s.bob.useStreams(t, "db2")
	return answers
}

// listLinkedMachines returns the links of a console's page that lead to machines.
func listLinkedMachines(page string) string {
	return strings.Join(regexp.MustCompile(`href="/machines/\w+`).FindAllString(page, -1), " ")
}

// callFromGo pings as the examples of the package client do, and returns the machines that answer.
func (s *site) callFromGo(expr string) (machines string) {
	ctx := s.t.Context()
	c, err := s.conn.Target(expr, client.Options{})
	noError(s.t, err)
	job, err := c.Call(ctx, "test.ping", nil)
	noError(s.t, err)
	defer job.Close()

	for r, err := range job.Results() {
		noError(s.t, err)
		if r.Status() == call.Answered {
			machines += r.Machine + " "
		}
	}
	return machines
}

// useStreams wants the commands for a single machine to work without any flag for delegation.
func (u *user) useStreams(t *testing.T, machine string) {
	u.do("check " + machine + " check_ok").prints("OK")
	recorded := u.do("run -t --record " + machine + " -- echo far away")
	u.do("job replay " + recordedJob(recorded.err.String())).prints("far away")
	u.onTerminal("shell", machine, "--env", "HOME="+u.home).shows("# ").types("echo $((6*7))th; exit\r").shows("42th")

	echo := machine + ":" + echoServer(t)
	u.do("connect " + echo).prints("hello")
	forward, local := u.forward(echo)
	defer forward.signal(syscall.SIGINT)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", local)
	noError(t, err)
	defer conn.Close()
	greeting := make([]byte, len("hello"))
	if _, err := io.ReadFull(conn, greeting); err != nil || string(greeting) != "hello" {
		t.Errorf("forward gives %q, %v; want hello", greeting, err)
	}
}
