package files

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/trust/pki"
)

const anUpload = "uploads/0123456789abcdef0123456789abcdef"

func ask(t *testing.T, sv *Sender, c caller.Caller, method, path string, body io.Reader) string {
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(caller.With(t.Context(), c), method, serving.PathFiles+path, body)
	sv.Handler().ServeHTTP(w, r)
	return w.Body.String()
}

var (
	root  = caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: caller.Root}, Local: true}
	alice = caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "alice"}}
)

func TestBadRequestLeavesTheUploadAlone(t *testing.T) {
	t.Parallel()
	sv, digest := newService(t), digestOf("data").String()
	for _, tt := range []struct{ method, path, want string }{
		{http.MethodPut, anUpload + "?offset=0", `{"have":4}`},
		{http.MethodGet, "uploads/xyz", "hexadecimal"},
		{http.MethodPost, "uploads/xyz?size=4&digest=" + digest, "hexadecimal"},
		{http.MethodPost, anUpload + "?size=4&digest=x", "not a valid digest"},
		{http.MethodPost, anUpload + "?size=-4&digest=" + digest, "the size is not a number"},
		{http.MethodPost, anUpload + "?size=4&digest=" + digest, `{"have":4,"all":true}`},
	} {
		if got := ask(t, sv, alice, tt.method, tt.path, strings.NewReader("data")); !strings.Contains(got, tt.want) {
			t.Errorf("%s %s: %s; want %s", tt.method, tt.path, got, tt.want)
		}
	}
}

func TestOnlyRootMayFillTheCache(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	put := func(c caller.Caller) string {
		return ask(t, sv, c, http.MethodPut, anUpload+"?offset=0", strings.NewReader(strings.Repeat("x", cacheSize)))
	}
	if got := put(alice); !strings.Contains(got, "the overlord dropped the file") {
		t.Errorf("an operator: %s", got)
	}
	if got := put(root); got != `{"have":10000}` {
		t.Errorf("root: %s", got)
	}
}

func TestFaultOfTheCacheIsLoggedAndNotShown(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	var log strings.Builder
	sv.Log = slog.New(slog.NewTextHandler(&log, nil))
	must(t, os.RemoveAll(filepath.Join(sv.Dir.Path(), dirBlobs)))
	got := ask(t, sv, root, http.MethodPut, anUpload+"?offset=0", strings.NewReader("data"))
	if !strings.Contains(got, "see the overlord's log") || !strings.Contains(log.String(), "cannot accept the "+
		"uploaded") {
		t.Errorf("the answer is %s, and the log: %s", got, &log)
	}
}
