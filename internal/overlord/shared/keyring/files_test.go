package keyring

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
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
		t.Errorf("error %v; want one with %q", err, text)
	}
}

func emptyDir(t *testing.T) *pki.Dir {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	return dir
}

func dc1() settings.Config { return settings.Config{Name: "dc1"} }

func loadKeys(t *testing.T, dir *pki.Dir) *Keys {
	t.Helper()
	k, err := Load(dir, dc1(), time.Now())
	must(t, err)
	return k
}

// A damage spoils one file of a state directory.
type damage func(t *testing.T, dir *pki.Dir, name string)

func remove(t *testing.T, dir *pki.Dir, name string) { must(t, dir.Remove(name)) }

func garble(t *testing.T, dir *pki.Dir, name string) { must(t, dir.WriteFile(name, []byte("garbage"))) }

// block puts a folder in a file's place, which not even root can read or replace.
func block(t *testing.T, dir *pki.Dir, name string) {
	remove(t, dir, name)
	must(t, dir.Root().MkdirAll(filepath.Join(name, "inside"), 0o700))
}

func putOtherKey(t *testing.T, dir *pki.Dir, name string) {
	key, err := pki.NewKey()
	must(t, err)
	b, err := pki.MarshalKey(key)
	must(t, errors.Join(err, dir.WriteFile(name, b)))
}

func putEmptyKey(t *testing.T, dir *pki.Dir, name string) {
	must(t, dir.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY"})))
}

type damagedFile struct {
	file   string
	damage damage
	want   string
}

// A damaged key must be restored from a backup. A new one in its place would lock the fleet out.
func TestDamagedKeyStopsTheStart(t *testing.T) {
	t.Parallel()
	for _, tt := range []damagedFile{
		{statedir.RootKey, remove, "one of ca/root.key and ca/root.crt is missing"},
		{statedir.RootKey, putOtherKey, "ca/root.key does not match the certificate ca/root.crt"},
		{statedir.RootKey, garble, "read ca/root.key"},
		{statedir.RootCert, garble, "read ca/root.crt"},
		{statedir.RootCert, block, "is a directory"},
		{statedir.LogKey, block, "is a directory"},
		{statedir.LogKey, garble, "log.key: no PEM block"},
		{statedir.LogKey, putEmptyKey, "log.key: asn1"},
		{statedir.LogKey, putOtherKey, "expected an Ed25519 key"},
		{statedir.FormerCerts, garble, "renew the issuing CA: read ca/former.crt"},
		{statedir.FormerCerts, block, "is a directory"},
		{statedir.IssuingKey, garble, "renew the issuing CA: read ca/issuing.key"},
		{statedir.TLSKey, garble, "renew the overlord's certificate: read tls.key"},
		{statedir.OperatorCert, garble, "renew root's operator certificate: read operator.crt"},
	} {
		t.Run(tt.file, func(t *testing.T) {
			t.Parallel()
			dir := loadKeys(t, emptyDir(t)).dir
			must(t, dir.WriteFile(statedir.Store, nil))
			tt.damage(t, dir, tt.file)
			_, err := Load(dir, dc1(), time.Now())
			wantError(t, err, tt.want)
		})
	}
}

func TestFirstStartThatCrashedMakesItsKeysAgain(t *testing.T) {
	t.Parallel()
	dir := emptyDir(t)
	for _, name := range []string{statedir.RootKey, statedir.IssuingKey, statedir.TLSKey} {
		putOtherKey(t, dir, name)
	}
	k := loadKeys(t, dir)
	must(t, k.Server.Load().Leaf.CheckSignatureFrom(k.RootCert))
	must(t, pki.VerifyIssuing(k.RootCert, k.Issuing.Load().Cert))
}

func TestRestartChangesNoKey(t *testing.T) {
	t.Parallel()
	first := loadKeys(t, emptyDir(t))
	k := loadKeys(t, first.dir)
	if !k.RootCert.Equal(first.RootCert) || !k.Issuing.Load().Cert.Equal(first.Issuing.Load().Cert) ||
		!k.Server.Load().Leaf.Equal(first.Server.Load().Leaf) || !k.LogKey.Equal(first.LogKey) {
		t.Error("a restart has replaced a key or certificate that was not due")
	}
}

// Install lines pin the TLS key.
func TestNewNamesKeepTheTLSKey(t *testing.T) {
	t.Parallel()
	first := loadKeys(t, emptyDir(t))
	k, err := Load(first.dir, settings.Config{Name: "dc1", Names: []string{"boss.example", "192.0.2.7"}}, time.Now())
	must(t, err)
	leaf := k.Server.Load().Leaf
	if pki.FingerprintOf(leaf) != pki.FingerprintOf(first.Server.Load().Leaf) {
		t.Error("the key has changed")
	}
	host, err := os.Hostname()
	must(t, err)
	if !slices.Contains(leaf.DNSNames, "boss.example") || !slices.Contains(leaf.DNSNames, host) ||
		!slices.ContainsFunc(leaf.IPAddresses, net.IPv4(192, 0, 2, 7).Equal) {
		t.Errorf("the certificate names %v and %v", leaf.DNSNames, leaf.IPAddresses)
	}
}

func TestInvalidNameGetsNoCertificate(t *testing.T) {
	t.Parallel()
	for want, dir := range map[string]*pki.Dir{
		"create the issuing CA": emptyDir(t), "sign certificate": loadKeys(t, emptyDir(t)).dir,
	} {
		_, err := Load(dir, settings.Config{Name: "no name"}, time.Now())
		wantError(t, err, want)
	}
}

func TestRootThatCannotBeSavedIsNotUsed(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	block(t, k.dir, statedir.RootCert)
	wantError(t, k.Renew(time.Now().Add(8*aYear)), "renew the root certificate")
	if !k.NewestRoot().Equal(k.RootCert) {
		t.Error("a root is in force that is not on the disk")
	}
}

func TestRenewedRootSignsAtOnce(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	must(t, k.Renew(time.Now().Add(9*aYear)))
	if end := k.Server.Load().Leaf.NotAfter; !end.After(k.RootCert.NotAfter) {
		t.Errorf("the certificate ends at %s, with the first root", end)
	}
}

func TestCertificateIsNotSavedWithoutItsKey(t *testing.T) {
	t.Parallel()
	k := loadKeys(t, emptyDir(t))
	block(t, k.dir, "new.key")
	wantError(t, k.writePair("new.key", "new.crt", k.Root.Key, k.RootCert), "new.key")
	if _, err := k.dir.ReadFile("new.crt"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("read the certificate: %v; want none", err)
	}
}

func TestFirstNameComesFromTheCertificate(t *testing.T) {
	t.Parallel()
	dir := emptyDir(t)
	if name, err := FirstName(dir); name != "" || err != nil {
		t.Errorf("FirstName before the first start = %q, %v", name, err)
	}
	loadKeys(t, dir)
	if name, err := FirstName(dir); name != "dc1" || err != nil {
		t.Errorf("FirstName = %q, %v; want dc1", name, err)
	}
	for _, tt := range []damagedFile{
		{statedir.TLSCert, garble, "read tls.crt"}, {statedir.TLSCert, block, "is a directory"},
	} {
		tt.damage(t, dir, tt.file)
		_, err := FirstName(dir)
		wantError(t, err, tt.want)
	}
}

func TestReadingTheLogKeyMakesNone(t *testing.T) {
	t.Parallel()
	dir := emptyDir(t)
	if _, err := LogKeyOf(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("LogKeyOf an empty directory: %v; want that it is missing", err)
	}
	k := loadKeys(t, dir)
	if key, err := LogKeyOf(dir); err != nil || !bytes.Equal(key, k.LogKey) {
		t.Errorf("LogKeyOf: %v; want the overlord's key", err)
	}
}

// newIssuing returns an issuing CA with a key of its own.
func newIssuing(t *testing.T, root *pki.Authority, overlord string) *pki.Authority {
	t.Helper()
	key, err := pki.NewKey()
	must(t, err)
	cert, err := root.NewIssuing(overlord, key.Public(), time.Now())
	must(t, err)
	return &pki.Authority{Cert: cert, Key: key}
}

func signMachine(t *testing.T, ca *pki.Authority) *x509.Certificate {
	t.Helper()
	key, err := pki.NewKey()
	must(t, err)
	id := pki.Identity{Role: pki.Minion, Name: "m01"}
	leaf, err := ca.Sign(pki.Template{Identity: id, PublicKey: key.Public()}, time.Now())
	must(t, err)
	return leaf
}
