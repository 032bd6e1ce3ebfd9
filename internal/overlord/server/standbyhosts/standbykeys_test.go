package standbyhosts

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// firstHost makes a state directory with the keys of an overlord, and gives what it has in
// common with other hosts.
func firstHost(t *testing.T, name string) (*pki.Dir, *keyring.Keys, map[string][]byte) {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	k, err := keyring.Load(dir, settings.Config{Name: name}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{statedir.LogCert: []byte("log key")}
	for _, f := range sharedFiles() {
		b, err := dir.ReadFile(f)
		if err == nil {
			files[f] = b
		} else if !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	return dir, k, files
}

// A host that stands by takes newer keys from its own overlord alone, and only whole pairs.
func TestNewerKeys(t *testing.T) {
	t.Parallel()
	first, k, files := firstHost(t, "dc1")
	by, err := pki.OpenDir(filepath.Join(t.TempDir(), "by"))
	if err != nil {
		t.Fatal(err)
	}
	defer by.Close()
	answer := func() []byte {
		b, err := json.Marshal(files)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if err := saveKeys(by, k.Pin(), answer()); err != nil {
		t.Fatal(err)
	}

	before := files[statedir.TLSKey]
	if err := k.Renew(k.Server.Load().Leaf.NotAfter); err != nil {
		t.Fatal(err)
	}
	if after, err := first.ReadFile(statedir.TLSKey); err != nil || string(after) != string(before) {
		t.Errorf("a renewal changed the key that install lines pin; %v", err)
	}
	files[statedir.TLSKey] = files[statedir.IssuingKey]
	if err := saveKeys(by, k.Pin(), answer()); err == nil { // read between the two writes of a new pair
		t.Error("a key was taken without its certificate")
	}
	if b, err := by.ReadFile(statedir.TLSKey); err != nil || string(b) != string(before) {
		t.Errorf("half of a pair was written; %v", err)
	}

	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := k.Root.Sign(pki.Template{Identity: pki.Identity{Role: pki.Overlord, Name: "dc2"}, PublicKey: key.Public()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	asked := false
	other := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked = true }))
	other.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw, k.RootCert.Raw}, PrivateKey: key}}, MinVersion: tls.VersionTLS13}
	other.StartTLS()
	defer other.Close()
	from := joined{Address: other.Listener.Addr().String(), Pin: k.Pin()}
	if err := from.fetch(t.Context(), by, ""); !errors.Is(err, pki.ErrUntrusted) || asked {
		t.Errorf("another overlord was asked for keys: %v", err)
	}
}

// The host of the root's key renews while it stands by, for the other hosts of its overlord and
// nobody else; and it remembers who was revoked.
func TestRenewalsWhileStandingBy(t *testing.T) {
	t.Parallel()
	dir, k, _ := firstHost(t, "dc1")
	r := &standbyServer{hs: &Host{Core: &core.Core{Config: settings.Config{Name: "dc1"}, Dir: dir, Log: slog.New(slog.DiscardHandler)}}, keys: k}
	leaf := func(id pki.Identity) (*x509.Certificate, *ecdsa.PrivateKey) {
		t.Helper()
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		c, err := k.Root.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return c, key
	}
	alice, key := leaf(pki.Identity{Role: pki.Operator, Name: "alice"})
	other, _ := leaf(pki.Identity{Role: pki.Overlord, Name: "dc2"})
	csr, err := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: "alice"}, key)
	if err != nil {
		t.Fatal(err)
	}
	list := pki.NewRevocations().Add(time.Now(), pki.Revoke(alice, "left"))
	signed, err := pki.SignRevocations(k.Root, list)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(path string, by *x509.Certificate, revocations []byte) (status int, body string) {
		t.Helper()
		b, err := json.Marshal(renewal{Cert: alice.Raw, CSR: csr, Revocations: revocations})
		if err != nil {
			t.Fatal(err)
		}
		req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, bytes.NewReader(b))
		if req.TLS = new(tls.ConnectionState); by != nil {
			req.TLS.PeerCertificates = []*x509.Certificate{by}
		}
		w := httptest.NewRecorder()
		r.answer(w, req)
		return w.Code, w.Body.String()
	}
	own := k.Server.Load().Leaf
	for _, tt := range []struct {
		name, path string
		by         *x509.Certificate
		list       []byte
		status     int
		says       string
	}{
		{"keys for nobody", PathKeys, nil, nil, 503, "stands by"},
		{"keys for an operator", PathKeys, alice, nil, 503, "stands by"},
		{"keys for another overlord", PathKeys, other, nil, 503, "stands by"},
		{"keys for a host", PathKeys, own, nil, 200, `"ca/issuing.key"`},
		{"a renewal for an operator", pathRenew, alice, nil, 503, "stands by"},
		{"a renewal for another overlord", pathRenew, other, nil, 503, "stands by"},
		{"a renewal for a host", pathRenew, own, nil, 200, ""},
		{"a false list", pathRenew, own, []byte("noise"), 403, "revocation list"},
		{"revoked", pathRenew, own, signed, 403, "left"},
		{"revoked, by a host that says nothing of it", pathRenew, own, nil, 403, "left"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status, body := ask(tt.path, tt.by, tt.list)
			if status != tt.status || !strings.Contains(body, tt.says) {
				t.Errorf("status %d, %.300q; want %d and %q", status, body, tt.status, tt.says)
			}
			if strings.Contains(body, "root.key") {
				t.Error("it gives the root's key")
			}
		})
	}
}

// Of three hosts the second one, which the third one joined, passes renewals on to the first.
func TestRenewalThroughAnotherHost(t *testing.T) {
	t.Parallel()
	dir, k, files := firstHost(t, "dc1")
	host := func(dir *pki.Dir, k *keyring.Keys, from *joined) *standbyServer {
		return &standbyServer{hs: &Host{joinedTo: from, Core: &core.Core{Config: settings.Config{Name: "dc1"}, Dir: dir, Log: slog.New(slog.DiscardHandler)}}, keys: k}
	}
	serve := func(r *standbyServer) *joined {
		s := httptest.NewUnstartedServer(http.HandlerFunc(r.answer))
		s.TLS = &tls.Config{Certificates: []tls.Certificate{*k.Server.Load()}, MinVersion: tls.VersionTLS13, ClientAuth: tls.RequestClientCert}
		s.StartTLS()
		t.Cleanup(s.Close)
		return &joined{Address: s.Listener.Addr().String(), Pin: k.Pin()}
	}
	first := serve(host(dir, k, nil))
	by, err := pki.OpenDir(filepath.Join(t.TempDir(), "by"))
	if err != nil {
		t.Fatal(err)
	}
	defer by.Close()
	b, err := json.Marshal(files)
	if err != nil {
		t.Fatal(err)
	}
	if err := saveKeys(by, k.Pin(), b); err != nil {
		t.Fatal(err)
	}
	shared, err := keyring.LoadShared(by, settings.Config{Name: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	second := serve(host(by, shared, first))
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	alice := pki.Identity{Role: pki.Operator, Name: "alice"}
	cert, err := k.Root.Sign(pki.Template{Identity: alice, PublicKey: key.Public()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.NewRequest(alice, key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := second.renew(t.Context(), by, renewal{Cert: cert.Raw, CSR: csr}); err != nil {
		t.Error(err)
	}
	if _, err := second.renew(t.Context(), by, renewal{Cert: cert.Raw, CSR: csr, Hops: maxHops}); err == nil {
		t.Error("a renewal may go round for ever")
	}
}
