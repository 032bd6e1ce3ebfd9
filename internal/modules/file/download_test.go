package file

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
)

// TestDownload fetches from real servers, with TLS and without, and through a proxy.
func TestDownload(t *testing.T) {
	var fetched int
	mux := http.NewServeMux()
	mux.HandleFunc("/hello", func(w http.ResponseWriter, _ *http.Request) { fetched++; _, _ = w.Write([]byte("hello\n")) })
	mux.HandleFunc("/cut", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		_, _ = w.Write([]byte("half"))
	})
	mux.HandleFunc("/endless", func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			if _, err := w.Write(make([]byte, 1000)); err != nil {
				return
			}
		}
	})
	plain, safe := httptest.NewServer(mux), httptest.NewTLSServer(mux)
	defer plain.Close()
	defer safe.Close()
	mux.Handle("/away", http.RedirectHandler(plain.URL+"/hello", http.StatusFound))
	mux.Handle("/on", http.RedirectHandler("/hello", http.StatusFound))
	w := web{&http.Transport{TLSClientConfig: safe.Client().Transport.(*http.Transport).TLSClientConfig, DisableKeepAlives: true}}

	file := filepath.Join(t.TempDir(), "f")
	sum := sha256.Sum256([]byte("hello\n"))
	digest := hex.EncodeToString(sum[:])
	try := func(from, digest string, limit int64) (Downloaded, error) {
		return w.download(t.Context(), nil, downloadIn{URL: from, Path: file, SHA256: digest, Limit: limit, Access: Access{Mode: "0600"}})
	}
	for _, test := range []struct{ name, url, digest, err string }{
		{"nothing there", plain.URL + "/none", "", "failed: " + plain.URL + "/none answers 404 Not Found"},
		{"another file", safe.URL + "/hello", strings.Repeat("0", 64), "failed: the file at " +
			safe.URL + "/hello has the digest " + digest + "; expected " + strings.Repeat("0", 64)},
		{"broken off", safe.URL + "/cut", "", "failed: the download of " + safe.URL + "/cut failed after 4 bytes: " +
			"unexpected EOF"},
		{"too large", plain.URL + "/endless", "", "failed: " + plain.URL + "/endless is larger than the limit of " +
			"5000 bytes; raise it with limit=…"},
		{"to plain http", safe.URL + "/away", "", "refusing to follow a redirect from https to http"},
		{"nobody", "http://127.0.0.1:1/x", "", "connection refused"},
		{"a password", strings.Replace(plain.URL, "//", "//me:hidden@", 1) + "/none", "", "//me:xxxxx@"},
	} {
		if _, err := try(test.url, test.digest, 5000); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), test.err) {
			t.Errorf("%s: %v; want %s", test.name, err, test.err)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(file)); len(left) != 0 {
		t.Errorf("left over: %v", left)
	}

	want := Downloaded{Changed: true, Created: true, Size: 6, SHA256: digest}
	if got, err := try(safe.URL+"/on", digest, 6); err != nil || got != want {
		t.Errorf("download = %+v, %v; want %+v", got, err, want)
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "hello\n" {
		t.Errorf("the file has %q, %v", b, err)
	}
	fetched = 0
	want.Changed, want.Created = false, false
	for i, digest := range []string{digest, ""} {
		if got, err := try(plain.URL+"/hello", digest, math.MaxInt64); err != nil || got != want || fetched != i {
			t.Errorf("again = %+v, %v, fetched %d times; want %+v, %d times", got, err, fetched, want, i)
		}
	}

	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte("by proxy: " + r.URL.Host)) }))
	defer proxy.Close()
	at, _ := url.Parse(proxy.URL)
	w.Proxy = http.ProxyURL(at)
	if got, err := try("http://files.example/x", "", 100); err != nil || !got.Changed || got.Size != int64(len("by proxy: files.example")) {
		t.Errorf("by a proxy: %+v, %v", got, err)
	}
}
