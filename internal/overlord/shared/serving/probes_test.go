package serving_test

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/serving"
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
		{serving.PathLive, true, nil},
		{serving.PathLive, false, nil},
		{serving.PathReady, true, nil},
		{serving.PathReady, false, serving.ErrNotReady},
	} {
		socket := serveOnSocket(t, func(w http.ResponseWriter, r *http.Request) { serving.AnswerProbe(w, r, tt.isReady) })
		if err := serving.AskProbe(t.Context(), socket, tt.path); !errors.Is(err, tt.want) {
			t.Errorf("Ask(%s) with isReady %t = %v; want %v", tt.path, tt.isReady, err, tt.want)
		}
	}
}

func TestAskFailsWithoutAnAnswerToTheProbe(t *testing.T) {
	for socket, want := range map[string]string{
		filepath.Join(t.TempDir(), "none"): "does not answer",
		serveOnSocket(t, http.NotFound):    "status 404",
	} {
		if err := serving.AskProbe(t.Context(), socket, serving.PathLive); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Ask = %v; want %q", err, want)
		}
	}
}
