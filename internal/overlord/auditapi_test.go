package overlord

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/statedir"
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

func TestUnreadableLogIsNotCalledSound(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	o.record(t, "a")
	conn := o.socket(t)
	verify := func() error {
		_, err := received(conn.Audit.Verify(t.Context(), &apipb.AuditVerifyRequest{}))
		return err
	}
	o.faults.FailAll("auditlog.(*Service).Verify")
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
		wantRefusal(t, o.audit.Verify(ctx, nil, nil), call.Busy, "is already verifying")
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
	api := o.audit
	o.record(t, "a")
	remembered := &apipb.AuditHeadRequest{Remembered: ask(t, api.Head, &apipb.AuditHeadRequest{}).Checkpoint}
	o.record(t, "b", "c")
	if len(ask(t, api.Head, remembered).Proof) == 0 {
		t.Error("the head has no proof")
	}
	o.faults.Sweep(t, "auditlog.(*Service).Head", func() error {
		o.record(t, "d") // The proof for an unchanged log is in memory.
		return try(t, api.Head, remembered)
	})
	wantError(t, try(t, api.Recover, &apipb.AuditRecoverRequest{}), "nothing to recover")
}
