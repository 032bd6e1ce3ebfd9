//go:build system

package systemtest_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// An agent is killed: one mail and one request of the webhook arrive.
func TestFleetMailAndWebhook(t *testing.T) {
	t.Parallel()
	if exec.Command("/usr/bin/python3", "-c", "import aiosmtpd").Run() != nil {
		t.Skip("SKIPPED: python3-aiosmtpd is missing")
	}
	s, smtp, posts := newSite(t, program.Today(t)), freeport.Address(t, "tcp"), make(chan string, 10)
	mail := s.process("smtp", "/usr/bin/python3", "-u", "-m", "aiosmtpd", "-n", "-l", smtp)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posts <- r.URL.Path + string(body)
	}))
	defer web.Close()
	config := s.write("overlord.yaml", "presence: {after: 1s}\nhooks: {dir: "+s.dir+"/hooks, timeout: 1m}\n")
	hook := "hook --config " + config
	s.root.do(hook + " add mail oncall@example.org --smtp " + smtp)
	s.root.do(hook + " add webhook @" + s.write("url", web.URL+"/secret\r\n"))
	s.root.do(hook + " list").prints("oncall@example.org").lacks("secret")
	s.root.sees(hook+" test mail", "sent a test")
	s.up("--autosign", "m*", "--config", config)
	agent := s.minion("m01")
	s.await(1)
	agent.kill()
	s.until("the webhook is told", func() bool { return len(posts) == 1 })
	if post := <-posts; !strings.HasPrefix(post, `/secret{"event":{`) || !strings.Contains(post, `"text":"critical: m01: away: away since`) {
		t.Errorf("the webhook got %s", post)
	}
	s.overlord.stop()
	s.up()
	s.root.do("minions remove m01")
	mail.awaitSaid("Subject: [dominion] ok: m01: away", "removed: m01")
	if n := strings.Count(mail.said(), "Subject: [dominion] critical: m01: away"); n != 1 {
		t.Errorf("%d mails tell of the dead machine:\n%s", n, mail.said())
	}
	web.Close()
	if c := s.root.run(strings.Fields(hook + " test webhook")...).exits(1); strings.Contains(c.err.String(), "secret") {
		t.Errorf("the error shows the URL: %s", c.err)
	}
}

func TestFleetRulesAtTheOverlord(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.minion("m-other")
	low, alice := s.sub(s, "low"), s.login("alice")
	low.minion("low-1")
	s.root.do("group set some m0*,low-* --dynamic")
	open := func(want ...string) {
		t.Helper()
		s.until(fmt.Sprint("the rule is open on ", want), func() bool {
			time.Sleep(time.Second / 4)
			var got []string
			for _, m := range regexp.MustCompile(`"machine":"(.*?)"`).FindAllStringSubmatch(s.root.do("events --open -o jsonl").word(), -1) {
				got = append(got, m[1])
			}
			slices.Sort(got)
			return slices.Equal(got, want)
		})
	}
	const set = "rule set @some full --every 1s --when"
	alice.do(set, `disk.exists(d, d == "/" && disk[d].percent >= 0)`)
	open("low-1", "m01")
	s.root.do("events m01").prints("/ is ", " % full").lacks("exists")
	s.overlord.stop()
	s.up()
	s.minion("m02")
	open("low-1", "m01", "m02")
	s.root.do("operator remove alice").prints("rules for some")
	open("overlord")
	s.root.do("status").prints("the rules for some are not in force, because operator/alice was revoked")
	s.root.do("rule list").prints("alice (revoked")
	s.root.do("rule sign some")
	open("low-1", "m01", "m02")
	s.root.run(append(strings.Fields(set), "disc > 1")...).exits(2).tells("disc")
	s.root.run("rule", "set", "nosuch", "x", "--when", "true").exits(1).tells("unknown group")
	s.root.do(set, "disk.exists(d, disk[d].percent > 100)")
	open()
	s.root.do("rule remove some full").lacks("full")
	s.root.do("audit verify")
}

// A monitoring server has a key for check.run alone.
func TestFleetCheckWithALimitedKey(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	os.Chmod(s.write("check_it", "#!/bin/sh\necho \"STATE $2|load=9;4;8\"; echo more; exit $2\n"), 0o755)
	s.minion("m01", "--config", s.write("m.yaml", "checks_dir: "+s.dir+"\n"))
	s.await(1)
	token, u := s.root.do("operator add nagios --only check.run").tells("nagios.only.check.run").word(), s.user("nagios")
	u.do("login nagios.only.check.run --overlord " + s.address + " --pin " + s.pin + " --token-file " + s.write("token", token))
	for given, want := range map[string]int{"0": 0, "1": 1, "2": 2, "3": 3, "9": 3} {
		u.run("check", "m01", "check_it", "-w", given).exits(want).prints("STATE " + given + "|load=9;4;8\nmore\n")
	}
	for _, line := range []string{"check m01 nosuch", "check m99 check_it", "check m* check_it", "check m01", "check --nosuch"} {
		u.run(strings.Fields(line)...).exits(3).prints("UNKNOWN: ")
	}
	s.root.do("call m01 test.ping")
	job := s.newest()
	for _, line := range []string{"call m01 test.ping", "run m01 -- id", "operator add eve", "audit list", "minions", "job results " + job} {
		u.run(strings.Fields(line)...).exits(1)
	}
	u.do("job list").prints("check.run").lacks(job)
	s.root.do("audit list --action denied").prints("AuditService/List")
}

func TestFleetLiveGroups(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	rights := s.write("policy.yaml", "- {operators: bob, methods: test.ping, targets: '@live'}\n- {operators: bob, methods: test.echo, targets: '@facts'}"+allRead)
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", "policy: "+rights+"\n"))
	s.minion("m01")
	s.await(1)
	s.root.do("group set fixed m*").tells("1 machine in a static group", "--dynamic")
	s.root.do("group set live m*!m03 --dynamic --force")
	s.root.do("group set facts m* --dynamic --where facts.cpu.count>0")
	s.root.do("group add other nosuch").tells("not enrolled: nosuch")
	s.root.run("group", "add", "live", "m03").exits(2).tells("is dynamic")
	s.minion("m02")
	s.minion("m03")
	s.root.sees("group show facts", "m[01-03]").prints("m* where")
	s.root.do("minions --fields name,groups -o csv").prints("name,groups\nm01,\"facts, fixed, live\"\nm02,\"facts, live\"\nm03,facts\n")
	s.root.do("minions --where", `"live" in groups`).prints("m02").lacks("m03")
	s.root.run("call", "live", "test.ping").exits(3).tells("did you mean @live")
	bob := s.login("bob")
	bob.do("call @live test.ping").prints("m[01-02]")
	bob.run("call", "m03", "test.ping").exits(1).tells("may not")
	bob.run("call", "@facts", "test.echo", "x").exits(1).tells("may not")
	s.root.do("minions remove m01 --dry-run").prints("would end", "@fixed")
	s.root.do("minions remove m01").prints("membership of @fixed")
	s.until("m01 is gone", func() bool { return s.machine("m01") == nil })
	s.root.do("call @fixed,@live test.ping").lacks("m01")
	s.root.do("minions remove nosuch").prints("membership of @other")
	s.root.run("minions", "remove", "nosuch").exits(1)
	s.root.do("modules test -o csv").prints("\ntest.ping,")
}
