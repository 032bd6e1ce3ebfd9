package health_test

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/health"
)

func serveOnSocket(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}

	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	return socket
}

func TestOnlyReadinessFailsOnAHostThatRuns(t *testing.T) {
	for _, tt := range []struct {
		path    string
		isReady bool
		want    error
	}{
		{health.PathLive, true, nil},
		{health.PathLive, false, nil},
		{health.PathReady, true, nil},
		{health.PathReady, false, health.ErrNotReady},
	} {
		socket := serveOnSocket(t, func(w http.ResponseWriter, r *http.Request) { health.Answer(w, r, tt.isReady) })
		if err := health.Ask(t.Context(), socket, tt.path); !errors.Is(err, tt.want) {
			t.Errorf("Ask(%s) with isReady %t = %v; want %v", tt.path, tt.isReady, err, tt.want)
		}
	}
}

func TestAskFailsWithoutAnAnswerToTheProbe(t *testing.T) {
	for socket, want := range map[string]string{
		filepath.Join(t.TempDir(), "none"): "does not answer",
		serveOnSocket(t, http.NotFound):    "status 404",
	} {
		if err := health.Ask(t.Context(), socket, health.PathLive); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Ask = %v; want %q", err, want)
		}
	}
}
