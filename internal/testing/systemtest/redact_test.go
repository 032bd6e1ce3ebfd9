//go:build system

package systemtest_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetTypedSecretsAreMaskedEverywhere(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.do("map build")
	const all, secret = "m01,low-1", "Hun#ter&2x"
	s.root.run("run", "--force", "--delegate", all, "--", "PGPASSWORD="+secret, "psql").exits(3).tells("PGPASSWORD=***")
	s.root.run("run", "--force", "--delegate", all, "--", secret, "--password", secret).exits(3).tells(`"***": not found`)
	s.root.run("run", "--force", "m01", "--", "PGPASSWORD=Only#new&2x", "psql").exits(3)
	s.root.do("run m01 --comment token=Only#new&2x --shell --", "true mysql -p'Only#new&2x'; id")
	s.root.do("job list").prints("mysql -p", "; id")
	s.root.ends(3, "audit verify --fleet")
	for _, at := range []*site{s, low} {
		at.root.do("audit list --action results").prints("not found").lacks("ter&2x")
	}
	// a line shows its program, but not in these quotes
	if got := holders(secret+`"`, s.state, low.state); len(got) > 0 {
		t.Errorf("an error has put the secret into %q", got)
	}
	if got := holders("new&2x", s.dir); len(got) > 0 {
		t.Errorf("the secret is in %q", got)
	}
}

func TestFleetRedactionLeavesNoCopy(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	for _, flags := range [][]string{nil, {"--store", server.Database()}} {
		s, secret := startSite(t, program.Today(t), 1, flags...), "leak"+rand.Text()
		copies := func() []string {
			found := holders(secret, s.state)
			if flags == nil {
				return found
			}
			for table := range strings.FieldsSeq(server.SQL("d1",
				"SELECT tablename FROM pg_tables WHERE schemaname = 'public'")) {
				rows := "SELECT count(*) FROM " + table + " t WHERE t::text ~ ('" + secret + "|' || encode('" + secret + "', 'hex'))"
				if strings.TrimSpace(server.SQL("d1", rows)) != "0" {
					found = append(found, table)
				}
			}
			return found
		}
		s.root.run("run", "m01", "--comment", secret, "--", secret).exits(3)
		failed := s.newest()
		s.root.do("run m01 -- echo " + secret)
		printed, l := s.newest(), s.ledger("runs")
		open := s.root.do("run m01 --async --shell --", l.held()+"; echo "+secret).word()
		timed := s.root.do("run m01 --at +1h -- echo " + secret).word()
		s.until("it runs", func() bool { return len(l.lines()) == 1 })
		waits := func() bool {
			files, _ := filepath.Glob(filepath.Join(s.dir, "m01", "timed", timed+"*"))
			return len(files) > 0
		}
		s.until("the machine keeps the timed order", waits)
		if len(copies()) == 0 {
			t.Fatal("the search does not find the secret")
		}
		s.root.do("audit redact "+failed).prints("removed the line", "1 error", "not reached: backups")
		s.root.do("audit redact " + printed).prints("of output")
		s.root.do("audit redact " + open).prints("the job is still running")
		s.root.do("audit redact " + timed)
		if got := copies(); len(got) > 0 {
			t.Errorf("the secret is in %q", got)
		}
		l.release()
		s.root.sees("audit list --action results.dropped", open)
		s.until("the last result is gone", func() bool { return len(copies()) == 0 })
		s.root.run("audit", "redact", failed).exits(1).tells("nothing else to remove")
		s.root.do("audit show " + failed).prints("removed by audit redact")
		s.overlord.kill()
		s.up()
		s.root.sees("job show "+timed, "audit redact has removed its arguments")
		s.until("the machine drops the timed order", func() bool { return !waits() })
		s.root.do("audit verify --fleet")
		if flags != nil { // the redaction of a line is no excuse for the whole record
			server.SQL("d1", "UPDATE records SET leaf = '' WHERE length(note) = 8")
			s.root.run("audit", "verify").exits(1).tells("no record of its removal")
		}
	}
}

func TestFleetRedactionReachesLogsOfMachinesAndFiles(t *testing.T) {
	t.Parallel()
	s, secret := startSite(t, program.Today(t), 1), "leak"+rand.Text()
	readLog := func() string {
		s.root.do("audit verify --fleet")
		return s.newest()
	}
	earlier := readLog()
	s.root.do("run m01 -- true " + secret)
	leaked := s.newest()
	quoting := readLog()
	s.root.do("job results " + quoting).prints(secret)
	s.root.do("audit redact " + leaked).prints("of output")
	s.root.run("job", "results", quoting).lacks(secret).tells("audit redact")
	s.root.do("job show " + earlier).lacks("audit redact")
	later := readLog()
	s.root.sees("job show "+later, "audit redact")
	s.root.run("job", "results", later).lacks(secret)
	s.root.do("call m01 agent.log").prints(secret) // The machine keeps its own log.

	tree := func(name, text string) string {
		if err := os.Mkdir(filepath.Join(s.dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
		return filepath.Dir(s.writeOpen(name+"/file", strings.Repeat("# "+text+"\n", 20_000)))
	}
	s.root.do("copy --async --at +1h " + tree("waits", "still needed") + " m01:" + s.dir + "/waited")
	s.root.do("copy " + tree("copied", secret) + " m01:" + s.dir + "/arrived")
	copied := s.newest()
	s.root.do("script " + tree("script", secret+" too") + "/file m01")
	script, cache := s.newest(), filepath.Join(s.state, "blobs")
	if got := holders(secret, cache); len(got) != 2 {
		t.Fatalf("the cache has the secret in %q; want two files", got)
	}
	aside := tree("overlord/replaced-1", "an old store")
	s.root.do("audit redact "+copied).prints("cached files", "not reached: "+aside, cache)
	s.root.do("audit redact " + script)
	if got := holders(secret, cache); len(got) > 0 || len(holders("still needed", cache)) != 1 {
		t.Errorf("the cache has the secret in %q, or has lost the file of an open job", got)
	}
	s.root.do("audit verify")
}

func TestFleetRecordingOutlivesOutputs(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*", "--config", s.write("small.yaml", "retention: {outputs: 1M}\n"))
	agent := s.minion("m01")
	s.await(1)
	s.root.do("run -t --record m01 -- echo original")
	job := s.newest()
	for range 4 {
		s.root.do("run m01 -o json -- head -c 300000 /dev/urandom")
	}
	s.root.sees("audit list --action results.dropped", "to make room")
	s.root.do("job replay " + job).prints("original")
	files, _ := filepath.Glob(filepath.Join(s.dir, "m01", "*", "*.cast"))
	if len(files) != 1 {
		t.Fatalf("the recordings are %q", files)
	}
	if err := os.WriteFile(files[0], []byte("changed"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.root.run("job", "replay", job).exits(1).tells("was changed")

	cut := s.root.start("run", "-t", "--record", "m01", "--", "sh", "-c", "echo begun; sleep 1000")
	cut.awaitPrints("begun")
	job = s.newest()
	s.root.do("job replay " + job).tells("still open")
	agent.kill()
	s.minion("m01")
	s.root.run("job", "watch", job).exits(3)
	s.await(1)
	s.root.run("job", "replay", job).exits(1).silent().tells("never reported its digest")
	s.root.do("job replay --unverified " + job).prints("begun")
}
