package overlordtest_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
)

func TestTamperedStoreIsFound(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, sql string
		index     int64  // -1: any
		what      string // part of what is said
	}{
		{"a byte of a record", "UPDATE records SET leaf = CAST(leaf || x'00' AS BLOB) WHERE idx = 2", 2, ""},
		{"a record removed", "DELETE FROM records WHERE idx = 1", 1, ""},
		{"a stored result", "UPDATE results SET output = CAST('{\"ok\":false}' AS BLOB)", -1, "output of group 0"},
		{"a result's machines", "UPDATE results SET names = 'm02'", -1, "group 0"},
		{"the tail cut", "DELETE FROM records WHERE idx = (SELECT max(idx) FROM records); DELETE FROM checkpoints WHERE size > (SELECT count(*) FROM records)", -1, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := fleettest.New(t, 1)
			overlordtest.Results(t, f.Conn, "m01", "test.ping", nil)
			if got := overlordtest.VerifyAudit(t, f.Conn); !got.Ok || got.Size < 3 {
				t.Fatalf("before: %v", got)
			}
			f.Down()
			db, err := sql.Open("sqlite", filepath.Join(f.State, "store.db"))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := db.Exec(tt.sql); err != nil {
				t.Fatal(err)
			}
			if err := db.Close(); err != nil {
				t.Fatal(err)
			}
			f.Up()
			got := overlordtest.VerifyAudit(t, f.Conn)
			if got.Ok || got.Problem == nil {
				t.Fatalf("verify finds nothing: %v", got)
			}
			if tt.index >= 0 && got.Problem.Index != tt.index || !strings.Contains(got.Problem.What, tt.what) {
				t.Errorf("verify finds %v; want record %d, %q", got.Problem, tt.index, tt.what)
			}
		})
	}
}

func TestRolledBackOverlordIsRefused(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	f.Down()
	saved := make(map[string][]byte)
	for _, n := range []string{"store.db", "checkpoint"} {
		b, err := os.ReadFile(filepath.Join(f.State, n))
		if err != nil {
			t.Fatal(err)
		}
		saved[n] = b
	}
	f.Up()
	f.Await(2)
	overlordtest.Results(t, f.Conn, "*", "test.ping", nil)
	f.Down()
	f.Up() // the minions see the new checkpoint in HELLO
	f.Await(2)
	f.Down()
	for n, b := range saved {
		if err := os.WriteFile(filepath.Join(f.State, n), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range []string{"store.db-wal", "store.db-shm"} {
		_ = os.Remove(filepath.Join(f.State, n)) // there is none after an orderly end
	}
	f.Up()
	f.Await(2)
	if _, err := overlordtest.Ask(t, f.Conn, "*", "test.ping", nil); call.CodeOf(err) != call.AuditRefused {
		t.Errorf("an order on the older store: %v; want audit refused", err)
	}
	res, err := f.Conn.Audit.Recover(t.Context(), &apipb.AuditRecoverRequest{Confirm: true})
	if err != nil {
		t.Fatal(err)
	}
	if res.Epoch != 1 || res.AbandonedSize <= res.RestoredSize {
		t.Errorf("recovery: %v", res)
	}
	f.Until("the minions take orders again", func() bool {
		got := overlordtest.Results(t, f.Conn, "*", "test.ping", nil)
		return got["m01"].Code == call.OK && got["m02"].Code == call.OK
	})
	if got := overlordtest.VerifyAudit(t, f.Conn); !got.Ok {
		t.Errorf("after the recovery: %v", got.Problem)
	}
}

func TestProofHoldsOnlyForItsOwnRecord(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	stream, err := f.Conn.Audit.List(t.Context(), &apipb.AuditListRequest{Limit: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	dir := t.TempDir() + "/checkpoints"
	var records []document.Record
	for stream.Receive() {
		records = append(records, document.RecordOf(stream.Msg()))
	}
	if err := order.ProveRecords(t.Context(), f.Conn, dir, records); err != nil || records[1].Proof == nil {
		t.Fatalf("the proofs of %d records give %v", len(records), err)
	}
	records[1].Leaf = records[0].Leaf
	if err := order.ProveRecords(t.Context(), f.Conn, dir, records); call.CodeOf(err) != call.AuditRefused {
		t.Errorf("a record in another's place gives %v", err)
	}
	for _, ask := range []*apipb.ProveRecordRequest{{Index: 1, Size: 1}, {Index: 0, Size: 1 << 63}} {
		if _, err := f.Conn.Proofs.ProveRecord(t.Context(), ask); call.CodeOf(err) != call.Invalid {
			t.Errorf("%v gives %v", ask, err)
		}
	}
}
