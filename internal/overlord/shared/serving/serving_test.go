package serving

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
)

// The user behind the socket is root's only credential, so a connection that cannot show one must get none.
func TestOnlyAnOpenSocketIsLocal(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	socket, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	if got := ConnContext(t.Context(), socket).Value(ConnKey{}); got != (LocalConn{UID: uint32(os.Geteuid())}) {
		t.Errorf("the socket's peer is %v; want this user", got)
	}
	socket.Close()
	remote, _ := net.Pipe()
	for name, c := range map[string]net.Conn{"closed": socket, "never opened": new(net.UnixConn), "remote": remote} {
		ctx := ConnContext(t.Context(), c)
		local, conn := ctx.Value(ConnKey{}), ctx.Value(NetConnKey{})
		if local != nil || (conn != nil) != (c == remote) {
			t.Errorf("%s: the context has the peer %v and the connection %v", name, local, conn)
		}
	}
}

func TestRefusalSpeaksTheRequestsProtocol(t *testing.T) {
	t.Parallel()
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	r.Header.Set("Content-Type", "application/json")
	RefuseRequest(w, r, call.Errorf(call.Busy, "later"))
	got := w.Body.String()
	if w.Header().Get("Content-Type") != "application/json" || !strings.Contains(got, `"later"`) {
		t.Errorf("the answer is %d %q; want an error in JSON", w.Code, got)
	}
}

func TestBearerIgnoresOtherSchemes(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]string{"Bearer abc": "abc", "Basic abc": "", "": ""} {
		if got := Bearer(&http.Request{Header: http.Header{"Authorization": {header}}}); got != want {
			t.Errorf("Bearer(%q) = %q; want %q", header, got, want)
		}
	}
}

func TestShutdownIsNoError(t *testing.T) {
	t.Parallel()
	for _, err := range []error{http.ErrServerClosed, fmt.Errorf("accept: %w", net.ErrClosed), context.Canceled} {
		if got := IgnoreClosed(err); got != nil {
			t.Errorf("IgnoreClosed(%v) = %v; want nil", err, got)
		}
	}
	if got := IgnoreClosed(io.EOF); !errors.Is(got, io.EOF) {
		t.Errorf("IgnoreClosed(EOF) = %v", got)
	}
}

func TestEndingResponseIsNotFlushed(t *testing.T) {
	t.Parallel()
	for _, ending := range []bool{false, true} {
		w := httptest.NewRecorder()
		WithStallLimit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if ending {
				SkipFlushes(r.Context())
			}
			w.(http.Flusher).Flush()
		}), time.Minute).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		if w.Flushed == ending {
			t.Errorf("ending: %v, flushed: %v", ending, w.Flushed)
		}
	}
}

func TestSocketDoesNotEvictStrangers(t *testing.T) {
	t.Parallel()
	d := &ConnLimit{max: 1}
	stranger, _ := net.Pipe()
	socket, _ := net.Pipe()
	d.State(tls.Server(stranger, new(tls.Config)), http.StateNew)
	d.State(socket, http.StateNew)
	if err := stranger.SetDeadline(time.Time{}); err != nil {
		t.Errorf("the stranger's connection: %v", err)
	}
}
