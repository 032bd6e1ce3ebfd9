package storetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/work/job"
)

// site is a store whose clock the test sets, and what it wrote there.
type site struct {
	t    *testing.T
	db   *store.DB
	now  time.Time
	jobs []store.Job
}

func newSite(t *testing.T, p Place) *site {
	s := &site{t: t, now: stamp()}
	opt := Options(t, new(Keeper))
	opt.Now = func() time.Time { return s.now } // read by the writer while the test waits for it
	s.db = open(t, p, opt)
	return s
}

// order adds a job whose order expires after an hour, with groups of results.
func (s *site) order(groups int) *store.Job {
	s.t.Helper()
	j := Job(s.now)
	AddJob(s.t, s.db, &j)
	Update(s.t, s.db, func(tx *store.Tx) error {
		rows := make([]job.Group, groups)
		for i := range rows {
			rows[i] = job.Group{Number: i, Folded: fmt.Sprintf("web%d", i), Count: 1, Status: call.Answered, Output: make([]byte, 100)}
		}
		ctx := s.t.Context()
		return errors.Join(tx.AddResults(ctx, j.ID, rows), tx.AddRollout(ctx, store.Rollout{Job: j.ID, Since: s.now}),
			store.MetaHealth.At(j.ID.String()).Set(ctx, tx, job.Health{}),
			store.MetaPartners.At(j.ID.String()).Set(ctx, tx, job.Partners{}))
	})
	s.jobs = append(s.jobs, j)
	return &s.jobs[len(s.jobs)-1]
}

func (s *site) close(j *store.Job) {
	s.t.Helper()
	Update(s.t, s.db, func(tx *store.Tx) error { return tx.CloseJob(s.t.Context(), j.ID, s.now, call.Counts{}, "") })
	j.Closed = s.now
}

// notes puts records on the log that belong to no job.
func (s *site) notes(n int) {
	s.t.Helper()
	Update(s.t, s.db, func(tx *store.Tx) error {
		for range n {
			if _, err := tx.Audit(&auditpb.Record{Action: "test"}); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *site) prune(keep store.Retention) store.Pruned {
	s.t.Helper()
	did, err := s.db.Pruner(keep).Run(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return did
}

// there reports whether a job is stored, and fails the test when something of one that
// is not still is.
func (s *site) there(j store.Job) bool {
	s.t.Helper()
	_, err := s.db.Job(s.t.Context(), j.ID)
	_, rerr := s.db.Rollout(s.t.Context(), j.ID)
	if errors.Is(err, store.ErrNotFound) != errors.Is(rerr, store.ErrNotFound) {
		s.t.Errorf("job %s: %v; its stages: %v", j.ID, err, rerr)
	}
	if _, found, _ := store.MetaPartners.At(j.ID.String()).Get(s.t.Context(), s.db); found != (err == nil) {
		s.t.Errorf("job %s: its partners are stored: %t; reading the job: %v", j.ID, found, err)
	}
	if _, found, _ := store.MetaHealth.At(j.ID.String()).Get(s.t.Context(), s.db); found != (err == nil) {
		s.t.Errorf("job %s: %v; its health is stored: %t", j.ID, err, found)
	}
	return err == nil
}

func testPruneJobs(t *testing.T, p Place) {
	s := newSite(t, p)
	const year = 365 * 24 * time.Hour
	open, old := s.order(1), s.order(700) // more than one group of writes removes
	for range 50 {
		s.close(s.order(2))
	}
	s.close(&s.jobs[1])
	s.now = s.now.Add(year)
	s.close(s.order(1))
	if did := s.prune(store.Retention{Jobs: year}); did.Jobs != 0 {
		t.Errorf("%d jobs are removed that are a year old; want none", did.Jobs)
	}
	s.now = s.now.Add(time.Second)
	if did := s.prune(store.Retention{}); did != (store.Pruned{}) {
		t.Errorf("%+v is removed when all is to be kept", did)
	}
	if did := s.prune(store.Retention{Jobs: year}); did.Jobs != 51 {
		t.Errorf("%d jobs are removed; want 51", did.Jobs)
	}
	if !s.there(*open) || s.there(*old) || !s.there(s.jobs[len(s.jobs)-1]) {
		t.Error("not the old and closed jobs are removed")
	}
	if r := Verify(t, s.db, nil); r.Results != 2 {
		t.Errorf("Verify compares %d results; want 2", r.Results)
	}
	s.now = s.now.Add(time.Minute)
	young := s.order(1)
	s.close(young)
	s.now = s.now.Add(30 * time.Minute)
	if s.prune(store.Retention{Jobs: time.Minute}); !s.there(*young) {
		t.Error("a job is removed whose order could be given again")
	}
}

func testPruneRecords(t *testing.T, p Place) {
	s := newSite(t, p)
	keep := store.Retention{Jobs: 24 * time.Hour, Records: 48 * time.Hour}
	s.notes(300)
	version := store.ClusterVersion{Serial: 1, Record: 7, Made: s.now}
	Update(t, s.db, func(tx *store.Tx) error { return tx.AddClusterVersion(t.Context(), version) })
	s.close(s.order(1)) // 300 to 302
	waits := s.order(1) // 303, 304
	s.now = s.now.Add(49 * time.Hour)
	s.notes(1)
	if did := s.prune(keep); did.Jobs != 1 || did.Records != 303 {
		t.Errorf("%+v is removed; want one job, and the records before that of the open one", did)
	}
	if r := Verify(t, s.db, nil); r.Pruned != 302 || r.Results != 1 {
		t.Errorf("Verify finds %d records without content and %d results; want 302 and 1", r.Pruned, r.Results)
	}
	if did := s.prune(keep); did != (store.Pruned{}) {
		t.Errorf("%+v is removed the second time; want nothing", did)
	}
	for _, old := range []int64{0, 1, 255, 256, 300, 307} {
		checkHead(t, s.db, old, s.jobs)
	}
	s.close(waits)
	s.now = s.now.Add(49 * time.Hour)
	Update(t, s.db, func(tx *store.Tx) error {
		for version.Serial < 20 {
			version.Serial++
			version.Record = 400
			if err := tx.AddClusterVersion(t.Context(), version); err != nil {
				return err
			}
		}
		return nil
	})
	s.prune(keep)
	size := Verify(t, s.db, nil).Size
	s.now = s.now.Add(49 * time.Hour)
	if did := s.prune(keep); did.Records != 0 {
		t.Errorf("%d records are removed that only tell of others", did.Records)
	}
	if r := Verify(t, s.db, nil); r.Size != size || r.Size-r.Pruned > 3 {
		t.Errorf("in the end %d records of %d have no content; %d were there before", r.Pruned, r.Size, size)
	}
}

// testPruneClock has a clock that is wrong. It is behind after the start of a machine that
// has none of its own: then nothing is too old. It was ahead once: that holds up nothing.
func testPruneClock(t *testing.T, p Place) {
	s := newSite(t, p)
	keep := store.Retention{Jobs: 24 * time.Hour, Records: 48 * time.Hour}
	s.notes(10)
	right := s.now
	s.now = right.AddDate(-3, 0, 0)
	s.notes(1)
	for _, keep := range []store.Retention{keep, {Jobs: time.Hour, RecordSize: 1}} {
		if did := s.prune(keep); did != (store.Pruned{}) {
			t.Errorf("%+v is removed by a clock that is three years behind", did)
		}
	}
	s.now = right.AddDate(3, 0, 0)
	s.notes(1)
	s.now = right
	s.notes(1)
	s.now = right.Add(49 * time.Hour)
	s.notes(1)
	if did := s.prune(keep); did.Records != 13 {
		t.Errorf("%+v is removed; want the 13 old records, one of them from a clock that was ahead", did)
	}
	Verify(t, s.db, nil)
}

func testPruneRecordSize(t *testing.T, p Place) {
	s := newSite(t, p)
	keep := store.Retention{Jobs: time.Hour, RecordSize: 5000}
	pruner := s.db.Pruner(keep)
	run := func() int64 {
		t.Helper()
		did, err := pruner.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		Verify(t, s.db, nil)
		return did.Records
	}
	s.notes(1000)
	if n := run(); n != 0 {
		t.Errorf("%d records are removed that may vouch for a job", n)
	}
	s.now = s.now.Add(time.Hour)
	if n := run(); n == 0 || n == 1000 {
		t.Errorf("%d records of 1000 are removed", n)
	}
	if n := run(); n != 0 {
		t.Errorf("%d records are removed at once after others", n)
	}
	left := 0
	for row, err := range s.db.LogRows(t.Context(), 0, 1000) {
		if err != nil {
			t.Fatal(err)
		}
		left += len(row.Leaf)
	}
	if left > 4600 || left < 4400 {
		t.Errorf("%d bytes are left; want nine tenths of 5000", left)
	}
}

// testPruneAnyMoment adds, closes and prunes in any order: the log holds each time.
func testPruneAnyMoment(t *testing.T, p Place) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	s := newSite(t, p)
	for range night.Or(60, 150) {
		switch r.IntN(5) {
		case 0, 1:
			s.order(r.IntN(5))
		case 2:
			if j := &s.jobs; len(*j) > 0 {
				if one := &(*j)[r.IntN(len(*j))]; one.Closed.IsZero() {
					s.close(one)
				}
			}
		case 3:
			s.now = s.now.Add(time.Duration(r.IntN(5)) * time.Hour)
		case 4:
			keep := store.Retention{Jobs: time.Duration(1+r.IntN(10)) * time.Hour}
			if r.IntN(2) == 0 {
				keep.Records = keep.Jobs + time.Duration(r.IntN(10))*time.Hour
			} else {
				keep.RecordSize = int64(r.IntN(10_000))
			}
			s.prune(keep)
			for _, j := range s.jobs {
				gone := !j.Closed.IsZero() && s.now.Sub(j.Closed) > keep.Jobs && s.now.Sub(j.Expires) > call.Tolerance
				if there := s.there(j); there && gone || !there && j.Closed.IsZero() {
					t.Fatalf("after %+v at %s job %s is there: %v; closed %s", keep, s.now, j.ID, there, j.Closed)
				}
			}
			Verify(t, s.db, nil)
		}
	}
}

func testSizeGrowsWithResults(t *testing.T, p Place) {
	s := newSite(t, p)
	before, err := s.db.Size(t.Context())
	s.order(2000)
	after, errAfter := s.db.Size(t.Context())
	if err := errors.Join(err, errAfter); err != nil || before <= 0 || after-before < 2000*100 {
		t.Errorf("Size = %d, and %d after 2,000 outputs of 100 bytes (%v)", before, after, err)
	}
}
