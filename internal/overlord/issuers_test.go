package overlord

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// The store knows the issuing CAs: a host that takes over, or was restored, learns those that
// its directory lacks. Who removes them all, because a key was stolen, is rid of them.
func TestIssuersAreInTheStore(t *testing.T) {
	t.Parallel()
	cfg, err := settings.Config{
		Root: t.TempDir(), State: filepath.Join(t.TempDir(), "dc1"), Name: "dc1", Listen: "127.0.0.1:0",
	}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	// start gives the present issuing CA, and whether one of before is known.
	start := func(before *x509.Certificate) (present *x509.Certificate, known bool) {
		t.Helper()
		o, err := open(context.WithoutCancel(t.Context()), cfg, &reloads{started: cfg}, slog.New(slog.DiscardHandler), nil)
		if err != nil {
			t.Fatal(err)
		}
		o.Life = t.Context()
		present = o.Keys.Issuing.Load().Cert
		known = before != nil && slices.ContainsFunc(o.Keys.Issuers(), before.Equal)
		if err := o.close(); err != nil {
			t.Fatal(err)
		}
		return present, known
	}
	remove := func(names ...string) {
		t.Helper()
		for _, n := range names {
			if err := os.Remove(filepath.Join(cfg.State, n)); err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}
		}
	}
	first, _ := start(nil)
	remove(statedir.IssuingKey, statedir.IssuingCert)
	if err := os.WriteFile(filepath.Join(cfg.State, statedir.FormerCerts), pki.MarshalCerts(first), 0o600); err != nil {
		t.Fatal(err)
	}
	second, known := start(first)
	if !known || second.Equal(first) {
		t.Error("the first issuing CA is forgotten, or still signs")
	}
	saved, err := os.ReadFile(filepath.Join(cfg.State, statedir.FormerCerts))
	if err != nil {
		t.Fatal(err)
	}
	remove(statedir.IssuingKey, statedir.IssuingCert) // the restore of an older directory
	if err := os.WriteFile(filepath.Join(cfg.State, statedir.FormerCerts), saved, 0o600); err != nil {
		t.Fatal(err)
	}
	third, known := start(second)
	if !known || third.Equal(second) {
		t.Error("the second issuing CA is not learnt from the store")
	}
	remove(statedir.IssuingKey, statedir.IssuingCert, statedir.FormerCerts)
	for range 2 { // the store does not bring it back either
		if _, known := start(third); known {
			t.Error("a CA whose key was stolen is still believed")
		}
	}
}
