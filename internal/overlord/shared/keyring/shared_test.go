package keyring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

func TestJoinedHostRefusesDamagedKeys(t *testing.T) {
	t.Parallel()
	for _, tt := range []damagedFile{
		{statedir.RootCert, remove, "no such file"},
		{statedir.RootCert, garble, "read ca/root.crt"},
		{statedir.LogKey, garble, "read log.key"},
		{statedir.IssuingKey, putOtherKey, "ca/issuing.key does not match"},
		{statedir.TLSKey, putOtherKey, "tls.key does not match"},
		{statedir.FormerCerts, garble, "read ca/former.crt"},
	} {
		t.Run(tt.file, func(t *testing.T) {
			t.Parallel()
			dir := loadKeys(t, emptyDir(t)).dir
			tt.damage(t, dir, tt.file)
			_, err := LoadShared(dir, dc1())
			wantError(t, err, tt.want)
		})
	}
}

func TestJoinedHostKnowsMachinesOfAReplacedIssuer(t *testing.T) {
	t.Parallel()
	first := loadKeys(t, emptyDir(t))
	remove(t, first.dir, statedir.RootKey)
	k, err := LoadShared(first.dir, dc1())
	must(t, err)
	machine, next := signMachine(t, k.Issuing.Load()), newIssuing(t, first.Root, "dc1")
	must(t, first.writePair(statedir.IssuingKey, statedir.IssuingCert, next.Key, next.Cert))
	must(t, k.ReadShared())
	if !k.Issuing.Load().Cert.Equal(next.Cert) || k.IssuerOf(machine) == nil {
		t.Errorf("%d issuers; want the new one in force, and the old one known", len(k.Issuers()))
	}
	if k.Root != nil || !k.NewestRoot().Equal(first.RootCert) {
		t.Error("want the root's certificate without its key")
	}
}

func keysWith(leaf, issuing *x509.Certificate) *Keys {
	k := new(Keys)
	k.Server.Store(&tls.Certificate{Leaf: leaf})
	k.Issuing.Store(&pki.Authority{Cert: issuing})
	return k
}

func TestJoinedHostWakesWhenACertificateIsInvalid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		valid := func(from, until time.Duration) *x509.Certificate {
			return &x509.Certificate{NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until)}
		}
		good := valid(0, aYear)
		for _, tt := range []struct {
			name string
			keys *Keys
			want time.Duration
		}{
			{"valid", keysWith(good, good), time.Minute},
			{"expired", keysWith(valid(-aYear, 0), good), ClockEvery},
			{"not valid yet", keysWith(good, valid(aYear, 2*aYear)), ClockEvery},
		} {
			began := time.Now()
			if !tt.keys.SleepWhileValid(t.Context(), time.Minute) || time.Since(began) != tt.want {
				t.Errorf("%s: it slept for %s; want %s", tt.name, time.Since(began), tt.want)
			}
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if keysWith(good, good).SleepWhileValid(ended, time.Minute) {
			t.Error("SleepWhileValid = true after its context ended")
		}
	})
}

func TestSharedKeysEndWithTheFirstCertificate(t *testing.T) {
	t.Parallel()
	soon, late := &x509.Certificate{NotAfter: time.Now()}, &x509.Certificate{NotAfter: time.Now().Add(aYear)}
	for _, k := range []*Keys{keysWith(soon, late), keysWith(late, soon)} {
		if got := k.SharedExpiry(); !got.Equal(soon.NotAfter) {
			t.Errorf("SharedExpiry = %s; want %s", got, soon.NotAfter)
		}
	}
}
