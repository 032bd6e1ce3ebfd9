package overlord

import (
	"log/slog"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/settings"
)

// opened is an overlord that does not serve.
func opened(t *testing.T) *Overlord {
	t.Helper()
	cfg, err := settings.Config{State: filepath.Join(t.TempDir(), "state"), Name: "overlord"}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	o, err := open(t.Context(), cfg, &reloads{started: cfg}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := o.close(); err != nil {
			t.Error(err)
		}
	})
	return o
}

// A verification reads the whole store, so they are few at a time.
func TestVerificationsAreFew(t *testing.T) {
	t.Parallel()
	o := opened(t)
	api := auditAPI{o, semaphore.NewWeighted(maxVerifying)}
	if !api.verifying.TryAcquire(maxVerifying) {
		t.Fatal("one is running")
	}
	err := api.Verify(t.Context(), connect.NewRequest(&apipb.AuditVerifyRequest{}), nil)
	if call.CodeOf(err) != call.Busy {
		t.Errorf("Verify = %v; want busy", err)
	}
}
