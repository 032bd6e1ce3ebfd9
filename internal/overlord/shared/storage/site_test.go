package storage_test

import (
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// A site is a state directory whose store a test can close, damage and open again.
type site struct {
	*storage.Storage // It is nil while the store is closed.

	t      *testing.T
	cfg    settings.Config
	dir    *pki.Dir
	keys   *keyring.Keys
	faults faulttest.Faults
	log    *os.File
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{t: t}
	var err error
	s.cfg, err = settings.Config{State: filepath.Join(t.TempDir(), "state"), Name: "overlord"}.WithDefaults()
	must(t, err)
	s.dir, err = pki.OpenDir(s.cfg.State)
	must(t, err)
	s.log, err = s.dir.Root().Create("test.log")
	must(t, err)
	t.Cleanup(func() { s.stop(); s.log.Close(); s.dir.Close() })
	s.keys, err = keyring.Load(s.dir, s.cfg, time.Now())
	must(t, err)
	must(t, s.start())
	return s
}

// start opens the store, and closes it first if it is open.
func (s *site) start() (err error) {
	s.stop()
	ctx, log := store.WithInjector(s.t.Context(), &s.faults), slog.New(slog.NewTextHandler(s.log, nil))
	s.Storage, err = storage.Open(ctx, s.cfg, s.dir, s.keys, log, nil, nil)
	return err
}

func (s *site) stop() {
	if s.Storage != nil {
		must(s.t, s.Close())
		s.Storage = nil
	}
}

func (s *site) read(name string) []byte {
	s.t.Helper()
	b, err := s.dir.ReadFile(name)
	must(s.t, err)
	return b
}

func (s *site) wantLogged(text string) {
	s.t.Helper()
	if log := string(s.read("test.log")); !strings.Contains(log, text) {
		s.t.Errorf("the log lacks %q:\n%s", text, log)
	}
}

// sweep fails each statement of try in turn, and then lets it succeed.
func (s *site) sweep(try func() error) {
	s.t.Helper()
	s.faults.Sweep(s.t, "overlord/shared/storage.", try)
}

// sweepTx is sweep for one transaction.
func (s *site) sweepTx(fn func(tx storage.EnrolTx) error) {
	s.t.Helper()
	s.sweep(func() error { return s.UpdateCerts(s.t.Context(), fn) })
}

func (s *site) update(fn func(tx storage.EnrolTx) error) {
	s.t.Helper()
	must(s.t, s.UpdateCerts(s.t.Context(), fn))
}

// addRecord appends a record to the audit log.
func (s *site) addRecord() {
	s.t.Helper()
	must(s.t, s.Record(s.t.Context(), &auditpb.Record{Action: "test"}))
}

// audited returns the records of an action.
func (s *site) audited(action string) (out []*auditpb.Record) {
	s.t.Helper()
	for row, err := range s.DB.LogRows(s.t.Context(), 0, s.LogSize()) {
		must(s.t, err)
		r, err := audit.Decode(row.Leaf)
		if must(s.t, err); r.Action == action {
			out = append(out, r)
		}
	}
	return out
}

// sign returns a certificate for a new key, and its row. It stores nothing.
func (s *site) sign(identity string, at time.Time) (*x509.Certificate, enrol.Cert) {
	s.t.Helper()
	id, err := pki.ParseIdentity(identity)
	must(s.t, err)
	key, err := pki.NewKey()
	must(s.t, err)
	ca := s.keys.Root
	if id.Role == pki.Minion {
		ca = s.keys.Issuing.Load()
	}
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, at)
	must(s.t, err)
	return leaf, enrol.Cert{
		Identity: id, Serial: leaf.SerialNumber.Text(16), Fingerprint: pki.FingerprintOf(leaf), DER: leaf.Raw,
		NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter,
	}
}

// grant is sign, and stores the row.
func (s *site) grant(identity string, at time.Time) (*x509.Certificate, enrol.Cert) {
	s.t.Helper()
	leaf, row := s.sign(identity, at)
	s.update(func(tx storage.EnrolTx) error { return tx.PutCert(row) })
	return leaf, row
}

func operator(name string) caller.Caller {
	return caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}}
}

func machine(name string) pki.Identity { return pki.Identity{Role: pki.Minion, Name: name} }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("error %v; want one with %q", err, text)
	}
}
