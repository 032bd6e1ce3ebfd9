//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetUpgradeKeepsWork(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.ReleasesSince(t, program.Release020), testStoredWork)
}

// What a release has stored since the first one is whole after the upgrade, and still in force.
func testStoredWork(t *testing.T, released string, flags ...string) {
	c := clock.New(t, 1) // the release ignores it
	s := newSite(t, released, c.Env())
	config := s.write("overlord.yaml", provisioning+"hooks: {dir: "+t.TempDir()+"}\n")
	s.up(append(flags, "--config", config, "--autosign", "m*")...)
	// The tests of both stores run side by side, so each candidate needs a port of its own.
	candidate := s.write("m01.yaml", fmt.Sprintf("confd: {listen: '127.0.0.1:%d'}\n", quorumPort(t)))
	m01, low := s.minion("m01", "--config", candidate), s.sub(s, "low")
	low1 := low.minion("low-1")
	low.await(1)
	s.await(2)
	alerted := s.addWebhook(config)
	for _, line := range []string{
		"map build", "group set web m* --live", "rule set @web kept --when true --every 1s", "cluster set-master m01",
		"node add 52:54:00:00:00:01,52:54:00:00:00:02 n0001 --group racks",
		"node set n0001 ip=192.0.2.11 boot=local desc=spare bmc=ipmi://{name}-bmc bmc_user=admin",
		"node set n0001 bmc_password=@" + s.write("password", "calvin"),
	} {
		s.root.do(line)
	}
	s.root.sees("events --open", "kept")
	redacted := s.root.do("run m01 -o json --comment ticket-7 -- true swordfish").account("m01").Job
	s.root.do("audit redact " + redacted)
	recorded := recordedJob(s.root.do("run -t --record m01 -- echo on the record").err.String())
	runs, never := s.ledger("runs"), s.ledger("never")
	timed := s.root.do("run --delegate m01,low-1 --at +2h --shell --", runs.command(0)).word()
	cancelled := s.root.do("run m01 --at +2h --shell --", never.command(0)).word()
	m01.awaitSaid(timed, cancelled)
	low1.awaitSaid(timed)
	lists := []string{"rule list", "node show n0001", "group show web", "cert list", "hook list --config " + config}
	alerted("kept")
	s.until("no alert waits", func() bool {
		hooks := s.root.do("hook list -o json --config " + config).out.String()
		return !regexp.MustCompile(`"waiting": ?[1-9]`).MatchString(hooks)
	})
	before := s.values(lists)

	for _, d := range []*daemon{m01, low1, low.overlord, s.overlord} {
		d.stop()
	}
	s.install(program.Clock(t))
	low.install(s.binary)
	s.up()
	low.up()
	s.minion("m01", "--config", candidate)
	low.minion("low-1")
	low.await(1)
	s.await(2)
	s.wantValues(before, s.values(lists))
	s.root.do("events --open").prints("kept")
	s.root.do("cluster show").prints("m01")
	s.root.do("job replay " + recorded).prints("on the record")
	s.root.do("audit show "+redacted).lacks("swordfish", "ticket-7")
	s.root.do("job list").lacks("swordfish")
	s.root.do("rule set @web added --when true --every 1s")
	alerted("added")
	s.root.do("job cancel " + cancelled).prints("1 skipped")
	runs.once(0)

	s.overlord.stop()
	low.overlord.stop()
	c.Pass(2 * time.Hour)
	s.until("both have run the timed order", func() bool { return len(runs.lines()) == 2 })
	s.up()
	low.up()
	s.root.do("job watch " + timed).prints("low-1,m01 (2)")
	runs.once(2)
	never.once(0)
	s.root.do("audit verify --fleet")
}

// addWebhook adds a webhook, and returns a function that waits for an alert with a text.
func (s *site) addWebhook(config string) func(text string) {
	s.t.Helper()
	var posts output
	keep := func(_ http.ResponseWriter, r *http.Request) { io.Copy(&posts, r.Body) }
	server := httptest.NewServer(http.HandlerFunc(keep))
	s.t.Cleanup(server.Close)
	s.root.do("hook add webhook " + server.URL + " --config " + config)
	return func(text string) {
		s.t.Helper()
		s.until("an alert about "+text, func() bool { return strings.Contains(posts.String(), text) })
	}
}

// values runs commands, and returns each value of their JSON with its path.
func (s *site) values(lines []string) map[string]bool {
	s.t.Helper()
	found := make(map[string]bool)
	for _, line := range lines {
		var value any
		noError(s.t, json.Unmarshal(s.root.do(line+" -o json").out.Bytes(), &value))
		walkJSON(line+" prints ", value, func(path string, value any) {
			if isScalar(value) {
				found[fmt.Sprintf("%s: %v", path, value)] = true
			}
		})
	}
	return found
}

// wantValues wants each value from before the upgrade among those after it.
func (s *site) wantValues(before, after map[string]bool) {
	s.t.Helper()
	for what := range before {
		if !after[what] {
			s.t.Errorf("only before the upgrade: dominion %s", what)
		}
	}
}

// usesLaterMethods tries on m02, and on low-1 below a sub-overlord, what came after the first release.
func (u *user) usesLaterMethods() {
	u.t.Helper()
	u.do("rule set * mixed --when true --every 1s")
	u.sees("events --open m02", "mixed")
	u.do("run --delegate m02,low-1 --at +1s --async=false -o json -- true").account("low-1", "m02")
	for _, machine := range []string{"m02", "low-1"} {
		u.do("run --delegate -t " + machine + " -- echo on a terminal").prints("on a terminal")
	}
}
