//go:build system

package store_test

import (
	"context"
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

// Of two overlords one writes. The other takes over when that ends, or loses its link, and
// then the first writes nothing more.
func TestStandby(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	for _, tt := range []struct {
		name string
		end  func(t *testing.T, first *store.DB, url string)
	}{
		{"it is closed", func(t *testing.T, first *store.DB, _ string) {
			if err := first.Close(); err != nil {
				t.Fatal(err)
			}
		}},
		{"its link is ended", func(_ *testing.T, _ *store.DB, url string) {
			server.SQL(url[strings.LastIndex(url, "/")+1:strings.Index(url+"?", "?")], "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'")
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			url, opt := server.Database(), storetest.Options(t, new(storetest.Keeper))
			var waits atomic.Int64
			opt.Standby = func(text string) {
				if !strings.Contains(text, "another overlord uses the store") && waits.Load() == 0 {
					t.Errorf("it waits because %s", text)
				}
				waits.Add(1)
			}
			first := database(url).Open(t, opt)
			defer first.Close()
			if err := first.Update(t.Context(), note); err != nil {
				t.Fatal(err)
			}
			opened, other := make(chan *store.DB), opt
			other.Outside = func() ([]byte, error) {
				_, newest := first.Checkpoint()
				return newest, nil
			}
			go func() {
				db, err := store.Open(t.Context(), url, other)
				if err != nil {
					t.Error(err)
				}
				opened <- db
			}()
			wait.Until(t, "the second stands by", func() bool { return waits.Load() > 0 })
			if err := first.Update(t.Context(), note); err != nil {
				t.Errorf("a write of the first while the second stands by: %v", err)
			}
			from := time.Now()
			tt.end(t, first, url)
			second := <-opened
			if second == nil {
				return
			}
			defer second.Close()
			t.Logf("the second had the store after %s", time.Since(from).Round(time.Millisecond))
			if err := first.Update(t.Context(), note); call.CodeOf(err) != call.Unavailable {
				t.Errorf("a write of the first after that: %v; want unavailable", err)
			}
			if err := second.Update(t.Context(), note); err != nil {
				t.Error(err)
			}
			if c, _ := second.Checkpoint(); c.Size != 3 || second.AuditProblem() != "" {
				t.Errorf("the log has %d records, problem %q; want 3 and none", c.Size, second.AuditProblem())
			}
		})
	}
}

// An overlord that has nothing to do with the one in the store does not wait for it: it
// would take the store over one day, and nobody would believe it.
func TestStandbyOfAnother(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url := server.Database()
	first := database(url).Open(t, storetest.Options(t, new(storetest.Keeper)))
	defer first.Close()
	storetest.Update(t, first, note)
	opt := storetest.Options(t, new(storetest.Keeper)) // with a key of its own
	opt.Standby = func(text string) { t.Errorf("it waits: %s", text) }
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	db, err := store.Open(ctx, url, opt)
	if err == nil {
		closeDB(t, db)
	}
	if err == nil || !strings.Contains(err.Error(), "is not one of this overlord's hosts") {
		t.Errorf("Open = %v; want that another overlord has it", err)
	}
	storetest.Update(t, first, note)
}

// Who stood by compares the log with the newest checkpoint that it was given meanwhile.
func TestStandbyCutLog(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url, opt := server.Database(), storetest.Options(t, new(storetest.Keeper))
	first := database(url).Open(t, opt)
	defer first.Close()
	storetest.Update(t, first, note)
	other, waits := opt, make(chan struct{})
	once := sync.OnceFunc(func() { close(waits) })
	other.Standby = func(string) { once() }
	other.Outside = func() ([]byte, error) {
		_, newest := first.Checkpoint()
		return newest, nil
	}
	opened := make(chan *store.DB)
	go func() {
		db, err := store.Open(t.Context(), url, other)
		if err != nil {
			t.Error(err)
		}
		opened <- db
	}()
	<-waits
	storetest.Update(t, first, note)
	server.SQL("d1", "DELETE FROM records WHERE idx > 0; DELETE FROM checkpoints WHERE size > 1")
	closeDB(t, first)
	second := <-opened
	if second == nil {
		return
	}
	defer second.Close()
	if got := second.AuditProblem(); !strings.Contains(got, "it has 1 records, but the checkpoint kept outside the "+
		"database covers 2") {
		t.Errorf("AuditProblem = %q; want it to miss a record", got)
	}
}
