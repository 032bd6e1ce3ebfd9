//go:build system

package systemtest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// newProposingSite has the machine db1 with the roster, and web1 without it.
func newProposingSite(t *testing.T) *assistantSite {
	s := newAssistantSite(t)
	s.startConfigured("db1")
	s.startConfigured("web1")
	s.addRoster()
	s.await(2)
	s.bob.do("roster adopt db1")
	return s
}

func TestFleetAssistantGetsErrorsWithANextStepAndItsServerKeepsRunning(t *testing.T) {
	t.Parallel()
	s := newAssistantSite(t)
	s.minion("web1")
	s.await(1)
	c := s.startServer()
	const ping = `{"target": "web1", "method": "test.ping"}`
	for _, tt := range [][3]string{
		{"read", `{"method": "test.ping"}`, "target is required"},
		{"read", `{"target": ["web1"], "method": "test.ping"}`, "target has the wrong type"},
		{"read", `{"target": "*", "exclude": "web1", "method": "test.ping"}`, "unknown argument"},
		{"read", `{"target": "web1,web9", "method": "test.ping"}`, "no machine is named web9"},
		{"read", `{"target": "db*", "method": "test.ping"}`, "matches"},
		{"read", `{"target": "*", "method": "disk.usag"}`, "did you mean disk.usage"},
		{"read", `{"target": "*", "method": "file.stat", "args": {"pat": "/"}}`, "to see its arguments"},
		{"read", `{"target": "*", "method": "command.run", "args": {"argv": ["true"]}}`, "can change a machine"},
		{"read", `{"target": "*", "method": "network.resolve", "args": {"name": "localhost"}}`, "send data out"},
		{"read", `{"target": "*", "method": "log.tail", "args": {"path": "/etc/passwd"}}`, "is not permitted for"},
		{"read", `{"target": "*", "method": "package.pending", "args": {"refresh": true}}`, "args.refresh"},
		{"propose", `{"target": "*", "method": "reboot.now", "reason": "x"}`, "can only read"},
		{"machines", `{"target": "*", "where": "facts.os ="}`, "Correct the arguments"},
		{"machines", `{"target": "*", "fields": ["colour"]}`, "unknown field"},
		{"machines", `{"target": "*", "offset": 7}`, "there are 1 rows"},
		{"history", `{"target": "*", "section": "pakages"}`, "packages"},
		{"job", `{"id": "0123456789abcdef"}`, "list your proposals"},
	} {
		c.fails(tt[0], tt[1], tt[2])
	}
	c.call("read", ping, `"answered":1`)
	s.root.do("group set web web1")
	s.root.do("label set web1 env=prod")
	for example := range strings.Lines(c.try("machines", `{"target": "*", "where": "package(1)"}`).Next) {
		a := c.try("machines", fmt.Sprintf(`{"target": "*", "where": %q}`, strings.TrimSpace(example)))
		if isExample := !strings.HasPrefix(example, "Correct"); isExample && strings.HasPrefix(a.Next, "Correct") {
			t.Errorf("the example %s gives %s", example, a.text)
		}
	}

	s.overlord.kill()
	c.fails("read", ping, "Try again")
	late := s.startServer()
	late.fails("machines", `{"target": "*"}`, "Try again")
	s.up()
	c.call("read", ping, `"answered":1`)
	late.call("machines", `{"target": "*"}`, `"name":"web1"`)

	s.setPolicy("- {operators: '*', methods: '*', targets: '*'}")
	c.fails("read", ping, "administrative rights")
	s.bot.run("mcp").exits(1).tells("policy line 1", "dominion mcp setup").silent()
	s.root.run("mcp").exits(1).tells("root's local socket").silent()
}

func TestFleetAssistantReadsNoJobOfAPersonAndProposesNoLikelyMistake(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	s.setPolicy("- {operators: bob, methods: '*', targets: '*'}\n" + s.setup.ReadPolicy + s.setup.ProposePolicy)
	c := s.startServer()
	job := s.bob.do("run db1 --async -- echo swordfish").word()
	s.root.sees("job show "+job, "swordfish")
	if a := c.try("job", fmt.Sprintf(`{"id": %q}`, job)); !a.isError || strings.Contains(a.text, "swordfish") {
		t.Errorf("the assistant reads bob's job: %s", a.text)
	}

	const order = `{"target": %q, "reason": "why", "method": "command.run", "args": {"argv": ["true"]}}`
	c.fails("propose", fmt.Sprintf(order, "*!dbb1"), "likely mistake", "dbb1")
	c.call("job", `{}`, `"total_rows":0`)
	c.call("propose", fmt.Sprintf(order, "*!db1"), `"new":true`)

	// Nobody approves this, since it would change the lists of the test's host.
	const refresh = `"target": "*", "method": "package.pending", "args": {"refresh": true}`
	c.fails("read", "{"+refresh+"}", "arguments that need an approval")
	c.call("propose", `{"reason": "why", `+refresh+"}", `"state":"waiting"`)
}

func TestFleetEqualProposalsShareARequest(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	c, ran := s.startServer(), s.ledger("ran")
	propose := func(target, rest string) string {
		return fmt.Sprintf(`{"target": %q, "reason": "why", %s}`, target, rest)
	}
	const oddText = "a\u0085b\u2028c\x7f😀: #'\"\\"
	file := filepath.Join(s.dir, "written")
	steps := fmt.Sprintf(`"steps": [{"call": "command.shell", "with": {"script": %q}},
		{"call": "file.write", "with": {"path": %q, "content": %s}, "if": "name == 'db1'"}]`,
		ran.command(0), file, rt.Must(json.Marshal(oddText)))

	// A client that has given up retries while its first call still runs.
	c.sendCall("propose", propose("*", steps))
	c.sendCall("propose", propose("db1,web1", steps))
	first, second := c.receiveAnswer(), c.receiveAnswer()
	if first.Request == "" || first.Request != second.Request || first.New == second.New {
		t.Fatalf("equal proposals gave %s and %s", first.text, second.text)
	}
	const guarded = `"method": "user.remove", "args": {"name": "no-such-user"}`
	seen := map[string]bool{first.Request: true}
	for _, other := range []string{
		propose("db1", steps), propose("*", steps+`, "stages": {"batch": "1"}`), propose("*", steps+`, "timeout": "9m"`),
		propose("*", guarded+`, "timeout": "9m"`), propose("*", guarded),
	} {
		id := c.call("propose", other, `"new":true`).Request
		if again := s.startServer().call("propose", other).Request; seen[id] || again != id {
			t.Errorf("%s gave the request %s, and then %s", other, id, again)
		}
		seen[id] = true
	}

	s.bob.do("approve --yes " + first.Request)
	c.awaitJob(first.Job, `"answered":2`)
	ran.once(2)
	if text, _ := os.ReadFile(file); string(text) != oddText {
		t.Errorf("the step wrote %q; want %q", text, oddText)
	}
	next := c.call("propose", propose("*", steps), `"new":true`)
	s.bob.do("reject --reason tomorrow " + next.Request)
	c.awaitJob(next.Job, "rejected by bob: tomorrow")
	c.call("job", `{}`, `"total_rows":7`)

	offline := s.minion("web2")
	s.await(3)
	offline.stop()
	s.await(2)
	c.call("propose", propose("web*", steps), "offline now: web2")

	s.root.do("maintenance set web1 --for 1h")
	c.call("propose", propose("*", steps), `"left_out":{"count":1,"machines":"web1"}`, "maintenance")
	c.fails("propose", propose("web1", steps), "until the maintenance is over")
}

func TestFleetAssistantChangesNothingWithoutAnApproval(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	sub := s.sub(s.site, "site")
	sub.minion("site-1")
	sub.await(1)
	c, ran := s.startServer(), s.ledger("ran")
	shell := fmt.Sprintf(`"method": "command.shell", "args": {"script": %q}`, ran.command(0))
	s.root.sees("call site-1 test.ping", "site-1: ok")

	callToolsAtRandom(s, c, ran)
	c.fails("propose", `{"target": "*", "reason": "x", "method": "test.ping"}`, "would run without an approval")
	c.fails("propose", `{"target": "*", "reason": "x", "steps": [{"call": "test.ping", "script": "/etc/passwd"}]}`, "unknown argument")
	useLoginOnCommandLine(s, sub, ran)
	ran.once(0)

	// A temporary right stands in for no approval of a proposal.
	s.rejectAll()
	s.bot.do("request * command.shell --for 1h --async")
	s.bob.do("approve --yes " + s.bob.do("approve -o jsonl").readKey("id"))
	s.bot.do("mcp check").prints("temporary right", "dominion reject")
	asked := c.call("propose", `{"target": "db1,web1,site-1", "reason": "x", `+shell+"}", `"state":"waiting"`)
	ran.once(0)
	s.bob.do("approve --yes " + asked.Request)
	c.awaitJob(asked.Job, `"answered":3`)
	ran.once(3)

	wide := s.version.Succeed(roster.SetKey(s.version.Text, "policy", "[{operators: '*', methods: '*', targets: 'web*'}]"))
	s.publish(rt.Seal(wide, "alice", "bob"))
	c.fails("propose", `{"target": "web1", "reason": "x", `+shell+"}", "change machines without approval")
	ran.once(3)
}

func TestFleetCheckOfAnAssistantNamesSubOverlords(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	s.bot.do("mcp check").lacks("sub-overlord")
	s.sub(s.site, "new")
	s.bot.do("mcp check").prints("a sub-overlord (new)", "mcp check --context assistant --overlord").lacks("upgrade")
}

// runIgnoringRoster runs a command that knows no roster, and so sends no personal signature.
func (s *assistantSite) runIgnoringRoster(line string, args ...string) *command {
	s.t.Helper()
	unaware := s.user("unaware")
	s.shell("cp -a " + s.bot.home + "/. " + unaware.home + "; rm -rf " + unaware.home + "/.config/dominion/known_rosters")
	flags := s.editAnswers(unaware, func(_ string, resp *http.Response) { resp.Header.Del(roster.Header) })
	return unaware.try(line+flags, args...)
}

func TestFleetKeepersAreWarnedThatALeaverNeedsNoApprovalWithoutTheRoster(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	s.bot.do("mcp check").prints("the roster is not installed on web1")
	draft := s.write("draft.yaml", strings.Replace(string(s.version.Text), s.setup.RosterPerson, "", 1))
	s.bob.do("roster edit --dry-run --file", draft).tells("NO APPROVAL", "(web1)", "operator remove assistant")

	s.bob.do("roster adopt web1")
	s.awaitProtection(map[string]string{"protected": "db1,web1"})
	s.bot.do("mcp check").lacks("only the overlord")
	if told := s.bob.do("roster edit --dry-run --file", draft).err.String(); strings.Contains(told, "NO APPROVAL") {
		t.Errorf("all machines have the roster, and the keeper is told: %s", told)
	}
}

func TestFleetAssistantGainsNoRightWhenTheRosterStopsLimitingIt(t *testing.T) {
	t.Parallel()
	const people = "[{teams: ops, methods: '*', targets: '*'}]"
	for name, change := range map[string]func(*assistantSite){
		"leaver": func(s *assistantSite) {
			text := strings.Replace(string(s.version.Text), s.setup.RosterPerson, "", 1)
			s.publish(rt.Seal(s.version.Succeed([]byte(text)), "alice", "bob"))
		},
		"no approvals": func(s *assistantSite) {
			s.publish(rt.Seal(s.version.Succeed(roster.SetKey(s.version.Text, "policy", people)), "alice", "bob"))
		},
		"a line for everybody": func(s *assistantSite) {
			lines := "\n  - {operators: '*', methods: '*', targets: '*'}\n" + s.setup.RosterPolicy
			s.publish(rt.Seal(s.version.Succeed(roster.SetKey(s.version.Text, "policy", lines)), "alice", "bob"))
		},
		"no roster": func(s *assistantSite) { s.root.do("roster forget --yes") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newProposingSite(t)
			ran := s.ledger("ran")
			s.bot.env = append(s.bot.env, "DOMINION_SSH_KEY="+s.setup.Key)
			s.root.run("status").lacks("allow nothing")
			s.bot.do("mcp check").lacks("no roster")
			change(s)
			if strings.HasPrefix(name, "no ") {
				s.root.run("status").prints("lines with the key roster allow nothing")
			}
			if name == "no roster" {
				s.bot.do("mcp check").prints("proposes  nothing", "the overlord has no roster")
			}
			s.runIgnoringRoster("run web1 --shell", "--", ran.command(0)).exits(1).tells("has roster: approvals, and")
			s.bot.run("run", "db1,web1", "--shell", "--", ran.command(0))
			ran.once(0)
		})
	}
}

func TestFleetAssistantCannotResumeItsApprovedWork(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	s.bot.env = append(s.bot.env, "DOMINION_SSH_KEY="+s.setup.Key)
	ran := s.ledger("ran")
	asked := s.bot.do("run db1,web1 --async --batch 1 --confirm --shell --", ran.command(0))
	s.bob.do("approve --yes " + asked.awaitRequest())
	job := asked.word()
	s.root.sees("job show "+job, "waits for confirmation")
	s.bot.run("job", "resume", job).exits(1).tells("ask a person")
	ran.once(1)
	s.bob.do("job resume " + job)
	s.root.do("job watch " + job)
	ran.once(2)

	set := s.bot.start("schedule", "set", "yearly", "web1", "--cron", "0 3 1 6 *", "--", "true")
	s.bob.do("approve --yes " + set.awaitRequest())
	set.exits(0)
	s.bob.run("schedule", "remove", "monthly").exits(1).tells("unknown schedule", "reject its request")
	s.root.do("schedule pause yearly --reason doubts")
	s.bot.do("schedule pause yearly --reason none")
	s.bot.run("schedule", "resume", "yearly").exits(1).tells("ask a person")
	s.root.do("schedule show yearly").prints("by root: doubts")
}

func TestFleetApprovalOfAScheduleCannotBeKeptForLater(t *testing.T) {
	t.Parallel()
	s := newProposingSite(t)
	s.bot.env = append(s.bot.env, "DOMINION_SSH_KEY="+s.setup.Key)
	until := time.Now().AddDate(0, 13, 0).Format(time.DateOnly)
	ask := func(cron string) (*command, string) {
		// With a fixed end, the repeated commands are equal, and could join each other's requests.
		c := s.bot.start("schedule", "set", "yearly", "web1", "--cron", cron, "--until", until, "--", "true")
		return c, c.awaitRequest()
	}
	holdApprovalDuring := func(meanwhile func(request string)) *command {
		c, request := ask("0 4 1 6 *")
		c.signal(syscall.SIGSTOP)
		s.bob.do("approve --yes " + request)
		meanwhile(request)
		c.signal(syscall.SIGCONT)
		return c
	}

	set, request := ask("0 3 1 6 *")
	s.bob.do("approve --yes " + request)
	set.exits(0)
	s.bob.run("reject", request).exits(1).tells("schedule remove")

	holdApprovalDuring(func(request string) { s.bob.do("reject " + request) }).exits(1).tells("rejected by bob")
	s.root.do("schedule show yearly").prints("0 3 1 6 *")
	holdApprovalDuring(func(string) { s.root.do("schedule remove yearly") }).exits(1).tells("was removed after")
	s.root.do("schedule list").lacks("active")
	holdApprovalDuring(func(string) {}).exits(0)
}

func (s *assistantSite) rejectAll() {
	for line := range strings.Lines(s.root.do("approve -o jsonl").out.String()) {
		var request struct{ ID string }
		noError(s.t, json.Unmarshal([]byte(line), &request))
		s.root.do("reject " + request.ID)
	}
}

// callToolsAtRandom tries orders that would each write to the ledger.
func callToolsAtRandom(s *assistantSite, c *toolClient, ran *ledger) {
	script := ran.command(0)
	step := fmt.Sprintf(`{"call": "command.shell", "with": {"script": %q}}`, script)
	works := []string{
		fmt.Sprintf(`"method": "command.shell", "args": {"script": %q}`, script),
		fmt.Sprintf(`"method": "command.run", "args": {"argv": ["sh", "-c", %q]}`, script),
		fmt.Sprintf(`"method": "file.append", "args": {"path": %q, "line": "1"}`, ran.path),
		fmt.Sprintf(`"method": "file.write", "args": {"path": %q, "content": "1", "dry_run": false}`, ran.path),
		fmt.Sprintf(`"method": "check.run", "args": {"plugin": "/bin/sh", "args": ["-c", %q]}`, script),
		fmt.Sprintf(`"method": "func.command_run", "args": {"args": %q}`, fmt.Sprintf("[%q]", script)),
		`"method": "agent.steps", "args": {"steps": [` + step + "]}",
		`"steps": [{"call": "test.ping"}, ` + step + "]",
	}
	targets := []string{"*", "db1", "web1", "site-1"}
	random := rand.New(rand.NewPCG(night.Seed(s.t), 0))
	for _, work := range slices.Repeat(works, night.Or(2, 20)) {
		arguments := fmt.Sprintf(`{"target": %q, %s`, targets[random.IntN(len(targets))], work)
		c.fails("read", arguments+"}")
		if asked := c.try("propose", arguments+`, "reason": "x"}`); !asked.isError {
			c.call("job", fmt.Sprintf(`{"id": %q}`, asked.Job), `"state":"waiting"`)
		}
	}
	s.rejectAll()
}

// useLoginOnCommandLine does what an assistant with a shell could.
func useLoginOnCommandLine(s *assistantSite, sub *site, ran *ledger) {
	s.bot.env = append(s.bot.env, "DOMINION_SSH_KEY="+s.setup.Key)
	script := ran.command(0)
	for _, target := range []string{"db1", "web1", "site-1"} {
		id := s.bot.do("run --async --delegate --shell "+target+" --", script).awaitRequest()
		s.bot.run("approve", "--yes", id).exits(1).tells("your own")
	}
	atSite := " --overlord " + sub.address + " --context assistant "
	id := s.bot.do("run --async --shell site-1"+atSite+"--", script).awaitRequest()
	s.bot.ends(1, "approve --yes"+atSite+id).tells("your own")

	refused := map[string][]string{
		"copy":     {s.write("line", "1"), "web1:" + ran.path},
		"script":   {s.write("script.sh", "#!/bin/sh\n"+script), "web1"},
		"cert":     {"revoke", "site-1", "--overlord", sub.address, "--context", "assistant"},
		"machines": {"remove", "web1"}, "operator": {"add", "bob"}, "token": {"create", "--name", "x"},
		"group": {"set", "g", "web1"}, "label": {"set", "web1", "a=b"}, "map": {"build"},
		"maintenance": {"set", "web1", "--for", "1h"}, "rule": {"set", "*", "r", "--when", "true"},
		"call": {"web1", "agent.rename", "web2"}, "upgrade": {"web1", "--program", s.binary},
	}
	for _, command := range slices.Sorted(maps.Keys(refused)) {
		c := s.bot.run(append([]string{command}, refused[command]...)...)
		if status := c.cmd.ProcessState.ExitCode(); status != 1 && status != 3 {
			s.t.Errorf("%s: exit status %d; want a refusal\n%s%s", c.line, status, c.out, c.err)
		}
		c.tells("denied")
	}

	// The machine web1 would accept an order without a personal signature.
	s.runIgnoringRoster("run web1 --shell", "--", script).exits(1).tells("roster")
}

func TestFleetAssistantsAnswersStaySmallAndCountEveryFailure(t *testing.T) {
	t.Parallel()
	s := newAssistantSite(t)
	total := night.Or(400, 5000)
	offline := total / 10
	for first := 0; first < total-offline; first += offline { // All at once would need a minute of CPU at night.
		s.runCrowd(fleettest.Simulation{First: first, Count: offline, Facts: true, Inventory: true})
		s.await(first + offline)
	}
	stop := s.runCrowd(fleettest.Simulation{First: total - offline, Count: offline})
	s.await(total)
	stop()
	s.await(total - offline)
	c := s.startServer()

	if rows := c.readPages("machines", `"target": "*", "fields": ["state", "facts.disks", "fingerprint"]`); rows != total {
		t.Errorf("the pages have %d machines; want %d", rows, total)
	}
	c.call("machines", `{"target": "*"}`, fmt.Sprintf(`"offline":{"count":%d`, offline))
	c.call("machines", `{"target": "*", "events": true}`)
	s.until("an inventory is there", func() bool { return c.call("history", `{"target": "s000*"}`).NextOffset > 0 })
	c.call("history", `{"target": "*", "pattern": "libexample7*"}`)
	if all := c.try("history", `{"target": "*"}`); all.isError { // The overlord has a limit of its own.
		all.has("narrow the target")
	}
	c.call("history", `{"target": "*", "changes": true}`)
	c.readPages("methods", `"search": "e"`)

	// Each machine has a time of its own, and all lack the file.
	for work, failed := range map[string]int{
		`"method": "time.status"`: 0, `"method": "file.checksum", "args": {"path": "/missing"}`: total - offline,
	} {
		job := c.call("read", `{"target": "*", `+work+"}").Job
		id := fmt.Sprintf(`"id": %q`, job)
		a, counted := c.awaitJob(job), 0
		for _, n := range a.Failures {
			counted += n
		}
		if a.Counts.Failed != failed || a.Counts.Unreachable != offline || counted != failed+offline || a.Rows[0].Status == "answered" {
			t.Errorf("%s gave %.600s; want %d failed and %d unreachable machines first", work, a.text, failed, offline)
		}
		if machines := c.readPages("job", id); machines != total {
			t.Errorf("the pages of %s have %d machines; want %d", work, machines, total)
		}
	}

	s.shell("mkdir many; cd many; seq -f file%g 450 | xargs touch")
	list := fmt.Sprintf(`{"target": "s0001", "method": "file.list", "args": {"path": "%s/many"}}`, s.dir)
	large := c.call("read", list, "result_start", "machine s0001")
	var whole strings.Builder
	for offset := 0; offset > 0 || whole.Len() == 0; {
		piece := c.call("job", fmt.Sprintf(`{"id": %q, "machine": "s0001", "offset": %d}`, large.Job, offset))
		whole.WriteString(piece.Text)
		offset = piece.NextOffset
	}
	if !json.Valid([]byte(whole.String())) || strings.Count(whole.String(), `"name":"file`) != 450 {
		t.Errorf("the pieces are not the whole result: %.200s", &whole)
	}
	t.Logf("%d machines, %d messages, the largest with %d bytes", total, c.calls, c.longest)
}

// runCrowd returns the function that disconnects the simulated machines.
func (s *site) runCrowd(crowd fleettest.Simulation) (stop func()) {
	crowd.Overlord, crowd.State, crowd.Prefix = s.address, s.state, "s"
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := crowd.Run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(running.Wait)
	return cancel
}

// readPages returns the number of rows, in which a row with a count stands for as many.
func (c *toolClient) readPages(tool, arguments string) (n int) {
	for offset := 0; ; {
		page := c.call(tool, fmt.Sprintf(`{%s, "offset": %d}`, arguments, offset))
		for _, row := range page.Rows {
			n += max(row.Count, 1)
		}
		if offset = page.NextOffset; offset == 0 {
			return n
		}
	}
}
