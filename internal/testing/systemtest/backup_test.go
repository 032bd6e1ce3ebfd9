//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// runTool runs another program, and returns its output.
func runTool(t *testing.T, argv ...string) string {
	t.Helper()
	if _, err := exec.LookPath(argv[0]); err != nil {
		t.Skipf("SKIPPED %s: it needs %s", t.Name(), argv[0])
	}
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", argv, err, out)
	}
	return string(out)
}

// Backups and other programs read the store while orders run, and then the overlord is killed. Every confirmed
// change is in the store, and in the next backup.
func TestFleetReadersLoseNothing(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		s := startSite(t, program.Today(t), 2)
		s.readAndKill(func(round int) {
			command := []string{".backup " + s.dir + "/by-hand.db", "SELECT count(*) FROM records"}[round%2]
			runTool(t, "sqlite3", "-cmd", ".timeout 60000", s.state+"/store.db", command)
		})
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		server := pgtest.New(t)
		startSite(t, program.Today(t), 2, "--store", server.Database()).readAndKill(func(round int) {
			if round%2 == 0 {
				server.Dump("d1")
			} else {
				server.SQL("d1", "SELECT count(*) FROM records")
			}
		})
	})
}

func (s *site) readAndKill(read func(round int)) {
	var confirmed []string // groups, and the ids of jobs
	wantAll := func(where, has string, changes []string) {
		s.t.Helper()
		for _, change := range changes {
			if !strings.Contains(has, change) && !strings.Contains(has, strings.ReplaceAll(change, "-", "")) {
				s.t.Fatalf("%s lacks %s, which was confirmed", where, change)
			}
		}
	}
	order := func() *command { return s.root.start("run", "*", "--wait-for", "1m", "-o", "json", "--", "true") }
	change := func(group string, order *command) {
		s.root.run("group", "set", group, "m01").exits(0)
		confirmed = append(confirmed, group, order.exits(0).account("m01", "m02").Job)
	}
	wantInBackup := func(backup *command, changes []string) {
		backup.exits(0)
		runTool(s.t, "tar", "-C", s.dir, "-xf", s.dir+"/backup.tar.gz", "state/store.db")
		const query = "SELECT name FROM machine_groups; SELECT lower(hex(id)) FROM jobs"
		wantAll("the backup", runTool(s.t, "sqlite3", s.dir+"/state/store.db", query), changes)
	}
	for round := range night.Or(2, 200) {
		earlier, running, backup := slices.Clone(confirmed), order(), s.root.start("backup", "backup.tar.gz")
		read(round)
		change(fmt.Sprintf("during%03d", round), running)
		wantInBackup(backup, earlier)
		change(fmt.Sprintf("after%03d", round), order())
		s.overlord.kill()
		if round%2 == 1 { // this backup finds what the crash has left
			wantInBackup(s.root.start("backup", "backup.tar.gz"), confirmed)
		}
		s.up()
		groups := s.root.run("group", "list").exits(0)
		jobs := s.root.run("job", "list", "--limit", "1000", "-o", "jsonl").exits(0)
		wantAll(fmt.Sprintf("after %d kills the store", round+1), groups.out.String()+jobs.out.String(), confirmed)
	}
	s.root.run("audit", "verify").exits(0)
	s.root.run("backup", "verify", "backup.tar.gz").exits(0)
}

// lose ends the overlord, and removes its state directory.
func (s *site) lose() {
	s.t.Helper()
	s.overlord.kill()
	if err := os.RemoveAll(s.state); err != nil {
		s.t.Fatal(err)
	}
}

// restore restores the site's backup. The configuration gets a file of its own, since agents read the site's too.
func (s *site) restore(flags ...string) *command {
	s.t.Helper()
	return s.root.run(append([]string{"restore", "backup.tar.gz", "--config", s.dir + "/restored.yaml"}, flags...)...)
}

func TestFleetRestoredSubOverlordKeepsRefusalsAndNoJournal(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	sub := top.sub(top, "site1")
	const policy = `- {operators: "*", methods: "test.*", targets: "*"}` + "\n"
	sub.write("overlord/minion/policy.yaml", policy)
	top.root.run("call", "site1", "test.ping").exits(0)
	sub.root.run("backup", "backup.tar.gz").exits(0).prints("the sub-overlord site1", "the agent's journal")
	if names := runTool(t, "tar", "-tf", sub.dir+"/backup.tar.gz"); strings.Contains(names, "journal") {
		t.Errorf("the archive has a journal:\n%s", names)
	}
	top.login("bob")
	top.root.run("cert", "revoke", "operator/bob").exits(0)
	top.until("the sub-overlord has the list",
		func() bool { _, err := os.Stat(sub.state + "/minion/revoked"); return err == nil })
	sub.overlord.stop()
	agent := func() string { return runTool(t, "tar", "-C", sub.state, "--sort=name", "-c", "minion") }
	before := agent()
	sub.restore("--replace").exits(0)
	if agent() != before {
		t.Error("the restore has changed the agent's files")
	}

	sub.up()
	sub.lose()
	sub.restore().exits(0)
	sub.fileHas("overlord/minion/policy.yaml", policy)
	sub.up()
	top.root.run("call", "site1", "test.ping").exits(0)
	top.root.run("run", "site1", "--", "true").exits(3).tells("denied")
}

func (s *site) awaitStandby() {
	s.t.Helper()
	s.until("the host stands by",
		func() bool { return strings.Contains(s.root.run("status").err.String(), "stands by") })
}

func TestFleetRestoredStandbyHostLeavesTheDatabase(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 0)
	first, second := p.hosts[0], p.hosts[1]
	first.root.run("backup", "backup.tar.gz").exits(0).prints("the root key and all other keys")
	second.root.run("backup", "backup.tar.gz").exits(0).prints("the standby host overlord", "without the root key")
	first.root.run("group", "set", "later", "m01").exits(0)

	second.lose()
	second.restore("--sqlite").exits(1).tells("does not have the root key")
	second.restore("--replace-store").exits(1).tells("another overlord uses the store")
	second.restore().exits(0).prints("is unchanged", "Next: dominion status")
	second.launch(p.restart[1]...)
	second.awaitStandby()
	first.lose()
	p.connected()
	p.alice.run("group", "list").exits(0).prints("later")

	first.restore("--replace").exits(1).tells("--keep-store")
	first.restore("--keep-store").exits(0)
	first.launch()
	first.awaitStandby()
	second.overlord.stop()
	p.connected()
	p.alice.run("group", "list").exits(0).prints("later")
	first.root.run("operator", "add", "bob").exits(0) // this needs the root key
	first.root.run("audit", "verify").exits(0)
	if _, err := os.Stat(filepath.Join(second.state, "ca/root.key")); err == nil {
		t.Error("the standby host has got the root key")
	}
}
