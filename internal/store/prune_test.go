package store_test

import (
	"crypto/ed25519"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/storetest"
	"dominion/internal/work/job"
)

// aged is a store in which an old job and its records were pruned, and a young one is:
//
//	0 to 4 the old one, 5 order, 6 to 8 results, 9 end of the young one, 10 and 11 what was pruned
type aged struct {
	db    *store.DB
	place file
	young store.Job
	keep  store.Retention
}

func newAged(t *testing.T) aged {
	t.Helper()
	a := aged{place: fresh(t), keep: store.Retention{Jobs: 24 * time.Hour, Records: 24 * time.Hour}}
	now := time.UnixMilli(1_790_000_000_000)
	opt := storetest.Options(t, new(storetest.Keeper))
	opt.Now = func() time.Time { return now }
	a.db = a.place.Open(t, opt)
	t.Cleanup(func() { closeDB(t, a.db) })
	addClosed(t, a.db, now)
	now = now.Add(48 * time.Hour)
	a.young = addClosed(t, a.db, now)
	if did, err := a.db.Pruner(a.keep).Run(t.Context()); err != nil || did != (store.Pruned{Jobs: 1, Records: 5}) {
		t.Fatalf("Run = %+v, %v", did, err)
	}
	if r := storetest.Verify(t, a.db, nil); r.Size != 12 || r.Results != 3 {
		t.Fatalf("Verify = %+v", r)
	}
	return a
}

func addClosed(t *testing.T, db *store.DB, at time.Time) store.Job {
	t.Helper()
	j := storetest.Job(at)
	storetest.AddJob(t, db, &j)
	storetest.Update(t, db, func(tx *store.Tx) error {
		if err := tx.AddResults(t.Context(), j.ID, []job.Group{{Number: 0, Folded: "web1"}, {Number: 1, Folded: "web2"}, {Number: 2, Folded: "web3"}}); err != nil {
			return err
		}
		return tx.CloseJob(t.Context(), j.ID, at, call.Counts{}, "")
	})
	return j
}

// What was pruned lends no cover: whatever else goes is missed.
func TestVerifyMissesWhatWasNotPruned(t *testing.T) {
	t.Parallel()
	leaf, _ := forged(t)
	for _, tt := range []struct {
		name, query string
		args        []any
		index       int64
		words       string
	}{
		{"another job", "DELETE FROM jobs", nil, 6, "missing from the store, and the audit log has no record"},
		{"a result", "DELETE FROM results WHERE names = 'web2'", nil, 7, "missing from the store, and the audit log " +
			"has no record"},
		{"one record more", "UPDATE records SET leaf = x'' WHERE idx = 5", nil, 5, "its content was removed, and " +
			"the audit log has no record of its removal"},
		{"the record of the jobs", "UPDATE records SET leaf = x'' WHERE idx = 10", nil, 10, "its content was " +
			"removed, and the audit log has no record of its removal"},
		{"the record of the records", "UPDATE records SET leaf = x'' WHERE idx = 11", nil, 0, "its content was " +
			"removed, and the audit log has no record of its removal"},
		{"a record that is no more", "DELETE FROM records WHERE idx = 3", nil, 3, "record 3 is missing"},
		{"the hash of a record without content", "UPDATE records SET hash = (SELECT hash FROM records WHERE idx = 1) WHERE idx = 2", nil, 0, "do not match"},
		{"other content for an old record", "UPDATE records SET leaf = $1 WHERE idx = 2", []any{leaf}, 2, "record 2 was changed"},
		{"the old job again", "INSERT INTO results SELECT id - 1048576, 2, machines, status, code, cut, dropped, sum, names, detail, took, output, late, cause FROM results WHERE names = 'web2'", nil, -1, "have no record"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := newAged(t)
			exec(t, a.place, tt.query, tt.args...)
			r, err := a.db.Verify(t.Context(), nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			if r.Problem == nil || r.Problem.Index != tt.index || !strings.Contains(r.Problem.What, tt.words) {
				t.Errorf("Verify = %+v; want record %d, %q", r.Problem, tt.index, tt.words)
			}
		})
	}
}

// Who can write to the tables cannot have the overlord itself remove something before
// its time: he would put back afterwards what he had changed.
func TestPrunerIsNotTalkedInto(t *testing.T) {
	t.Parallel()
	old, err := audit.Encode(&auditpb.Record{TimeMs: 1, Action: "order", Detail: strings.Repeat("x", 5000)})
	if err != nil {
		t.Fatal(err)
	}
	hash := audit.LeafHash(old)
	forge := func(t *testing.T, a aged) {
		exec(t, a.place, "UPDATE records SET leaf = $1, hash = $2 WHERE idx >= 5", old, hash[:])
	}
	for _, tt := range []struct {
		name   string
		keep   store.Retention // zero: as before
		change func(t *testing.T, a aged)
		wrong  bool // it sees that something is
	}{
		{"a job that seems old", store.Retention{}, func(t *testing.T, a aged) {
			exec(t, a.place, "UPDATE jobs SET closed_ms = 1, expires_ms = 1, created_ms = 1")
		}, false},
		{"records that nothing needs", store.Retention{Jobs: 24 * time.Hour, RecordSize: 1}, func(t *testing.T, a aged) { exec(t, a.place, "DELETE FROM jobs") }, false},
		{"records that seem old", store.Retention{}, func(t *testing.T, a aged) {
			exec(t, a.place, "UPDATE jobs SET record = 1000")
			forge(t, a)
		}, true},
		{"records that seem large", store.Retention{Jobs: 24 * time.Hour, RecordSize: 4000}, forge, true},
		{"records that seem to be pruned", store.Retention{}, func(t *testing.T, a aged) {
			exec(t, a.place, "UPDATE meta SET value = '9' WHERE name = 'audit_pruned'")
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := newAged(t)
			tt.change(t, a)
			if tt.keep == (store.Retention{}) {
				tt.keep = a.keep
			}
			did, err := a.db.Pruner(tt.keep).Run(t.Context())
			if did != (store.Pruned{}) || (err != nil) != tt.wrong {
				t.Errorf("Run = %+v, %v; want nothing, and an error: %v", did, err, tt.wrong)
			}
			if c, _ := a.db.Checkpoint(); c.Size != 12 {
				t.Errorf("the log has %d records; want the 12 of before", c.Size)
			}
		})
	}
}

// Of jobs that are missing only some are in memory at a time.
func TestVerifyManyPruned(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1_790_000_000_000)
	opt, place := storetest.Options(t, new(storetest.Keeper)), fresh(t)
	opt.Now = func() time.Time { return now }
	db := place.Open(t, opt)
	defer db.Close()
	for range 100 {
		addClosed(t, db, now)
	}
	now = now.Add(48 * time.Hour)
	if did, err := db.Pruner(store.Retention{Jobs: time.Hour}).Run(t.Context()); err != nil || did.Jobs != 100 {
		t.Fatalf("Run = %+v, %v", did, err)
	}
	last := addClosed(t, db, now)
	public, _ := opt.LogKey.Public().(ed25519.PublicKey)
	each := func(int64, *audit.Record) {}
	verify := func() *audit.Problem {
		t.Helper()
		r, err := audit.Verify(t.Context(), db, db, audit.VerifyOptions{
			Keys: []audit.LogKey{{LogID: db.LogID(), Overlord: opt.Overlord, Public: public}}, MaxGone: 7, Each: each,
		})
		if err != nil {
			t.Fatal(err)
		}
		return r.Problem
	}
	if p := verify(); p != nil {
		t.Errorf("Verify found %+v", p)
	}
	exec(t, place, "DELETE FROM jobs")
	exec(t, place, "DELETE FROM results")
	if p := verify(); p == nil || p.Index != 508 {
		t.Errorf("Verify = %+v; want it to miss the last job at record 508", p)
	}
	// A stranger adds the excuse while the log is read.
	excuse, err := audit.Encode(&auditpb.Record{TimeMs: 1, Pruned: &auditpb.Pruned{Jobs: last.ID[:]}})
	if err != nil {
		t.Fatal(err)
	}
	each = func(i int64, _ *audit.Record) {
		if hash := audit.LeafHash(excuse); i == 511 {
			exec(t, place, "INSERT INTO records (idx, hash, leaf) VALUES (512, $1, $2)", hash[:], excuse)
		}
	}
	if p := verify(); p == nil || !strings.Contains(p.What, "not match the newest stored checkpoint") {
		t.Errorf("Verify with a forged excuse = %+v", p)
	}
}
