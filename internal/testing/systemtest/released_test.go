//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/program"
)

// The released programs beside today's: CONTRIBUTING.md says what must go on working.
func TestFleetReleased(t *testing.T) {
	t.Parallel()
	now := newHelpCache(t, program.Today(t))
	program.EachRelease(t, func(t *testing.T, commit string) {
		released, today := program.Release(t, commit), program.Today(t)
		t.Run("AgentsFirst", func(t *testing.T) {
			t.Parallel()
			testAgentsFirst(t, released, today)
		})
		t.Run("CommandsAndFlags", func(t *testing.T) {
			t.Parallel()
			testCommandsAndFlags(t, released, now)
		})
	})
}

func TestFleetUpgradeKeepsFleet(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.Releases(t), testUpgrade)
}

// eachReleaseAndStore runs a parallel subtest for each pair of a release and a store. The test gets the
// release's program, and the overlord's flags for the store.
func eachReleaseAndStore(t *testing.T, commits []string, test func(t *testing.T, released string, flags ...string)) {
	t.Helper()
	for _, commit := range commits {
		for _, store := range []string{"SQLite", "Postgres"} {
			t.Run(commit+"/"+store, func(t *testing.T) {
				t.Parallel()
				var flags []string
				if store == "Postgres" {
					flags = []string{"--store", pgtest.New(t).Database()}
				}
				test(t, program.Release(t, commit), flags...)
			})
		}
	}
}

// isFirstRelease reports whether a program is the release without timed orders, rules, terminals and redactions.
func isFirstRelease(t *testing.T, binary string) bool {
	t.Helper()
	return filepath.Base(binary) == "dominion-"+program.Releases(t)[0]
}

// install makes the site start another program from now on.
func (s *site) install(binary string) { s.binary, s.root.binary = binary, binary }

// A fleet of the release gets today's overlord, and then today's agents and sub-overlord.
// It keeps all that it knew, and scripts find the same keys and exit statuses.
func testUpgrade(t *testing.T, released string, flags ...string) {
	today := program.Today(t)
	config := newSite(t, released).write("overlord.yaml", provisioning)
	s := startSite(t, released, 1, append(flags, "--config", config)...)
	m02, m03 := s.minion("m02"), s.minion("m03")
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.await(4)
	alice, bob := s.login("alice"), s.login("bob")
	_, token := s.token("token", "--name", "new")
	s.minion("waits")
	s.until("a request waits", func() bool { return s.waiting()["waits"] != "" })
	for _, line := range []string{
		"group set web m[01-02]", "map build", "cert revoke bob --role operator", "node add 52:54:00:00:00:01 n0001",
	} {
		s.root.run(strings.Fields(line)...).exits(0)
	}
	done := alice.run("run", "@web", "-o", "json", "--", "echo", "before").exits(0).account("m01", "m02").Job
	alice.run("audit", "verify").exits(0) // she remembers the log from now on
	later := !isFirstRelease(t, released)
	if later {
		alice.do("rule set * always --when true --every 1s")
		alice.sees("events --open m02", "always")
	}
	before := s.outputs(done, later)
	m03.stop()
	s.await(3)
	l := s.ledger("waiting")
	open := strings.TrimSpace(alice.run("run", "m01,m03", "--shell", "--wait-for", "1h", "--async", "--", l.command(0)).exits(0).out.String())
	s.until("m01 has run it", func() bool { return len(l.lines()) == 1 })

	s.overlord.stop()
	s.install(today)
	s.up()
	s.install(released)
	s.minion("m03")
	s.await(4)
	alice.run("job", "watch", open, "-o", "json").exits(0).account("m01", "m03")
	l.once(2)
	alice.run("job", "results", done).exits(0).prints("before")
	bob.run("call", "m01", "test.ping").exits(1).tells("revoked")
	works := func() {
		t.Helper()
		for _, alice.binary = range []string{released, today} {
			alice.run("run", "--delegate", "@web,low-1", "-o", "json", "--", "true").exits(0).account("low-1", "m01", "m02")
			alice.run("audit", "verify", "--fleet").exits(0)
		}
	}
	works()
	if later {
		alice.usesLaterMethods()
	}

	s.install(today)
	low.install(today)
	m02.stop()
	low.overlord.stop()
	s.await(2)
	s.minion("m02")
	low.up()
	low.await(1)
	s.await(4)
	works()
	arguments := "digest " // the first release kept no readable line
	if later {
		arguments = "echo before"
	}
	s.root.do("job list m02").prints(done, arguments)
	s.root.do("audit list --machine m02").prints(done, arguments)
	after := s.outputs(done, later)
	for what := range before {
		if !after[what] {
			t.Errorf("only with the release: dominion %s", what)
		}
	}

	s.install(released)
	s.minion("new", "--token-file", token)
	s.root.run("cert", "sign", "waits").exits(0)
	s.await(6)
	alice.run("call", "new,waits", "test.ping").exits(0)
}

// outputs runs commands as a script does, and returns their exit statuses and the paths and
// types of their JSON values. With later, it adds commands that the first release lacks.
func (s *site) outputs(job string, later bool) map[string]bool {
	s.t.Helper()
	found := make(map[string]bool)
	add := func(path string, value any) {
		found[path] = true
		if isScalar(value) {
			found[fmt.Sprintf("%s as %T", path, value)] = true
		}
	}
	lines := map[string]int{
		"status": 0, "version": 0, "pin": 0, "minions": 0, "modules": 0, "group list": 0, "group show web": 0, "map show": 0, "map route low-1": 0,
		"cert list": 0, "cert pending": 0, "token list": 0, "node list": 0, "node show n0001": 0, "audit list": 0, "audit verify": 0,
		"audit show " + job: 0, "job list": 0, "job show " + job: 0, "job results " + job: 0, "run m02 true": 0, "call m02 test.ping --dry-run": 0,
		"call m02 test.add 1": 2, "ping m02,nosuch": 3, "call m02 test.fail broken": 3, "run m02 false": 3, "call nosuch* test.ping": 4,
	}
	if later {
		maps.Copy(lines, map[string]int{
			"rule list": 0, "events": 0, "operator list": 0, "node status": 0, "ping m02": 0,
			"audit verify --fleet": 0, "run m02 --batch 1 true": 0, "call m02 agent.program": 0,
		})
	}
	for line, status := range lines {
		c := s.root.run(append([]string{"-o", "json"}, strings.Fields(line)...)...).exits(status)
		var value any
		if err := json.Unmarshal(c.out.Bytes(), &value); err != nil && status == 0 {
			s.t.Errorf("%s: %v", c.line, err)
		}
		walkJSON(line+" prints ", value, add)
	}
	return found
}

// walkJSON visits a decoded value and all values in it. The elements of a list share one path.
func walkJSON(path string, value any, visit func(path string, value any)) {
	visit(path, value)
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			walkJSON(path+"."+key, inner, visit)
		}
	case []any:
		for _, inner := range v {
			walkJSON(path+"[]", inner, visit)
		}
	}
}

func isScalar(value any) bool {
	switch value.(type) {
	case string, float64, bool:
		return true
	}
	return false
}

// Today's agents, sub-overlords and commands work with an overlord of the release.
func testAgentsFirst(t *testing.T, released, today string) {
	s := startSite(t, released, 0)
	m01 := s.minion("m01")
	s.await(1)
	s.root.run("run", "m01", "--", "true").exits(0)
	m01.stop()
	s.await(0)
	s.install(today)
	s.minion("m01")
	s.minion("m02")
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.await(3)
	alice := s.login("alice")
	alice.run("map", "build").exits(0)
	alice.run("run", "--delegate", "*", "-o", "json", "--", "true").exits(0).account("low", "low-1", "m01", "m02")
	alice.run("status").exits(0)
	if !isFirstRelease(t, released) {
		alice.usesLaterMethods()
	}
	alice.run("audit", "verify", "--fleet").exits(0)
}

// Today's program takes every command and flag that the release offers, hidden or not, under
// each of the program's names.
func testCommandsAndFlags(t *testing.T, released string, now *helpCache) {
	old := newSite(t, released).root
	old.do("links", old.home)
	links, err := os.ReadDir(old.home)
	noError(t, err)

	flags := sameWords(old, now, helps{})
	for _, link := range links {
		old.binary = filepath.Join(old.home, link.Name())
		flags += sameWords(old, now, helps{})
	}
	t.Logf("the release has %d flags", flags)
	if flags < 500 {
		t.Errorf("only %d flags were found in the release's help", flags)
	}
}

// helpCache asks today's program for each help text once, for all releases.
type helpCache struct {
	user *user // The user's home has the program's other names.

	mu      sync.Mutex
	answers map[string]*command
}

func newHelpCache(t *testing.T, today string) *helpCache {
	u := newSite(t, today).root
	u.do("links", u.home)
	return &helpCache{user: u, answers: make(map[string]*command)}
}

// runLike runs today's program under the name by which old calls the release.
func (c *helpCache) runLike(old *user, args ...string) *command {
	now := *c.user
	now.t = old.t
	if link, ok := strings.CutPrefix(old.binary, old.home); ok {
		now.binary = now.home + link
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	line := fmt.Sprint(now.binary, args)
	if c.answers[line] == nil {
		c.answers[line] = now.run(args...)
	}
	return c.answers[line]
}

// helps are the help texts of one command in both programs.
type helps struct{ was, is string }

// sameWords tries a command of the release, with those below it, and counts their flags.
func sameWords(old *user, now *helpCache, parent helps, words ...string) (flags int) {
	old.t.Helper()
	name, help := filepath.Base(old.binary), append(slices.Clone(words), "--help")
	was := old.run(help...).out.String()
	if was == parent.was { // the commands of Perceus share their help
		return 0
	}
	is := now.runLike(old, help...).out.String()
	if is == parent.is || is == "" {
		old.t.Errorf("the command %q of %s is gone", words, name)
	}
	heading := ""
	for line := range strings.Lines(was) {
		fields := strings.Fields(strings.ReplaceAll(line, ",", " "))
		switch {
		case !strings.HasPrefix(line, " "):
			heading = strings.TrimSpace(line)
		case len(fields) == 0 || strings.HasPrefix(line, "       "): // a description goes on
		case strings.HasPrefix(fields[0], "-") && heading != "Examples:" && strings.HasSuffix(heading, ":"):
			for ; len(fields) > 0 && strings.HasPrefix(fields[0], "-"); fields = fields[1:] {
				flags++
				listed := strings.Contains(is, "  "+fields[0]+", ") || strings.Contains(is, "  "+fields[0]+" ") ||
					strings.Contains(is, ", "+fields[0]+" ")
				if !listed && strings.Contains(now.runLike(old, append(help, fields[0])...).err.String(), "unknown") {
					old.t.Errorf("the flag %s of %s %s is gone", fields[0], name, words)
				}
			}
		case strings.HasPrefix(heading, "More commands"): // Since 0.4.0, a line has a title and several commands.
			_, commands, _ := strings.Cut(strings.TrimSpace(line), "  ")
			for word := range strings.FieldsSeq(commands) {
				flags += sameWords(old, now, helps{was, is}, word)
			}
		case strings.HasSuffix(heading, "Commands:") || isGroupOfCommands(old, words, heading):
			flags += sameWords(old, now, helps{was, is}, append(slices.Clone(words), fields[0])...)
		}
	}
	return flags
}

// isGroupOfCommands reports whether a heading is one of those under which dominion --help sorts the commands.
func isGroupOfCommands(u *user, words []string, heading string) bool {
	return len(words) == 0 && strings.HasPrefix(filepath.Base(u.binary), "dominion-") &&
		heading != "Usage:" && heading != "Examples:" && !strings.HasPrefix(heading, "Help topics")
}

// A user's module outside the tree compiles with client and confd, and works with a fleet.
func TestFleetOutsideModule(t *testing.T) {
	t.Parallel()
	dir, top := t.TempDir(), program.Source(t)
	copyFile(t, "testdata/outside/main.go", filepath.Join(dir, "main.go"))
	copyFile(t, filepath.Join(top, "go.sum"), filepath.Join(dir, "go.sum"))
	copyFile(t, filepath.Join(top, "go.mod"), filepath.Join(dir, "go.mod")) // the same versions, so that nothing is downloaded
	for _, args := range [][]string{
		{"mod", "edit", "-module", "example.org/outside", "-require", "dominion@v0.0.0", "-replace", "dominion=" + top},
		{"build", "-buildvcs=false", "-ldflags", "-s -w", "-o", "outside"},
	} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}
	q := startQuorum(t, program.Today(t), 2)
	u := q.user("programmer")
	u.binary = filepath.Join(dir, "outside")
	u.run(q.state, q.file, q.addresses(q.names...), strconv.Itoa(q.port)).exits(0).prints("m[01-02]: {\"sum\":5}\n", "the master is m01\n")
}
