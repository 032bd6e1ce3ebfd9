package storetest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/store/auditindex"
	"dominion/internal/work/job"
	"dominion/target"
)

// AddHistory stores a closed job with its three records for each target, as an overlord would.
func AddHistory(t testing.TB, db *store.DB, targets []string) {
	t.Helper()
	for page := range slices.Chunk(targets, 500) {
		Update(t, db, func(tx *store.Tx) (err error) {
			for _, names := range page {
				now := time.Now()
				j := Job(now)
				order := call.Order{Job: j.ID, Method: "command.run", IssuedAt: now, NotBefore: now, Expiry: now.Add(time.Hour), Count: 1}
				j.Method, j.Order, j.Names, j.Target, j.OperatorCert = order.Method, order.Marshal(), names, names, make([]byte, 450)
				j.Record, err = tx.AuditNoted(&auditpb.Record{
					Actor: "operator/alice", Action: "order", Subject: j.ID.String(), Detail: j.Method,
					Order: &auditpb.Order{Order: j.Order, Signature: make([]byte, 71), OperatorCert: j.OperatorCert, Names: names},
				}, audit.NewNote("command.run echo "+names, ""))
				err = errors.Join(err, tx.AddJob(t.Context(), j),
					tx.AddResults(t.Context(), j.ID, []job.Group{{Folded: names, Count: 1, Status: call.Answered}}),
					tx.CloseJob(t.Context(), j.ID, now, call.Counts{Targeted: 1, Answered: 1}, ""))
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// A search finds the same with and without the index, across pages and in both directions.
func testSearch(t *testing.T, p Place) {
	db := open(t, p, Options(t, new(Keeper)))
	targets := slices.Repeat([]string{"db[1-9],web17"}, 150)
	targets[0], targets[21], targets[100], targets[149] = "web7", "web[1-20]", "a,web[5,7]", "web[7,8]"
	AddHistory(t, db, targets)
	web7 := func(folded string) bool { return target.Contains(folded, "web7") }
	for range 2 {
		var got []string
		for q := (store.JobQuery{Limit: 3, Search: &auditindex.Search{Machines: web7, Operator: "alice"}}); ; {
			jobs, err := db.Jobs(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			for _, j := range jobs {
				got, q.Before = append(got, j.Target), j.ID
			}
			if len(jobs) < q.Limit {
				break
			}
		}
		diff(t, "jobs of web7", got, []string{"web[7,8]", "a,web[5,7]", "web[1-20]", "web7"})
		var records []int64
		for row, err := range db.Search(t.Context(), &auditindex.Search{Machines: web7}, 1, 448, false) {
			if err != nil {
				t.Fatal(err)
			}
			records = append(records, row.Index)
		}
		diff(t, "records of web7", records, []int64{1, 63, 64, 300, 301, 447})
		if err := db.IndexLog(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	Verify(t, db, nil)
}

func testLateOutcome(t *testing.T, p Place) {
	db, j := open(t, p, Options(t, new(Keeper))), Job(stamp())
	AddJob(t, db, &j)
	Update(t, db, func(tx *store.Tx) error {
		return errors.Join(tx.AddResults(t.Context(), j.ID, groups()[1:2]), tx.AddLate(t.Context(), j.ID, call.Result{Machine: "db7"}, [32]byte{}))
	})
	got, err := db.Outcomes(t.Context(), j.ID)
	if err != nil || len(got) != 1 || got[0].Status != call.Unreachable {
		t.Errorf("Outcomes = %v, %v; want db7 unreachable, once", got, err)
	}
	both := []store.Outcome{
		{Names: "db7", Status: call.Unreachable, Code: groups()[1].Code},
		{Names: "db7", Status: call.Answered, IsLate: true},
	}
	for machine, want := range map[string][]store.Outcome{"": both, "db7": both, "db8": nil} {
		if got, err := db.OutcomesWithLate(t.Context(), j.ID, machine); err != nil || !slices.Equal(got, want) {
			t.Errorf("OutcomesWithLate(%q) = %v, %v; want %v", machine, got, err, want)
		}
	}
}
