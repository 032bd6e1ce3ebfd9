//go:build system

package overlordtest_test

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/overlord"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
)

// A host that alone does not reach the database ends once another one may have taken over:
// machines and operators would stay with it.
func TestCutOffHostEnds(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url := server.Database()
	server.SQL("postgres", "CREATE ROLE far SUPERUSER LOGIN")
	cfg := settings.Config{State: filepath.Join(t.TempDir(), "first"), Listen: "127.0.0.1:0", Name: "dc1", Store: strings.Replace(url, "dominion@", "far@", 1)}
	ready := make(chan string, 2)
	cfg.Ready = func(address string) { ready <- address }
	over := make(chan error, 1)
	go func() { over <- overlord.Run(t.Context(), cfg, slog.New(slog.DiscardHandler)) }()
	first := &fleettest.Fleet{T: t, State: cfg.State, Address: <-ready}
	var err error
	if first.Conn, err = client.Dial(t.Context(), client.Endpoint{State: cfg.State}); err != nil {
		t.Fatal(err)
	}
	defer first.Conn.Close()
	st, err := first.Conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	first.Pin = st.Pin
	second := another(t, first, url)
	second.Ready = cfg.Ready
	_, end := standBy(t, second)
	defer end()

	server.SQL("postgres", "ALTER ROLE far NOLOGIN; SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'far'")
	for what, news := range map[string]func() bool{
		"the other is active":   func() bool { return len(ready) > 0 },
		"the first one is over": func() bool { return len(over) > 0 },
	} {
		wait.Until(t, what, news)
	}
	if err := <-over; err == nil || !strings.Contains(err.Error(), "may have taken over; this host exits") {
		t.Errorf("Run = %v", err)
	}
}
