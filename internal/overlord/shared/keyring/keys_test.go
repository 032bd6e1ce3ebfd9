package keyring

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
)

// A new issuing CA signs once it is on the disk: after a restart nobody would
// know one that was not. And one is not kept twice among the former ones.
func TestIssuingIsRenewedOnDiskFirst(t *testing.T) {
	t.Parallel()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	k, err := Load(dir, settings.Config{Name: "overlord"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	old := k.Issuing.Load()
	for range 2 {
		if err := k.retire(old.Cert); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(*k.former.Load()); n != 1 {
		t.Errorf("%d former issuing CAs; want 1", n)
	}
	ca := filepath.Join(dir.Path(), "ca")
	if err := os.Rename(ca, ca+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("nowhere", ca); err != nil { // is not there for reading, and cannot be made
		t.Fatal(err)
	}
	if err := k.renewIssuing(time.Now()); err == nil {
		t.Error("renewed, and nothing can be written")
	}
	if k.Issuing.Load() != old {
		t.Error("an issuing CA signs that is not on the disk")
	}
}

// What a wrong clock has made is made again when the clock is right, and machines with a
// certificate from before are still known, also after a restart.
func TestKeysAfterWrongClock(t *testing.T) {
	t.Parallel()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	now := time.Now()
	load := func(at time.Time) *Keys {
		t.Helper()
		k, err := Load(dir, settings.Config{Name: "overlord"}, at)
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	k := load(now)
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	machine, err := k.Issuing.Load().Sign(pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: "m01"}, PublicKey: key.Public()}, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, years := range []int{3, 6, -5, 3} {
		wrong := now.AddDate(years, 0, 0)
		if err := load(wrong).Renew(wrong); err != nil {
			t.Fatal(err)
		}
		if k = load(wrong); !k.Due(now) {
			t.Errorf("%d years off: what was made by the wrong clock is not due", years)
		}
		if err := k.Renew(now); err != nil {
			t.Fatal(err)
		}
		for _, k := range []*Keys{k, load(now)} {
			if k.Due(now) {
				t.Errorf("%d years off: still due", years)
			}
			if k.IssuerOf(machine) == nil {
				t.Fatalf("%d years off: a machine from before is not known any more", years)
			}
		}
	}
}

// A clock that is wrong again and again, as by a bad time server, leaves one issuing CA: its
// key stays. Of others, as after restores, as many are kept as a file can have.
func TestKeysAfterManyWrongClocks(t *testing.T) {
	t.Parallel()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	k, err := Load(dir, settings.Config{Name: "dc1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	first := k.Issuing.Load()
	for range 20 {
		for _, at := range []time.Time{now.AddDate(3, 0, 0), now} {
			if err := k.Renew(at); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := len(k.Issuers()); n != 1 || !sameKey(first.Cert, k.Issuing.Load().Cert) {
		t.Errorf("%d issuing CAs are known; want the first key", n)
	}
	for range 20 {
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		other, err := k.Root.NewIssuing("dc1", key.Public(), now)
		if err != nil {
			t.Fatal(err)
		}
		if err := k.retire(other); err != nil {
			t.Fatal(err)
		}
	}
	again, err := Load(k.dir, settings.Config{Name: "dc1"}, now)
	if err != nil {
		t.Fatal(err)
	}
	if certs, err := pki.ParseCerts(pki.MarshalCerts(again.Issuers()...)); err != nil || len(certs) != maxFormer+1 {
		t.Errorf("%d issuing CAs are known, %v; want %d", len(certs), err, maxFormer+1)
	}
}
