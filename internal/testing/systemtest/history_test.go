//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// do runs a command whose words have no blanks, and wants success.
func (u *user) do(line string, more ...string) *command {
	u.t.Helper()
	return u.run(append(strings.Fields(line), more...)...).exits(0)
}

// change is do for a change that a site without a link may leave unconfirmed.
func (u *user) change(line string, more ...string) *command {
	u.t.Helper()
	return u.try(line, more...).makesChange()
}

func (c *command) makesChange() *command {
	c.t.Helper()
	<-c.done
	if strings.Contains(c.err.String(), "did not confirm it") {
		return c.exits(3)
	}
	return c.exits(0)
}

// endHold confirms a recovery while machines may be offline. It wants the status 3 exactly if one may run a schedule.
func (u *user) endHold(flags ...string) *command {
	u.t.Helper()
	c := u.try("recover --confirm --force", flags...)
	<-c.done
	if strings.Contains(c.out.String(), "MAY RUN") {
		return c.exits(3).prints("recovered\n")
	}
	return c.exits(0)
}

// sees repeats a command until it prints a text.
func (u *user) sees(line, text string) (c *command) {
	u.t.Helper()
	defer func() {
		if c != nil && !strings.Contains(c.out.String(), text) {
			u.t.Logf("the last try printed:\n%s%s", c.out, c.err)
		}
	}()
	wait.Until(u.t, line+" prints "+text, func() bool {
		if c != nil {
			time.Sleep(time.Second / 4) // each try is a process
		}
		c = u.run(strings.Fields(line)...)
		return strings.Contains(c.out.String(), text)
	})
	return c
}

func (c *command) lacks(texts ...string) *command {
	c.t.Helper()
	for _, text := range texts {
		if strings.Contains(c.out.String(), text) {
			c.t.Errorf("%q is in: %s", text, c.out)
		}
	}
	return c
}

func (c *command) word() string { return strings.TrimSpace(c.out.String()) }

// holders returns the files below some directories that contain a text.
func holders(text string, dirs ...string) (files []string) {
	for _, dir := range dirs {
		filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(text)) {
					files = append(files, path)
				}
			}
			return nil
		})
	}
	return files
}

func TestFleetWhatWasRun(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	m02 := s.minion("m02", "--config", s.write("text.yaml", "log_format: text\n"))
	low, alice := s.sub(s, "low"), s.login("alice")
	low.minion("low-1")
	low.await(1)
	s.await(3)
	s.root.do("map build")
	const line, comment = "sh -c 'echo reboot; true' (env.PASS=***)", "ticket 123"
	alice.do("run --delegate m[01-02],low-1 --env PASS=hidden7 --comment", comment, "--", "sh", "-c", "echo reboot; true")
	job := s.newest()
	s.root.do("run --delegate m02,low-1 --private -- true hidden7")
	s.root.do("call m01 test.echo only-m01")
	follow := func() *command { return s.root.start("audit", "list", "--follow", "--cursor", "cursor", "-o", "jsonl") }
	first := follow()
	first.awaitPrints("only-m01")
	s.overlord.kill()
	s.up()
	for look, status := range map[string]int{
		"job list M02": 0, "job show " + job: 0, "audit list --machine low-1": 3, "audit show " + job: 0,
		"call m02 agent.log": 0,
	} {
		for _, format := range []string{"text", "json", "csv"} {
			s.root.ends(status, look+" -o "+format).prints(line, comment, "alice").lacks("hidden7", "only-m01")
		}
	}
	low.root.do("audit list --operator alice").prints(line, comment)
	low.root.do("job list").prints("(private) digest").lacks("hidden7")
	m02.awaitSaid(`operator=alice line="command.run `+line, comment)
	s.root.do("job list m02 --grep REBOOT --method command --since 1d").prints(job).lacks("private")
	s.root.do("job list m0").lacks(job)
	s.root.do("group set live m*!m01 --dynamic")
	for _, machines := range []string{"low-*", "nosuch m02", "--machine m02 --machine nosuch", "m[02-09]", "@live"} {
		s.root.do("job list " + machines).prints(job).lacks("only-m01")
	}
	s.root.do("job list db*").lacks(job)
	s.root.run("job", "list", "@nosuch").exits(1).tells("nosuch")
	s.root.run("audit", "list", "--machine", "").exits(2).tells("empty")
	s.root.do("audit list --machine m01").prints("enrolled", "results")
	s.root.run("call", "--delegate=false", "low-1", "test.ping").exits(3).tells("it is below low: add --delegate")

	first.awaitPrints("agent.log")
	first.signal(syscall.SIGTERM)
	first.exits(130)
	s.root.do("audit redact " + job)
	second := follow()
	second.awaitPrints(`"audit.redact"`)
	second.signal(syscall.SIGTERM)
	for i, record := range strings.Split(first.out.String()+second.exits(130).word(), "\n") {
		if !strings.HasPrefix(record, fmt.Sprintf(`{"index":%d,`, i)) {
			t.Fatalf("line %d of the followed trail: %s", i, record)
		}
	}
	s.root.do("audit show "+job).prints("removed by record").lacks(line, comment)
	s.root.run("run", "m01", "--private", "--", "/no/hidden7").exits(3).tells("--private withholds")
	s.root.run("run", "m01", "--private", "--", "false").exits(3).tells("exit 1")
	s.root.do("audit list --grep withholds").prints("results")
	if got := holders("hidden7", s.dir); len(got) > 0 {
		t.Errorf("a private argument is in %q", got)
	}
	s.root.ends(3, "audit verify --fleet")
}

func TestFleetLineSurvivesTheAgent(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	agent, l := s.minion("m01"), s.ledger("runs")
	s.await(1)
	s.login("alice").do("run m01 --async --comment the-cause --shell --", "echo fatal; "+l.held())
	s.until("it runs", func() bool { return len(l.lines()) == 1 })
	s.root.do("run m01 -- true")
	agent.kill()
	l.release()
	s.minion("m01")
	s.root.sees("call m01 agent.log -o json", "went down").prints("alice", "echo fatal", "the-cause")
}

// Whoever changes a line, removes it, or hides its record from searches is found out.
func TestFleetLinesAreBound(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	s := startSite(t, program.Today(t), 1, "--store", server.Database())
	for range 22 {
		s.root.do("call m01 test.echo hello")
	}
	s.until("the log has an index", func() bool { return strings.Contains(server.SQL("d1", "SELECT machines FROM record_blocks"), "m01") })
	s.root.do("audit verify")
	server.SQL("d1", "UPDATE record_blocks SET machines = ''")
	s.root.run("audit", "verify").exits(1).tells("search index")
	for _, note := range []string{`note || 'x'`, `'\x0000000000000020'`, "NULL"} {
		server.SQL("d1", "UPDATE records SET note = "+note+" WHERE note IS NOT NULL")
		s.root.run("audit", "verify").exits(1).tells("description of its order was changed or removed")
	}
}

// Secrets reach no file and no process argument, neither while a job is open nor afterwards.
func TestFleetSecretsInNoFile(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	for _, flags := range [][]string{nil, {"--store", server.Database()}} {
		s, secret, mine := startSite(t, program.Today(t), 1, flags...), "hidden"+rand.Text(), t.TempDir()
		file, l := filepath.Join(mine, "secret"), s.ledger("runs")
		os.WriteFile(file, []byte(secret), 0o600)
		s.away("m02")
		u := s.user("root", "DOMINION_STATE="+s.state, "PASS="+secret)
		search := func(when string) {
			t.Helper()
			server.SQL("d1", "CHECKPOINT")
			places, _ := filepath.Glob("/proc/[0-9]*/cmdline")
			places = append(places, s.dir, strings.TrimSpace(server.SQL("d1", "SHOW data_directory")))
			if got := holders(secret, append(places, file)...); !slices.Equal(got, []string{file}) {
				t.Errorf("%s the secret is in %q", when, got)
			}
		}
		open := u.do("run m01,m02 --async --wait-for 1h --env PASS --stdin "+file+" --shell --", l.held()+`; test -n "$PASS" && test "$PASS" = "$(cat)"`).word()
		timed := u.do("run m01 --at +1h --env PASS -- true").word()
		u.do("call m01 file.write " + mine + "/copy content=@" + file)
		s.until("it runs", func() bool { return len(l.lines()) == 1 })
		search("while jobs are open")
		s.overlord.kill()
		s.up()
		l.release()
		s.minion("m02")
		u.do("job watch " + open)
		u.do("job cancel " + timed)
		search("afterwards")
	}
}

func TestFleetScript(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	const python = "#!/usr/bin/env python3\nimport sys\nprint(sys.argv[1] + sys.stdin.read())\n"
	for name, text := range map[string]string{
		"my script.py": "\ufeff" + strings.ReplaceAll(python+strings.Repeat("# padding\n", 200_000), "\n", "\r\n"),
		"bare.py":      strings.SplitN(python, "\n", 2)[1],
		"dos":          "if true; then\r\necho \"$1$(cat)\"\r\nfi\r\n",
	} {
		s.root.do("script --stdin "+s.write("in", "!"), s.write(name, text), "m*", "--", "a b").prints("m[01-02] (2): a b!\n")
	}
	s.root.do("job list").prints("name='my script.py' args='a b'", "digest=sha256:").lacks("import")
	left := s.root.run("script", s.write("fails", "echo $0; exit 7"), "m01", "--raw").exits(3).tells("exit 7").word()
	if _, err := os.Stat(filepath.Dir(left)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is left: %v", left, err)
	}
	s.root.run("script", "nosuch", "m01").exits(2).tells("nosuch")
}
