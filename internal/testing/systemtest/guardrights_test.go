//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

const (
	writesOnly   = "- {operators: alice, methods: 'copy.put,file.*,overlord.schedules', targets: '*'}\n"
	runsCommands = "- {operators: alice, methods: command.run, targets: '*'}\n"
)

// guardProbe changes a file with commands that leave a mark.
type guardProbe struct {
	*site
	path, command string
}

func newGuardProbe(s *site) guardProbe {
	p := guardProbe{site: s, path: filepath.Join(s.dir, "written"), command: "touch " + filepath.Join(s.dir, "ran")}
	s.write("app.conf", "new\n")
	s.write("steps.yaml", fmt.Sprintf("- {copy: app.conf, to: %s, with: {validate: %s}}", p.path, p.command))
	return p
}

// listOrders returns each way to have a machine run the command now.
func (p guardProbe) listOrders(machine string) [][]string {
	orders := [][]string{{"steps", "steps.yaml", machine}}
	for _, field := range []string{"validate", "apply"} {
		orders = append(orders, []string{"copy", "app.conf", machine + ":" + p.path, "--" + field, p.command})
		for _, method := range []string{"file.write", "file.append", "file.block"} {
			orders = append(orders, []string{"call", machine, method, p.path, "content=x", field + "=" + p.command})
		}
	}
	return orders
}

// wantRefused expects that each order fails with some texts, and that a copy without a guard still works.
func (p guardProbe) wantRefused(u *user, machine string, status int, texts ...string) {
	p.t.Helper()
	for _, words := range p.listOrders(machine) {
		u.run(words...).exits(status).tells(texts...)
	}
	p.wantUntouched()
	u.do("copy app.conf " + machine + ":" + p.path + ".plain")
}

func (p guardProbe) wantUntouched() {
	p.t.Helper()
	p.shell("test ! -e ran; test ! -e written")
}

// wantRun expects that the command has run, and removes the traces.
func (p guardProbe) wantRun() {
	p.t.Helper()
	p.shell("rm ran written")
}

// wantScheduleRefused expects that a machine says why it does not run the steps on a schedule.
func (p guardProbe) wantScheduleRefused(u *user, machine, why string) {
	p.t.Helper()
	u.try("schedule set deploy " + machine + " --every 10s --steps steps.yaml")
	u.sees("schedule show deploy", why)
	u.try("schedule run deploy")
	p.wantUntouched()
}

func (p guardProbe) awaitScheduledRun() {
	p.t.Helper()
	p.until("the schedule has run", func() bool {
		_, err := os.Stat(filepath.Join(p.dir, "ran"))
		return err == nil
	})
}

func startWithPolicy(t *testing.T, binary, lines string) *site {
	s := newSite(t, binary)
	s.up("--autosign", "m*", "--config", s.writeOverlordConfig("policy: "+s.write("policy.yaml", lines)))
	return s
}

// An operator who may only write files runs no command and touches no unit through the arguments of a guarded change.
func TestFleetGuardNeedsFurtherRights(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T){
		"overlord": checkGuardAtOverlord, "waiting": checkGuardOfWaitingWork, "below": checkGuardAtSiteAndMachine,
		"roster": checkGuardInRoster, "old top": checkGuardBelowReleasedTop, "old site": checkGuardBelowReleasedSite,
		"patterns": checkPatternsOfModules,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
}

func checkGuardAtOverlord(t *testing.T) {
	const reloadsOne = `- {operators: alice, methods: service.reload, targets: '*', when: 'args.name == "unit-a"'}` + "\n"
	s := startWithPolicy(t, program.Today(t), writesOnly+reloadsOne)
	s.minion("m01")
	s.await(1)
	p, alice := newGuardProbe(s), s.login("alice")

	p.wantRefused(alice, "m01", 1, "command.run")
	copies := "copy app.conf m01:" + p.path
	for _, flags := range []string{"--wait-for 1h", "--at +1h", "--batch 1", "--dry-run"} {
		alice.try(copies+" "+flags+" --validate", p.command).exits(1).tells("command.run")
	}
	alice.ends(1, copies+" --restart unit-a").tells("service.restart")
	alice.ends(1, copies+" --reload unit-a,unit-b").tells("service.reload", `"unit-a"`)
	alice.ends(1, "schedule set deploy m01 --every 1d --steps steps.yaml").tells("command.run")

	checks := "policy check alice m01 file.write content=x path=" + p.path
	alice.ends(3, checks+" validate=true").prints("command.run")
	alice.do(checks + " reload=unit-a")

	failed := alice.try("call m01 file.write -o json content=x path=" + p.path + "/below").exits(3).readKey("job")
	alice.try("job rerun "+failed+" --force content=x path="+p.path, "validate="+p.command).exits(1).tells("command.run")
	p.wantUntouched()

	s.setPolicy(writesOnly + runsCommands)
	for _, words := range p.listOrders("m01") {
		alice.run(words...).exits(0)
		p.wantRun()
	}
}

func checkGuardOfWaitingWork(t *testing.T) {
	s := startWithPolicy(t, program.Today(t), writesOnly+runsCommands)
	s.away("m01")
	p, alice := newGuardProbe(s), s.login("alice")
	waits := func() string {
		c := alice.do("copy app.conf m01:"+p.path+" --wait-for 1h --async --validate", p.command)
		return strings.TrimSpace(c.out.String())
	}

	job := waits()
	alice.change("schedule set deploy m01 --every 10s --steps steps.yaml")
	s.setPolicy(writesOnly)
	agent := s.minion("m01")
	s.await(1)
	alice.ends(3, "job watch "+job).tells("command.run")
	alice.sees("schedule show deploy", "command.run")
	p.wantUntouched()

	// The overlord's word that it judges outlasts its restart.
	alice.change("schedule remove deploy")
	agent.stop()
	s.await(0)
	s.setPolicy(writesOnly + runsCommands)
	job = waits()
	s.restartToday()
	s.minion("m01")
	alice.do("job watch " + job)
	p.wantRun()
}

func checkGuardAtSiteAndMachine(t *testing.T) {
	s := startWithPolicy(t, program.Today(t), writesOnly+runsCommands)
	const pings = "- {operators: root, methods: test.ping, targets: '*'}\n"
	own := "policy: " + s.write("own.yaml", writesOnly+pings) + "\n"
	s.minion("m01", "--config", s.write("m01.yaml", cheapInventory()+own))
	s.subWith(s, "strict", s.binary, own).minion("strict-1")
	s.sub(s, "open").minion("open-1")
	s.awaitAnswers("m01,open-1,strict-1")
	p, alice := newGuardProbe(s), s.login("alice")

	p.wantRefused(alice, "m01", 3, "this machine's policy", "command.run")
	p.wantRefused(alice, "strict-1", 3, "command.run")
	for _, machine := range []string{"m01", "strict-1"} {
		p.wantScheduleRefused(alice, machine, "command.run")
	}

	alice.do("steps steps.yaml open-1")
	p.wantRun()
	alice.change("schedule set deploy open-1 --every 10s --steps steps.yaml")
	p.awaitScheduledRun()
}

func checkGuardInRoster(t *testing.T) {
	s := newRosterSite(t, `{teams: ops, methods: "copy.put,file.*,agent.*", targets: "*"},
		{teams: ops, methods: command.run, targets: web1, approvals: 1, approvers: ops}`)
	p := newGuardProbe(s.site)
	p.wantRefused(s.alice, "db1", 1, "the roster does not let alice call command.run")
	s.alice.ends(1, "copy app.conf web1:"+p.path+" --reload unit-a").tells("service.reload")
	s.alice.ends(1, "schedule set deploy db1 --every 1d --steps steps.yaml").tells("command.run")

	c := s.alice.start("copy", "app.conf", "web1:"+p.path, "--validate", p.command)
	c.awaitRequest()
	p.wantUntouched()
	s.approve(c, p.command).exits(0).tells("command.run")
	p.wantRun()
}

func checkGuardBelowReleasedTop(t *testing.T) {
	s := startWithPolicy(t, program.LastRelease(t), writesOnly)
	s.install(program.Today(t))
	s.minion("m01")
	s.sub(s, "low").minion("low-1")
	s.awaitAnswers("low-1,m01")
	p, alice := newGuardProbe(s), s.login("alice")

	for _, machine := range []string{"m01", "low-1"} {
		p.wantRefused(alice, machine, 1, "command.run")
	}

	s.setPolicy(writesOnly + runsCommands)
	alice.do("schedule set deploy low-1 --every 10s --steps steps.yaml")
	p.awaitScheduledRun()
}

func checkGuardBelowReleasedSite(t *testing.T) {
	s := startWithPolicy(t, program.Today(t), writesOnly)
	low := s.subWith(s, "low", program.LastRelease(t), "")
	low.install(program.Today(t))
	low.minion("low-1")
	s.awaitAnswers("low-1")
	p, alice := newGuardProbe(s), s.login("alice")
	p.wantRefused(alice, "low-1", 1, "command.run")

	s.setPolicy(writesOnly + runsCommands)
	alice.do("schedule set deploy low-1 --every 10s --steps steps.yaml")
	p.awaitScheduledRun()
}

// awaitAnswers waits until each machine of a list with commas answers.
func (s *site) awaitAnswers(names string) {
	s.t.Helper()
	s.awaitKnown(names)
	s.until("all machines answer", func() bool {
		return len(listAnswered(s.root.try("call "+names+" test.ping -o jsonl"))) == strings.Count(names, ",")+1
	})
}
