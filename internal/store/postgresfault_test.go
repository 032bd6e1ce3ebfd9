//go:build system

package store_test

import (
	"bytes"
	"io"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest/wait"
)

// writers write records until they are stopped, and count those acknowledged.
type writers struct {
	acknowledged atomic.Int64
	refused      atomic.Int64 // with code Unavailable
	end          atomic.Bool
	wg           sync.WaitGroup
}

func startWriters(t *testing.T, db *store.DB) *writers {
	t.Helper()
	w := new(writers)
	for range 8 {
		w.wg.Go(func() {
			for !w.end.Load() {
				switch err := db.Update(t.Context(), note); call.CodeOf(err) {
				case call.OK:
					w.acknowledged.Add(1)
				case call.Unavailable:
					w.refused.Add(1)
					time.Sleep(time.Millisecond)
				default:
					t.Error(err)
					return
				}
			}
		})
	}
	t.Cleanup(w.stop)
	return w
}

func (w *writers) stop() {
	w.end.Store(true)
	w.wg.Wait()
}

// more waits until more records were acknowledged.
func (w *writers) more(t *testing.T, n int64) {
	t.Helper()
	from := w.acknowledged.Load()
	wait.Until(t, "more is written", func() bool { return w.acknowledged.Load() >= from+n })
}

// exactly wants the log to hold what was acknowledged, and nothing else.
func (w *writers) exactly(t *testing.T, db *store.DB, k *storetest.Keeper) {
	t.Helper()
	w.stop()
	if r := storetest.Verify(t, db, k.Note()); r.Size != w.acknowledged.Load() {
		t.Errorf("%d records are stored; %d were acknowledged", r.Size, w.acknowledged.Load())
	}
}

// A server that crashes and comes back: meanwhile writes are refused with a word
// for people, and afterwards all that was acknowledged is there, once.
func TestPostgresCrash(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	place := database(server.Database())
	db := place.Open(t, storetest.Options(t, k))
	defer db.Close()
	w := startWriters(t, db)
	for range 3 {
		w.more(t, 50)
		server.Stop("immediate")
		wait.Until(t, "writes are refused", func() bool { return strings.Contains(db.Problem(), "is unreachable") })
		for _, want := range []string{server.Port, "start it"} {
			if err := db.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), want) {
				t.Errorf("Update without a server = %v; want unavailable, and %q", err, want)
			}
		}
		if _, err := db.Minions(t.Context(), false); call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), server.Port) {
			t.Errorf("Minions without a server = %v; want unavailable, and the server's name", err)
		}
		server.Start()
		wait.Until(t, "writes are taken", func() bool { return db.Problem() == "" })
	}
	w.more(t, 50)
	w.exactly(t, db, k)
}

// A server that was away while nobody read has ended every connection that waits for the
// next reader, who sees nothing of it.
func TestPostgresReadersAfterCrash(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	wait.Until(t, "all readers have connections", func() bool {
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				if _, err := db.Minions(t.Context(), false); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		return server.SQL("postgres", "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'dominion'") == "5" // and the writer's
	})
	server.Stop("immediate")
	server.Start()
	if _, err := db.Minions(t.Context(), false); err != nil {
		t.Errorf("Minions = %v", err)
	}
}

// Connections are cut while a transaction is committed, before the server hears of
// it or before its answer arrives: each write is there once, and nobody is refused.
func TestPostgresLostCommit(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	w := cutter(t, server)
	db := database(w.url(t, server.Database())).Open(t, storetest.Options(t, k))
	defer db.Close()
	writers := startWriters(t, db)
	for i := range 20 {
		writers.more(t, 5)
		w.cut(i%2 == 0)
	}
	writers.more(t, 5)
	writers.exactly(t, db, k)
	if n := writers.refused.Load(); n > 0 {
		t.Errorf("%d writes were refused although the server was there", n)
	}
}

// commitCutter passes connections on to a server, and cuts them at a COMMIT when told.
type commitCutter struct {
	ln    net.Listener
	armed chan bool // of what is to be cut: whether the server hears of the COMMIT
	did   chan struct{}
}

func cutter(t *testing.T, server *pgtest.Server) *commitCutter {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &commitCutter{ln: ln, armed: make(chan bool), did: make(chan struct{})}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { c.pass(client, "127.0.0.1:"+server.Port) })
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	return c
}

// url leads to a database by way of the cutter.
func (c *commitCutter) url(t *testing.T, place string) string {
	t.Helper()
	u, err := url.Parse(place)
	if err != nil {
		t.Fatal(err)
	}
	u.Host = c.ln.Addr().String()
	return u.String()
}

// cut cuts the connection of the next COMMIT.
func (c *commitCutter) cut(heard bool) {
	c.armed <- heard
	<-c.did
}

func (c *commitCutter) pass(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	var deaf atomic.Bool // the client is to hear nothing more
	answered := make(chan struct{}, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer client.Close()
		b := make([]byte, 1<<16)
		for {
			n, err := server.Read(b)
			if deaf.Load() {
				answered <- struct{}{}
				return
			}
			if err != nil {
				return
			}
			if _, err := client.Write(b[:n]); err != nil {
				return
			}
		}
	})
	b := make([]byte, 1<<16)
	for {
		n, err := client.Read(b)
		if err != nil {
			server.Close()
			return
		}
		if bytes.Contains(b[:n], []byte("COMMIT\x00")) {
			select {
			case heard := <-c.armed:
				deaf.Store(true)
				if heard {
					if _, err := server.Write(b[:n]); err == nil {
						<-answered
					}
				}
				server.Close()
				client.Close()
				c.did <- struct{}{}
				return
			default:
			}
		}
		if _, err = server.Write(b[:n]); err != nil {
			_, _ = io.Copy(io.Discard, client) // it is told by the other goroutine
			return
		}
	}
}

// Whoever was stopped while it connected has let the time for that pass, and tries again.
func TestPostgresConnectsAgain(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	u, err := url.Parse(server.Database())
	if err != nil {
		t.Fatal(err)
	}
	address := u.Host
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for first := true; ; first = false {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				if first { // says nothing
					_, _ = io.Copy(io.Discard, client)
					client.Close()
					return
				}
				new(commitCutter).pass(client, address)
			})
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	u.Host = ln.Addr().String()
	q := u.Query()
	q.Set("connect_timeout", "1")
	q.Set("sslmode", "disable")
	u.RawQuery = q.Encode()
	db, err := store.Open(t.Context(), u.String(), storetest.Options(t, new(storetest.Keeper)))
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// A server that takes transactions back, as it does to those that would not be
// serializable, has them run again.
func TestPostgresSerialization(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	place := server.Database()
	db := database(place).Open(t, storetest.Options(t, k))
	defer db.Close()
	server.SQL("d1", `CREATE SEQUENCE tries;
		CREATE FUNCTION again() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF nextval('tries') % 3 <> 0 THEN RAISE EXCEPTION 'could not serialize access' USING ERRCODE = '40001'; END IF;
			RETURN NEW;
		END $$;
		CREATE TRIGGER again BEFORE INSERT ON checkpoints FOR EACH ROW EXECUTE FUNCTION again()`)
	w := startWriters(t, db)
	w.more(t, 50)
	w.exactly(t, db, k)
	if n := w.refused.Load(); n > 0 {
		t.Errorf("%d writes were refused", n)
	}
	server.SQL("d1", "CREATE OR REPLACE FUNCTION again() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'no' USING ERRCODE = '40P01'; END $$")
	if err := db.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "retry this write 10 times") {
		t.Errorf("Update that deadlocks each time = %v; want unavailable after 10 tries", err)
	}
}

// A write that ends the connection each time is given up; the next one is taken.
func TestPostgresDeadlyWrite(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	server.SQL("d1", `CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NEW; END $$;
		CREATE TRIGGER die BEFORE INSERT ON records FOR EACH ROW EXECUTE FUNCTION die()`)
	if err := db.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable {
		t.Errorf("Update that ends its connection = %v; want unavailable", err)
	}
	server.SQL("d1", "DROP TRIGGER die ON records")
	storetest.Update(t, db, note)
}

// A commit that lost its connection while it waited for the standby is on the server,
// but acknowledged only when the standby has it.
func TestPostgresStandbyLate(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	standby := server.Standby("second")
	server.Set("synchronous_standby_names", "second")
	wait.Until(t, "the standby is synchronous", func() bool { return server.SQL("d1", "SELECT sync_state FROM pg_stat_replication") == "sync" })
	standby.Stop("fast")
	done := make(chan error, 1)
	go func() { done <- db.Update(t.Context(), note) }()
	waits := func(but string) (pid string) {
		wait.Until(t, "a commit waits for the standby", func() bool {
			pid = server.SQL("d1", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid <> "+but)
			return pid != ""
		})
		return pid
	}
	first := waits("0")
	server.SQL("d1", "SELECT pg_terminate_backend("+first+")")
	waits(first)
	select {
	case err := <-done:
		t.Fatalf("Update = %v while the standby was away; want it to wait", err)
	default:
	}
	standby.Start()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A write that waits for a standby that is away does not hold up the end, whether it is
// under way or waits behind another.
func TestPostgresEndsWhileItHangs(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
	standby := server.Standby("second")
	server.Set("synchronous_standby_names", "second")
	wait.Until(t, "the standby is synchronous", func() bool { return server.SQL("d1", "SELECT sync_state FROM pg_stat_replication") == "sync" })
	standby.Stop("fast")
	done := make(chan error, 2)
	for range 2 {
		go func() { done <- db.Update(t.Context(), note) }()
		wait.Until(t, "a commit waits for the standby", func() bool {
			return server.SQL("d1", "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == "1"
		})
	}
	db.Leave()
	for range 2 {
		if err := <-done; call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "this write may be lost") {
			t.Errorf("Update = %v", err)
		}
	}
	if err := db.Close(); err != nil {
		t.Errorf("Close = %v", err)
	}
}

// Nor does a write whose commit had no answer, while the database is away.
func TestPostgresEndsWhileItIsAway(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	w := cutter(t, server)
	db := database(w.url(t, server.Database())).Open(t, storetest.Options(t, new(storetest.Keeper)))
	w.ln.Close() // there is no other connection after this one
	go w.cut(true)
	done := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			err = db.Update(t.Context(), note)
		}
		done <- err
	}()
	wait.Until(t, "the database was looked for in vain", func() bool { return strings.Contains(db.Problem(), "refused") })
	select {
	case err := <-done:
		t.Fatalf("Update = %v; nobody can know yet", err)
	default:
	}
	db.Leave()
	if err := <-done; call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "its outcome is not known") {
		t.Errorf("Update = %v", err)
	}
	if err := db.Close(); err != nil {
		t.Errorf("Close = %v", err)
	}
}

// A database that is not as the writer left it, an older copy for example, takes
// no more writes.
func TestPostgresOlderCopy(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	db := database(server.Database()).Open(t, storetest.Options(t, k))
	defer db.Close()
	storetest.Update(t, db, note)
	server.SQL("d1", "UPDATE meta SET value = 'another' WHERE name = 'writer'")
	for range 2 {
		if err := db.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "written by somebody else") {
			t.Errorf("Update = %v; want unavailable, as somebody else wrote", err)
		}
	}
	server.SQL("d1", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'dominion'")
	if err := db.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable {
		t.Errorf("Update after the connection was cut = %v; want unavailable", err)
	}
}

// What is wrong with a place is said when it is opened.
func TestPostgresRefused(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	place := server.Database()
	first := database(place).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer first.Close()
	server.SQL("postgres", "CREATE DATABASE other")
	server.SQL("other", "CREATE TABLE something (x INT)")
	stopped := pgtest.New(t)
	away := stopped.Database()
	stopped.Stop("fast")
	careless := pgtest.New(t, "fsync = off")
	for name, tt := range map[string]struct{ place, want string }{
		"in use":              {place, "another overlord uses the store, connected from 127.0.0.1"},
		"another program's":   {server.URL("other"), "another program's tables"},
		"no such database":    {server.URL("nowhere"), `database "nowhere" does not exist`},
		"no server":           {away, "the database is not responding; start it"},
		"no durability":       {careless.Database(), "set fsync = on there"},
		"a password":          {"postgres://dominion:secret@db1/dominion", "contains a password"},
		"a password with a /": {"postgres://dominion:sec/ret@db1/dominion", "contains a password"},
		"no URL":              {"postgres://db1:port/x", "parse the database URL"},
	} {
		t.Run(name, func(t *testing.T) {
			db, err := store.Open(t.Context(), tt.place, storetest.Options(t, new(storetest.Keeper)))
			if err == nil {
				closeDB(t, db)
			}
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "ret") {
				t.Errorf("Open = %v; want %q and no password", err, tt.want)
			}
		})
	}
}

// Whoever replicates without waiting for a standby is told what that means.
func TestPostgresWarning(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	place := server.Database()
	db := database(place).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	if w := db.Warning(t.Context()); w != "" {
		t.Errorf("Warning of a server alone = %q", w)
	}
	server.Standby("second")
	want := "no standby of the database postgres://127.0.0.1:" + server.Port + "/d1 is synchronous"
	wait.Until(t, "an asynchronous standby is told of", func() bool { return strings.HasPrefix(db.Warning(t.Context()), want) })
	server.Set("synchronous_standby_names", "second")
	wait.Until(t, "the warning ends", func() bool { return db.Warning(t.Context()) == "" })
	storetest.Update(t, db, note)
}

// A dump that is restored is an older copy of the store, as a file would be.
func TestPostgresRollBack(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	place := database(server.Database())
	opt := storetest.Options(t, k)
	db := place.Open(t, opt)
	fill(t, db)
	dump := server.Dump("d1") // while it is in use
	for range 7 {
		storetest.Update(t, db, note)
	}
	closeDB(t, db)
	opt.Outside = storetest.Outside(k.Note())
	place = database(server.Database())
	server.Restore("d2", dump)
	opt.OnCheckpoint = func(note []byte) error { // a slow disk: Recover has to wait for it
		<-time.After(200 * time.Millisecond)
		return k.Keep(note)
	}
	db = place.Open(t, opt)
	defer db.Close()
	if got := db.AuditProblem(); !strings.Contains(got, "has 310 records") || !strings.Contains(got, "covers 317") {
		t.Errorf("AuditProblem = %q; want it to name 310 and 317", got)
	}
	if _, err := db.Recover(t.Context(), "local/root", nil, root); err != nil {
		t.Fatal(err)
	}
	storetest.Update(t, db, note)
	storetest.Verify(t, db, k.Note())
}

// A server on the same host is reached by its socket.
func TestPostgresSocket(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "unix_socket_directories = '/tmp'")
	server.Database()
	db := database("postgres:///d1?host=/tmp&user=dominion&port="+server.Port).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer db.Close()
	storetest.Update(t, db, note)
}
