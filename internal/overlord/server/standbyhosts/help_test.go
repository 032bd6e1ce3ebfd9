package standbyhosts

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

var (
	overlordID = pki.Identity{Role: pki.Overlord, Name: "overlord"}
	aliceID    = pki.Identity{Role: pki.Operator, Name: "alice"}
)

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

func wantAnswer(t *testing.T, w *httptest.ResponseRecorder, status int, text string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("the answer is %d %.300q; want %d and %q", w.Code, w.Body, status, text)
	}
}

func toJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	must(t, err)
	return b
}

// logBuffer is a log that a test reads while it is written.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

// testHost is one host of the overlord named overlord. Nothing listens.
type testHost struct {
	*Host
	t      *testing.T
	log    *logBuffer
	faults *faulttest.Faults // It is nil without a store.
}

func hostOf(t *testing.T, co *core.Core) *testHost {
	log := new(logBuffer)
	co.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return &testHost{Host: New(co, access.New(co, nil), nil, nil), t: t, log: log}
}

// freshHost returns a host before its first start.
func freshHost(t *testing.T) *testHost {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	cfg := settings.Config{
		Root: t.TempDir(), State: dir.Path(), Name: overlordID.Name, Listen: "127.0.0.1:0",
	}
	return hostOf(t, core.New(cfg, dir, slog.New(slog.DiscardHandler)))
}

// rootHost returns the host of the root's key, without a store.
func rootHost(t *testing.T) *testHost {
	t.Helper()
	h := freshHost(t)
	var err error
	h.Keys, err = keyring.Load(h.Dir, h.Config, time.Now())
	must(t, err)
	h.Trust, err = pki.NewTrust(h.Keys.RootCert)
	must(t, err)
	return h
}

// activeHost returns the host of the root's key, with a store.
func activeHost(t *testing.T) *testHost {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	h := hostOf(t, co)
	var err error
	h.methods, err = methods.New(co)
	must(t, err)
	h.faults = faults
	h.Registrar, err = enrol.New(enrol.Config{
		Store: co.Storage.Enrolment(), RootCert: co.Keys.RootCert, Root: co.Keys.Root, Issuing: co.Keys.Issuing.Load(),
		Overlord: co.Config.Name, Glob: func(pattern string) (func(string) bool, error) {
			p, err := target.Glob(pattern)
			return p.Match, err
		},
	})
	must(t, err)
	return h
}

// shared returns the files that h gives to a host that joins it.
func (h *testHost) shared() map[string][]byte {
	files := map[string][]byte{statedir.LogCert: []byte("statement")}
	for _, name := range sharedFiles() {
		if b, err := h.Dir.ReadFile(name); err == nil {
			files[name] = b
		}
	}
	return files
}

// giveKeys answers anybody with the shared files.
func (h *testHost) giveKeys(w http.ResponseWriter, _ *http.Request) {
	json.NewEncoder(w).Encode(h.shared())
}

// listen serves HTTPS with the host's certificate, and returns the address.
func (h *testHost) listen(handler http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(handler)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{*h.Keys.Server.Load()}, ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	h.t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// second returns a host that has joined h. handler answers its requests to h.
func (h *testHost) second(handler http.HandlerFunc) *testHost {
	h.t.Helper()
	next := freshHost(h.t)
	next.joinedTo, next.Trust = &joined{Address: h.listen(handler), Pin: h.Keys.Pin()}, h.Trust
	must(h.t, saveKeys(next.Dir, h.Keys.Pin(), toJSON(h.t, h.shared())))
	next.write(fileJoined, toJSON(h.t, next.joinedTo))
	must(h.t, next.LoadKeys())
	return next
}

// renew replaces the issuing CA and the TLS certificate.
func (h *testHost) renew() {
	h.t.Helper()
	must(h.t, h.Dir.Remove(statedir.IssuingCert))
	must(h.t, h.Dir.Remove(statedir.TLSCert))
	must(h.t, h.Keys.Renew(time.Now()))
}

// sign returns a certificate of this fleet that is made at a given time.
func (h *testHost) sign(id pki.Identity, at time.Time) *tls.Certificate {
	h.t.Helper()
	key, err := pki.NewKey()
	must(h.t, err)
	ca := h.Keys.Root
	if id.Role == pki.Minion {
		ca = h.Keys.Issuing.Load()
	}
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, at)
	must(h.t, err)
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// revoke puts a list in force that also names c, and returns it signed.
func (h *testHost) revoke(c *tls.Certificate) []byte {
	h.t.Helper()
	list := h.access.Revocations().Add(time.Now(), pki.Revoke(c.Leaf, "stolen"))
	signed, err := pki.SignRevocations(h.Keys.Root, list)
	must(h.t, err)
	h.access.SetRevocations(signed, list)
	return signed
}

func (h *testHost) write(name string, b []byte) {
	h.t.Helper()
	must(h.t, h.Dir.WriteFile(name, b))
}

// block puts a folder in a file's place, so that even root can neither read nor write it.
func (h *testHost) block(name string) {
	h.t.Helper()
	must(h.t, h.Dir.Root().RemoveAll(name))
	h.write(name+"/file", nil)
}

func (h *testHost) wantLogged(text string) {
	h.t.Helper()
	wait.Until(h.t, "the log has "+text, func() bool { return h.log.has(text) })
}

// postAs returns a request over TLS from the holder of c, which may be nil.
func postAs(t *testing.T, c *tls.Certificate, path string, body []byte) *http.Request {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://dc1"+path, bytes.NewReader(body))
	if c != nil {
		r.TLS.PeerCertificates = append(r.TLS.PeerCertificates, c.Leaf)
	}
	return r
}

func answerOf(h http.HandlerFunc, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h(w, r)
	return w
}

// goneClient is the connection of a client that has left.
type goneClient struct{ http.ResponseWriter }

func (goneClient) Write([]byte) (int, error) { return 0, net.ErrClosed }

// memoryListener accepts the connections that are in it, and then waits until it is closed.
type memoryListener chan net.Conn

func (l memoryListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l memoryListener) Close() error { close(l); return nil }
func (memoryListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7} }

func isClosed(pipe net.Conn) bool { return pipe.SetDeadline(time.Time{}) != nil }
