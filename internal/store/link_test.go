//go:build system

package store_test

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
	"dominion/internal/testing/fleettest/wait"
)

// locks is a query for the links of the overlords of a database.
const locks = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"

// A link that ends while nobody writes is made anew.
func TestPostgresIdleLink(t *testing.T) {
	t.Parallel()
	server, k := pgtest.New(t), new(storetest.Keeper)
	db := database(server.Database()).Open(t, storetest.Options(t, k))
	defer db.Close()
	old := server.SQL("d1", locks)
	server.SQL("d1", "SELECT pg_terminate_backend("+old+")")
	wait.Until(t, "there is another link", func() bool {
		pid := server.SQL("d1", locks)
		return pid != "" && pid != old
	})
	storetest.Update(t, db, note)
	storetest.Verify(t, db, k.Note())
}

// A server may have the stores of several overlords: who is silent in one database is
// ended, whoever is not in others.
func TestStandbyManyStores(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	for range 5 {
		db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
		defer db.Close()
	}
	url := server.Database()
	silent, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close(t.Context())
	if _, err := silent.Exec(t.Context(), "SELECT pg_advisory_lock(51235, hashtext(current_schema()))"); err != nil {
		t.Fatal(err)
	}
	opt := storetest.Options(t, new(storetest.Keeper))
	opt.Standby = func(text string) {
		if !strings.Contains(text, "another overlord uses the store") {
			t.Errorf("it waits because %s", text)
		}
	}
	opened := make(chan *store.DB, 1)
	go func() {
		db, err := store.Open(t.Context(), url, opt)
		if err != nil {
			t.Error(err)
		}
		opened <- db
	}()
	select {
	case db := <-opened:
		if db != nil {
			closeDB(t, db)
		}
	case <-time.After(wait.Patience):
		t.Fatal("the store was not taken over from an overlord that is silent")
	}
}

// A server that hangs while nobody writes is told of, writes are refused, and the store can
// be closed.
func TestPostgresIdleHangs(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	db := database(server.Database()).Open(t, storetest.Options(t, new(storetest.Keeper)))
	pid, err := strconv.Atoi(server.SQL("d1", locks))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(pid, syscall.SIGCONT) // it may have ended
	hung := time.Now()
	wait.Until(t, "the link waits for an answer to its word", func() bool { return time.Since(hung) > 4*time.Second })
	written, closed := make(chan error, 1), make(chan error, 1)
	go func() { written <- db.Update(t.Context(), note) }()
	go func() { closed <- db.Close() }()
	select {
	case err := <-closed:
		t.Logf("closed after %s: %v", time.Since(hung).Round(time.Second), err)
	case <-time.After(wait.Patience):
		t.Fatal("the store is not closed")
	}
	if err := <-written; call.CodeOf(err) != call.Unavailable {
		t.Errorf("Update = %v; want unavailable", err)
	}
	if p := db.Problem(); !strings.Contains(p, "is unreachable") {
		t.Errorf("Problem = %q; want it to say that the database is away", p)
	}
}
