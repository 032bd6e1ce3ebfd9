package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/wire/session"
)

type scene struct {
	*Service
	faults *faulttest.Faults
}

func newScene(t *testing.T) *scene {
	co, faults := coretest.OpenWithFaults(t)
	return &scene{Service: New(co, targets.New(co, access.New(co, nil)), nil), faults: faults}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want an error with %q", err, text)
	}
}

// received returns the messages of a stream, and the error that ended it.
func received[T any](s *connect.ServerStreamForClient[T], err error) (all []*T, _ error) {
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for s.Receive() {
		all = append(all, s.Msg())
	}
	return all, s.Err()
}

// record appends one record for each action, and returns the index of the first.
func (o *scene) record(t *testing.T, actions ...string) uint64 {
	t.Helper()
	first := o.Storage.LogSize()
	for _, action := range actions {
		must(t, o.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: action}))
	}
	return uint64(first)
}

func TestAuditListSelectsRecords(t *testing.T) {
	t.Parallel()
	o := newScene(t)
	o.record(t, "before")
	api, first := o.Service, o.record(t, "a", "b", "a", "b")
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
		"--grep":                    {Search: &apipb.Search{Text: "("}},
		"cannot be combined":        {Follow: true, Newest: true},
		"so it cannot be followed ": {Follow: true, From: 5},
	} {
		_, err := list(r)
		wantError(t, err, want)
	}
	o.faults.Sweep(t, "auditlog.(*Service).list", func() error { _, err := list(&apipb.AuditListRequest{}); return err })
}

func TestFollowerGetsEachRecordOnce(t *testing.T) {
	t.Parallel()
	o := newScene(t)
	first := o.record(t, "a")
	var got []uint64
	follow := &apipb.AuditListRequest{Follow: true, From: first}
	err := o.Service.list(t.Context(), follow, func(r *apipb.AuditRecord) error {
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
		o := newScene(t)
		follow := &apipb.AuditListRequest{Follow: true, From: o.record(t, "a")}
		_, h := apipbconnect.NewAuditServiceHandler(o.Service)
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
	o := newScene(t)
	o.record(t, "a", "b", "c")
	pruner := o.Storage.DB.Pruner(store.Retention{Jobs: time.Hour, Records: time.Hour})
	did, err := pruner.RunAt(t.Context(), time.Now().AddDate(1, 0, 0))
	must(t, err)
	var most uint64
	fold := &apipb.AuditListRequest{Fold: true}
	must(t, o.Service.list(t.Context(), fold, func(r *apipb.AuditRecord) error {
		most = max(most, r.Folded)
		return nil
	}))
	if most < 2 || most != uint64(did.Records) {
		t.Errorf("%d of %d removed records are folded", most, did.Records)
	}
}

// A verification reads the whole store, so they are few at a time.
func TestVerificationsAreFew(t *testing.T) {
	t.Parallel()
	api := newScene(t)
	if !api.verifying.TryAcquire(maxVerifying) {
		t.Fatal("one is running")
	}
	err := api.Verify(t.Context(), &apipb.AuditVerifyRequest{}, nil)
	if call.CodeOf(err) != call.Busy {
		t.Errorf("Verify = %v; want busy", err)
	}
}

func TestForwardedRecordsAreStoredWithTheirPosition(t *testing.T) {
	t.Parallel()
	o := newScene(t)
	id := call.NewJobID(time.Now())
	leaf, err := audit.EncodeMinion(&auditpb.MinionRecord{
		TimeMs: 1, Job: id[:], Method: "test.ping", Caller: "operator/ann",
	})
	must(t, err)
	leaves := []session.RecordLeaf{{Index: 3, Leaf: leaf}}
	args, err := json.Marshal(session.RecordsArgs{Log: "one", Leaves: leaves, Next: 4, Lost: 3})
	must(t, err)
	before := o.Storage.LogSize()
	o.faults.Sweep(t, "minionRecords", func() error {
		_, err := o.minionRecords(t.Context(), "web1", args)
		return err
	})
	if got := o.Storage.LogSize() - before; got != 2 {
		t.Errorf("the log got %d records; want the loss and the call, once", got)
	}
}
