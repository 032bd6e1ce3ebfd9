//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// What holds for an overlord that is killed holds on PostgreSQL, too.
func TestFleetPostgresOverlordKilled(t *testing.T) {
	t.Parallel()
	killedOverlord(t, startSite(t, program.Today(t), 5, "--store", pgtest.New(t).Database()))
}

// Without its database an overlord refuses orders, and says why; what runs goes on,
// and its results are stored when the database is back.
func TestFleetPostgresStopped(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	s := startSite(t, program.Today(t), 5, "--store", server.Database())
	before := s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account(five...).Job
	l := s.ledger("stopped")
	running := s.root.start("run", "*", "--shell", "-o", "json", "--", l.held())
	s.until("it runs everywhere", func() bool { return len(l.lines()) == 5 })
	server.Stop("immediate")
	l.release()
	stopped := time.Now()
	away := "the database postgres://127.0.0.1:" + server.Port + "/d1 is unreachable"
	running.awaitTells("the overlord has not saved the results to disk yet: ")
	running.tells(away)
	s.root.run("call", "*", "test.ping").exits(1).silent().tells(away, "start it")
	s.root.run("status").exits(3).prints(away, "5 connected")
	s.root.run("ping", "*").exits(0).prints("m[01-05] (5): alive")
	s.root.run("minions").exits(1).tells(away)
	s.root.run("token", "create", "--name", "x").exits(1).silent().tells(away)
	time.Sleep(time.Until(stopped.Add(night.Or(2*time.Second, 20*time.Second))))
	server.Start()
	job := running.exits(0).account(five...).Job
	s.accounted(before, "answered", five...)
	s.accounted(job, "answered", five...)
	l.once(5)
	s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account(five...)
	s.root.run("status").exits(0)
	s.root.run("audit", "verify").exits(0)

	// The overlord is killed meanwhile, and started before the database is.
	again := s.ledger("again")
	running = s.root.start("run", "*", "--shell", "-o", "json", "--", again.command(2))
	s.until("it runs everywhere", func() bool { return len(again.lines()) == 5 })
	server.Stop("immediate")
	s.overlord.kill()
	s.launch()
	if code := s.overlord.code(); code != 1 {
		t.Errorf("an overlord without its database ends with %d; want 1", code)
	}
	s.overlord.awaitSaid("the database is not responding; start it, or fix the connection")
	server.Start()
	s.up()
	s.accounted(running.exits(0).account(five...).Job, "answered", five...)
	again.once(5)
	s.root.run("audit", "verify").exits(0)
}

// The database's password changes during orders, and the overlord's connections are dropped. The file follows late at
// first, and is half written for a while. The second time it is there before the connections drop.
func TestFleetPostgresPasswordChangesDuringOrders(t *testing.T) {
	t.Parallel()
	server, s := pgtest.New(t), newSite(t, program.Today(t))
	url := strings.Replace(server.Database(), "dominion@", "app@", 1)
	server.RequirePassword("app", "swordfish1")
	s.up("--autosign", "m*", "--store", url+"&passfile="+s.write("pgpass", "*:*:*:app:swordfish1\n"))
	for _, name := range five {
		s.minion(name)
	}
	s.await(5)
	alice := s.login("alice")
	const drop = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'"

	late := s.ledger("late")
	running := alice.start("run", "*", "--shell", "-o", "json", "--", late.held())
	s.until("it runs everywhere", func() bool { return len(late.lines()) == 5 })
	server.SQL("d1", "ALTER ROLE app NOLOGIN") // So the first reason is not the last.
	server.SQL("d1", drop)
	late.release()
	s.overlord.awaitSaid("is not permitted to log in (SQLSTATE 28000)): start it")
	server.SQL("d1", "ALTER ROLE app LOGIN PASSWORD 'swordfish2'")
	s.overlord.awaitSaid("(SQLSTATE 28P01)): start it")
	s.write("pgpass", "*:*:*:app:swordfish")
	const reason = `password authentication failed for user "app"`
	alice.ends(3, "status").prints(reason, "5 connected").lacks("swordfish")
	refused := s.ledger("refused")
	alice.run("run", "*", "--shell", "--", refused.command(0)).exits(1).tells(reason)
	s.write("pgpass", "*:*:*:app:swordfish2\n")
	s.accounted(running.exits(0).account(five...).Job, "answered", five...)
	late.once(5)

	prompt := s.ledger("prompt")
	running = alice.start("run", "*", "--shell", "-o", "json", "--", prompt.held())
	s.until("it runs everywhere", func() bool { return len(prompt.lines()) == 5 })
	server.SQL("d1", "ALTER ROLE app PASSWORD 'swordfish3'")
	s.write("pgpass", "*:*:*:app:swordfish3\n")
	prompt.release()
	server.SQL("d1", drop)
	s.accounted(running.exits(0).account(five...).Job, "answered", five...)
	prompt.once(5)

	refused.once(0)
	s.until("the store works", func() bool { return s.status().StoreProblem == "" })
	s.root.do("audit verify")
	if strings.Contains(s.overlord.said(), "swordfish") {
		t.Error("the log has a password")
	}
}

// Another server takes the place of the one that crashes in the middle of a job. As
// it had each commit before the overlord heard of it, nothing is lost.
func TestFleetPostgresPromoted(t *testing.T) {
	t.Parallel()
	primary := pgtest.New(t)
	primary.Database()
	standby := primary.Standby("second")
	primary.Set("synchronous_standby_names", "second")
	s := startSite(t, program.Today(t), 5, "--store", primary.URL("d1", standby))
	before := s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account(five...).Job
	short, long := s.ledger("short"), s.ledger("long")
	quick := s.root.start("run", "*", "--shell", "-o", "json", "--", short.command(0))
	slow := s.root.start("run", "*", "--shell", "-o", "json", "--", long.command(4))
	s.until("all commands run", func() bool { return len(short.lines()) == 5 && len(long.lines()) == 5 })
	if w := s.status().StoreWarning; w != "" {
		t.Errorf("with a synchronous standby the overlord warns: %s", w)
	}
	primary.Stop("immediate")
	standby.Promote()
	for _, c := range []*command{quick, slow} {
		s.accounted(c.exits(0).account(five...).Job, "answered", five...)
	}
	s.accounted(before, "answered", five...)
	short.once(5)
	long.once(5)
	s.root.run("audit", "verify").exits(0)
	s.overlord.kill()
	s.up()
	alone := "no standby of the database postgres://127.0.0.1:" + primary.Port + ",127.0.0.1:" + standby.Port + "/d1 is synchronous"
	s.overlord.awaitSaid(alone) // the next such crash would cost what was acknowledged last
	s.root.run("status").exits(0).prints("WARNING", alone)
	s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account(five...)
	s.root.run("audit", "verify").exits(0)
}

// A synchronous standby that is away holds up every write: who gives an order is told
// so and need not wait, and what runs ends when there is none to wait for.
func TestFleetPostgresStandbyAway(t *testing.T) {
	t.Parallel()
	primary := pgtest.New(t)
	primary.Database()
	standby := primary.Standby("second")
	primary.Set("synchronous_standby_names", "second")
	config := filepath.Join(t.TempDir(), "overlord.yaml")
	if err := os.WriteFile(config, []byte("grace: 1s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startSite(t, program.Today(t), 0, "--store", primary.URL("d1"), "--config", config)
	quiet := s.write("minion.yaml", "inventory: off") // The write of a report would pass for that of the last order.
	for _, name := range five {
		s.minion(name, "--config", quiet)
	}
	s.await(5)
	l := s.ledger("held")
	running := s.root.start("run", "*", "--shell", "-o", "json", "--", l.held())
	s.until("it runs everywhere", func() bool { return len(l.lines()) == 5 })
	standby.Stop("immediate")
	l.release()
	s.until("the store does not answer", func() bool { return s.status().StoreProblem != "" })
	hangs := "a synchronous standby is offline"
	s.root.run("status").exits(3).prints(hangs)
	s.root.run("call", "*", "test.ping").exits(1).silent().tells(hangs)
	primary.Set("synchronous_standby_names", "")
	s.accounted(running.exits(0).account(five...).Job, "answered", five...)
	l.once(5)
	s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account(five...)
	s.root.run("status").exits(0)
	s.root.run("audit", "verify").exits(0)

	// Nor does it hold up the overlord's end. Whoever gave the order waits, and it is carried
	// out once, written or not.
	standby.Start()
	primary.Set("synchronous_standby_names", "second")
	s.until("the standby is synchronous", func() bool { return primary.SQL("d1", "SELECT sync_state FROM pg_stat_replication") == "sync" })
	standby.Stop("immediate")
	once := s.ledger("once")
	left := s.root.start("run", "*", "--shell", "-o", "json", "--", once.command(0))
	s.until("its write hangs", func() bool {
		return primary.SQL("d1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == "1"
	})
	s.overlord.stop()
	primary.Set("synchronous_standby_names", "")
	s.up()
	left.exits(0).account(five...)
	once.once(5)
}

func TestFleetStatusNamesADatabaseThatHangs(t *testing.T) {
	night.Only(t) // It waits for two timeouts.
	t.Parallel()
	server := pgtest.New(t)
	s := startSite(t, program.Today(t), 1, "--store", server.Database())
	signal := func(name string) {
		s.shell("first=$(head -n 1 " + server.Dir + "/postmaster.pid); kill -" + name + " $first $(pgrep -P $first)")
	}
	signal("STOP")
	defer signal("CONT")

	s.root.ends(3, "status").prints("1 connected")
	s.until("the outage is known", func() bool { return strings.Contains(s.root.ends(3, "status").word(), "is unreachable") })
}
