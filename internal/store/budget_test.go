//go:build bench

package store_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/fleettest/budget"
	"dominion/internal/job"
	"dominion/internal/store"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/storetest"
)

// TestBudgetsStore stores results that do not fold, the dearest kind, as one
// job of 5,000 machines and more of them deliver: many in a write.
func TestBudgetsStore(t *testing.T) {
	t.Run("SQLite", func(t *testing.T) {
		measureResults(t, "SQLite", func(b *testing.B) storetest.Place { return fresh(b) })
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		server := pgtest.New(t, "shared_buffers = 128MB")
		measureResults(t, "PostgreSQL", func(*testing.B) storetest.Place { return database(server.Database()) })
	})
}

func measureResults(t *testing.T, engine string, fresh func(*testing.B) storetest.Place) {
	t.Helper()
	const each = 20 // results in one write, each a group of its own
	res := testing.Benchmark(func(b *testing.B) {
		db := fresh(b).Open(b, storetest.Options(b, new(storetest.Keeper)))
		defer db.Close()
		j := storetest.Job(time.Now())
		storetest.AddJob(b, db, &j)
		output := bytes.Repeat([]byte("x"), 100)
		var next atomic.Int64
		b.ResetTimer()
		inParallel(b, 200, func() error {
			first := int(next.Add(each)) - each
			gs := make([]job.Group, each)
			for i := range gs {
				gs[i] = job.Group{
					Number: (first + i) % store.MaxGroups, Folded: "web1", Count: 1, Status: call.Answered, Output: output, Took: make([]time.Duration, 1),
				}
			}
			return db.Update(b.Context(), func(tx *store.Tx) error { return tx.AddResults(b.Context(), j.ID, gs) })
		})
	})
	if res.N == 0 {
		t.Fatal("the benchmark has failed")
	}
	budget.CheckTime(t, "storing 50,000 results, none equal, "+engine, 50_000*res.T.Seconds()/float64(res.N*each), 1,
		0, "s")
}
