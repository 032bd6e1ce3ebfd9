package overlord

import (
	"log/slog"
	"path/filepath"
	"testing"

	"dominion/internal/overlord/shared/settings"
)

// opened is an overlord that does not serve.
func opened(t *testing.T) *Overlord {
	t.Helper()
	cfg, err := settings.Config{
		Root: t.TempDir(), State: filepath.Join(t.TempDir(), "state"), Name: "overlord",
	}.WithDefaults()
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
