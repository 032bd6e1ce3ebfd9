package overlord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

// record appends one record for each action, and returns the index of the first.
func (o *idle) record(t *testing.T, actions ...string) uint64 {
	t.Helper()
	first := o.Storage.LogSize()
	for _, action := range actions {
		must(t, o.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: action}))
	}
	return uint64(first)
}

func TestAuditListSelectsRecords(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.record(t, "before")
	api, first := auditAPI{o: o.Overlord}, o.record(t, "a", "b", "a", "b")
	list := func(r *apipb.AuditListRequest) (got []uint64, err error) {
		r.From += first
		err = api.list(t.Context(), r, func(rec *apipb.AuditRecord) error {
			got = append(got, rec.Index-first)
			return nil
		})
		return got, err
	}
	for want, r := range map[string]*apipb.AuditListRequest{
		"[0 1 2 3]": {},
		"[0 1]":     {Limit: 2},
		"[3 2 1]":   {Newest: true, From: 1},
		"[1 3]":     {Action: "b"},
		"[0]":       {Fold: true, Limit: 1},
	} {
		if got, err := list(r); err != nil || fmt.Sprint(got) != want {
			t.Errorf("list(%v) = %v, %v; want %s", r, got, err, want)
		}
	}
	for want, r := range map[string]*apipb.AuditListRequest{
		"--grep":                 {Search: &apipb.Search{Text: "("}},
		"follow excludes":        {Follow: true, Newest: true},
		"so it cannot continue ": {Follow: true, From: 5},
	} {
		_, err := list(r)
		wantError(t, err, want)
	}
	o.faults.Sweep(t, "auditAPI.list", func() error { _, err := list(&apipb.AuditListRequest{}); return err })
}

func TestFollowerGetsEachRecordOnce(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	first := o.record(t, "a")
	var got []uint64
	follow := &apipb.AuditListRequest{Follow: true, From: first}
	err := auditAPI{o: o.Overlord}.list(t.Context(), follow, func(r *apipb.AuditRecord) error {
		if got = append(got, r.Index-first); len(got) > 1 {
			return io.ErrClosedPipe
		}
		o.record(t, "b")
		return nil
	})
	if !errors.Is(err, io.ErrClosedPipe) || fmt.Sprint(got) != "[0 1]" {
		t.Errorf("it got %v, and ended with %v; want [0 1], and the error of its stream", got, err)
	}
}

// recordingClient lets a handler answer for a time, and returns all that it wrote.
type recordingClient struct {
	http.Handler
	limit time.Duration
}

func (c recordingClient) Do(r *http.Request) (*http.Response, error) {
	ctx, stop := context.WithTimeout(r.Context(), c.limit)
	defer stop()
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r.WithContext(ctx))
	return w.Result(), nil
}

func TestFollowerGetsHeartbeatsOnlyWhileNothingHappens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := openIdle(t, freshConfig(t))
		follow := connect.NewRequest(&apipb.AuditListRequest{Follow: true, From: o.record(t, "a")})
		_, h := apipbconnect.NewAuditServiceHandler(auditAPI{o: o.Overlord})
		c := apipbconnect.NewAuditServiceClient(recordingClient{h, serving.KeepaliveEvery * 5 / 2}, "http://dc1")
		got, _ := received(c.List(t.Context(), follow))
		if len(got) != 2 || len(got[0].Body) == 0 || len(got[1].LeafHash) > 0 {
			t.Errorf("it got %v; want the record, and a heartbeat for the one quiet interval", got)
		}
	})
}

func TestRemovedRecordsAreFolded(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		indexes []uint64 // The records 1, 2 and 4 were removed.
		limit   int
		want    string // Each word is an index and the number of folded records.
	}{
		{[]uint64{0, 1, 2, 3, 4}, 9, "[0:0 1:2 3:0 4:1]"},
		{[]uint64{4, 3, 2, 1, 0}, 9, "[4:1 3:0 1:2 0:0]"},
		{[]uint64{1, 2, 3, 4}, 1, "[1:2]"},
	} {
		var got []string
		for r := range folded(func(yield func(*apipb.AuditRecord, error) bool) {
			for _, i := range tt.indexes {
				r := &apipb.AuditRecord{Index: i}
				if i%3 == 0 {
					r.Body = []byte("x")
				}
				if !yield(r, nil) {
					return
				}
			}
		}) {
			if got = append(got, fmt.Sprintf("%d:%d", r.Index, r.Folded)); len(got) == tt.limit {
				break
			}
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("folded(%v) = %v; want %s", tt.indexes, got, tt.want)
		}
	}
}

func TestPrunedRecordsAreListedAsOne(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.record(t, "a", "b", "c")
	pruner := o.Storage.DB.Pruner(store.Retention{Jobs: time.Hour, Records: time.Hour})
	did, err := pruner.RunAt(t.Context(), time.Now().AddDate(1, 0, 0))
	must(t, err)
	var most uint64
	fold := &apipb.AuditListRequest{Fold: true}
	must(t, auditAPI{o: o.Overlord}.list(t.Context(), fold, func(r *apipb.AuditRecord) error {
		most = max(most, r.Folded)
		return nil
	}))
	if most < 2 || most != uint64(did.Records) {
		t.Errorf("%d of %d removed records are folded", most, did.Records)
	}
}

func TestUnreadableLogIsNotCalledSound(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.record(t, "a")
	conn := o.socket(t)
	verify := func() error {
		_, err := received(conn.Audit.Verify(t.Context(), connect.NewRequest(&apipb.AuditVerifyRequest{})))
		return err
	}
	o.faults.FailAll("auditAPI.Verify")
	wantError(t, verify(), faulttest.Text)
	o.faults.Mend()
	must(t, verify())
	wait.Until(t, "a folder replaces the checkpoint", func() bool { // The store may write the file meanwhile.
		return o.Dir.Remove(statedir.Checkpoint) == nil && o.Dir.Root().Mkdir(statedir.Checkpoint, 0o700) == nil
	})
	wantError(t, verify(), "see the overlord's log")
	must(t, o.Dir.Remove(statedir.Checkpoint))
}

func TestOperatorVerifiesOnceAtATime(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.duringRequest(t, func(ctx context.Context) {
		done, err := access.RequestFrom(ctx).BeginVerify()
		must(t, err)
		defer done()
		wantRefusal(t, auditAPI{o: o.Overlord}.Verify(ctx, nil, nil), call.Busy, "is already verifying")
	})
}

// duringRequest runs test inside a request of a remote operator.
func (o *idle) duringRequest(t *testing.T, test func(context.Context)) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://dc1/", nil)
	r.TLS.PeerCertificates = append(r.TLS.PeerCertificates, certOf(t, o.Overlord, pki.Operator, "alice").Leaf)
	w := httptest.NewRecorder()
	o.access.OperatorsOnly(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		test(r.Context())
		w.WriteHeader(http.StatusTeapot)
	})).ServeHTTP(w, r)
	if w.Code != http.StatusTeapot {
		t.Fatalf("the request is refused: %s", w.Body)
	}
}

func TestHeadProvesTheRememberedCheckpoint(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	api := auditAPI{o: o.Overlord}
	o.record(t, "a")
	remembered := &apipb.AuditHeadRequest{Remembered: ask(t, api.Head, &apipb.AuditHeadRequest{}).Checkpoint}
	o.record(t, "b", "c")
	if len(ask(t, api.Head, remembered).Proof) == 0 {
		t.Error("the head has no proof")
	}
	o.faults.Sweep(t, "auditAPI.Head", func() error { return try(t, api.Head, remembered) })
	wantError(t, try(t, api.Recover, &apipb.AuditRecoverRequest{}), "nothing to recover")
}
