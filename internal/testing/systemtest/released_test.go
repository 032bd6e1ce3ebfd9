//go:build system

package systemtest_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// install makes the site start another program from now on.
func (s *site) install(binary string) { s.binary, s.root.binary = binary, binary }

// The overlord is upgraded first. The last release's agents, site and command go on working, and scripts find the same
// keys and exit statuses when all are upgraded.
func TestFleetReleasedPeersWorkWithNewOverlord(t *testing.T) {
	t.Parallel()
	released, today := program.LastRelease(t), program.Today(t)
	s := newSite(t, released)
	s.up("--autosign", "m*", "--config", s.writeOverlordConfig(provisioning))
	low := s.subWith(s, "low", released, "")
	s.minion("m01")
	m02 := s.minion("m02")
	low.minion("low-1")
	s.awaitMixedFleet()

	alice := s.login("alice")
	_, token := s.token("token", "--name", "new")
	s.minion("waits")
	s.until("a request waits", func() bool { return s.waiting()["waits"] != "" })
	for _, line := range []string{
		"group set web m[01-02]", "map build", "node add 52:54:00:00:00:01 n0001",
		"rule set * always --when true --every 1s",
	} {
		s.root.do(line)
	}
	s.root.sees("events --open m02", "always")
	done := alice.do("run @web -o json -- echo before").account("m01", "m02").Job
	before := s.outputs(done)

	s.restartToday()
	s.useMixedFleet(alice)

	low.restartToday()
	m02.stop()
	s.minion("m02")
	s.useMixedFleet(alice)
	after := s.outputs(done)
	for what := range before {
		if !after[what] {
			t.Errorf("only with the release: dominion %s", what)
		}
	}

	s.install(released)
	s.minion("new", "--token-file", token)
	s.root.do("cert sign waits")
	s.await(5)
	alice.binary = today
	alice.do("call new,waits test.ping -o json").account("new", "waits")
}

// The agents, the site and the command are upgraded before the overlord.
func TestFleetReleasedOverlordWorksWithNewPeers(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.LastRelease(t))
	s.up("--autosign", "m*")
	s.away("m01")

	s.install(program.Today(t))
	s.minion("m01")
	s.minion("m02")
	s.sub(s, "low").minion("low-1")
	s.useMixedFleet(s.login("alice"))
}

// restartToday stops an overlord, and starts today's program on its state.
func (s *site) restartToday() {
	s.overlord.stop()
	s.install(program.Today(s.t))
	s.up()
}

func (s *site) awaitMixedFleet() {
	s.t.Helper()
	s.awaitKnown("low,low-1,m01,m02")
	s.until("all machines answer", func() bool {
		return len(listAnswered(s.root.try("call low,low-1,m01,m02 test.ping -o jsonl"))) == 4
	})
}

// useMixedFleet gives each kind of order to m01, m02, the site low and its machine low-1. It does so with the commands
// of both versions.
func (s *site) useMixedFleet(u *user) {
	s.t.Helper()
	s.awaitMixedFleet()
	for _, binary := range []string{program.LastRelease(s.t), program.Today(s.t)} {
		u.binary = binary
		u.do("status")
		u.do("run * -o json -- true").account("low", "low-1", "m01", "m02")
		u.do("run m02,low-1 --at +1s --async=false -o json -- true").account("low-1", "m02")
		for _, machine := range []string{"m02", "low-1"} {
			u.do("run -t " + machine + " -- echo on a terminal").prints("on a terminal")
		}

		rule := "mixed-" + strings.ToLower(rand.Text()[:8])
		u.do("rule set * " + rule + " --when true --every 1s")
		u.sees("events --open m02", rule)
		u.run("audit", "verify", "--fleet").exits(3) // It covers no site's log.
	}
}

// outputs runs commands as a script does, and returns the paths and types of their JSON values. It checks their exit
// statuses.
func (s *site) outputs(job string) map[string]bool {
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
		"rule list": 0, "events": 0, "operator list": 0, "node status": 0, "ping m02": 0,
		"audit verify --fleet": 3, "run m02 --batch 1 true": 0, "call m02 agent.program": 0,
	}
	for _, line := range slices.Backward(slices.Sorted(maps.Keys(lines))) { // The audit log then has the failed calls.
		status := lines[line]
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

// removedFlags has the flags that were removed on purpose since the last release. Empty it when there is a new one.
var removedFlags = []string{"schedule set --diff"}

// Today's program takes every command and flag that the release offers, under each of the program's names.
func TestFleetReleasedCommandsAndFlags(t *testing.T) {
	t.Parallel()
	old, now := newSite(t, program.LastRelease(t)).root, newSite(t, program.Today(t)).root
	old.do("links", old.home)
	now.do("links", now.home)
	links, err := os.ReadDir(old.home)
	noError(t, err)

	flags := sameWords(old, now, helps{})
	for _, link := range links {
		old.binary = filepath.Join(old.home, link.Name())
		now.binary = filepath.Join(now.home, link.Name())
		flags += sameWords(old, now, helps{})
	}
	t.Logf("the release has %d flags", flags)
	if flags < 500 {
		t.Errorf("only %d flags were found in the release's help", flags)
	}
}

// helps are the help texts of one command in both programs.
type helps struct{ was, is string }

// sameWords tries a command of the release, with those below it, and counts their flags.
func sameWords(old, now *user, parent helps, words ...string) (flags int) {
	old.t.Helper()
	name, help := filepath.Base(old.binary), append(slices.Clone(words), "--help")
	was := old.run(help...).out.String()
	if was == parent.was { // the commands of Perceus share their help
		return 0
	}
	is := now.run(help...).out.String()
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
				if listed || slices.Contains(removedFlags, strings.Join(words, " ")+" "+fields[0]) {
					continue
				}
				if strings.Contains(now.run(append(help, fields[0])...).err.String(), "unknown") {
					old.t.Errorf("the flag %s of %s %s is gone", fields[0], name, words)
				}
			}
		case strings.HasPrefix(heading, "More commands"): // A line has a title and several commands.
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
