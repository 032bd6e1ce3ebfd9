//go:build system

package postgres

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store/pgtest"
	"dominion/internal/store/scan"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// newCertificate returns a self-signed certificate for the loopback address and the role dominion, and its key.
func newCertificate(t *testing.T) (cert, key string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "dominion"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	check(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	check(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// wantLogin connects a new reader and a new writer. want is a part of what each reports: the database's name and the
// warning, or else the error.
func wantLogin(t *testing.T, p *Database, when, want string) {
	t.Helper()
	readers, err := p.OpenReaders(t.Context())
	check(t, err)
	defer readers.Close()
	name, err := scan.One(t.Context(), readers, scan.Text, "name", "SELECT current_database()::text")
	if err != nil && call.CodeOf(err) != call.Unavailable {
		t.Errorf("%s: a reader's error is hidden from users: %v", when, err)
	}
	warning, _ := p.Warning(t.Context(), readers)
	link, linkErr := p.take(t.Context())
	if linkErr == nil {
		check(t, link.Close())
	}

	for who, err := range map[string]error{"reader": err, "writer": linkErr} {
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("in %s (%s)", name, warning)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "swordfish") {
			t.Errorf("%s: the %s reports %q; want %q, and no password", when, who, got, want)
		}
	}
}

func TestPostgresFollowsPasswordsButNoOtherSettings(t *testing.T) {
	t.Parallel()
	server, dir := pgtest.New(t), t.TempDir()
	server.Database()
	server.Database()
	server.RequirePassword("app", "swordfish1")
	passwords, services := filepath.Join(dir, "pgpass"), filepath.Join(dir, "services")
	service := "[store]\nhost=127.0.0.1\nport=" + server.Port + "\nuser=app\nsslmode=disable\ndbname=d1\n"
	writeFile(t, services, service)
	writeFile(t, passwords, "*:*:*:app:swordfish1\n")
	p, err := New("postgres://?service=store&servicefile=" + services + "&passfile=" + passwords)
	check(t, err)
	wantLogin(t, p, "at first", "in d1 ()")

	server.SQL("d1", "ALTER ROLE app PASSWORD 'swordfish2'")
	wantLogin(t, p, "the file is behind", `password authentication failed for user "app"`)
	writeFile(t, passwords, "*:*:*:app:swordfish2\n")
	wantLogin(t, p, "the file has followed", "in d1 ()")
	writeFile(t, passwords, "*:*:*:app:sword")
	wantLogin(t, p, "half a password", "password authentication failed")
	check(t, os.Remove(passwords))
	wantLogin(t, p, "no file", "keeps using the previous settings: the connection files no longer contain a password")

	server.SQL("d1", "ALTER ROLE app PASSWORD 'swordfish3'")
	service += "password=swordfish3\n"
	writeFile(t, services, service[:len("[store]\nho")])
	wantLogin(t, p, "half a service file", "; and the files for the connection cannot be used: ")
	writeFile(t, services, service)
	wantLogin(t, p, "the service file has the password", "in d1 ()")
	for _, line := range []string{"dbname=d2", "port=1", "user=dominion", "sslmode=prefer"} {
		writeFile(t, services, service+line+"\n")
		wantLogin(t, p, line, "in d1 (the connection files for "+p.name+" cannot be used")
	}
	writeFile(t, services, service+"search_path=nowhere\n")
	wantLogin(t, p, "another schema", "in d1 ()")
}

func TestPostgresFollowsCertificates(t *testing.T) {
	server, home := pgtest.New(t), t.TempDir()
	place := strings.Replace(server.Database(), "sslmode=disable", "sslmode=", 1)
	t.Setenv("HOME", home)
	t.Setenv("SSL_CERT_FILE", filepath.Join(home, "system.crt"))
	dir := filepath.Join(home, ".postgresql")
	check(t, os.Mkdir(dir, 0o700))
	replaceAll := func() {
		serverCert, serverKey := newCertificate(t)
		clientCert, clientKey := newCertificate(t)
		server.Stop("fast")
		server.WriteFile("server.crt", serverCert)
		server.WriteFile("server.key", serverKey)
		server.WriteFile("clients.crt", clientCert)
		server.WriteFile("pg_hba.conf", "hostssl all all 127.0.0.1/32 cert\n")
		server.WriteFile("postgresql.auto.conf", "ssl = on\nssl_ca_file = 'clients.crt'\n")
		server.Start()
		writeFile(t, filepath.Join(home, "system.crt"), serverCert)
		writeFile(t, filepath.Join(dir, "root.crt"), serverCert)
		writeFile(t, filepath.Join(dir, "postgresql.crt"), clientCert)
		writeFile(t, filepath.Join(dir, "postgresql.key"), clientKey)
	}
	replaceAll()
	byFile, err := New(place + "require")
	bySystem, systemErr := New(place + "verify-full&sslrootcert=system")
	check(t, errors.Join(err, systemErr))
	wantLogin(t, byFile, "at first", "in d1 ()")
	wantLogin(t, bySystem, "at first, by the system's authorities", "in d1 ()")

	replaceAll()
	wantLogin(t, byFile, "all are new", "in d1 ()")
	wantLogin(t, bySystem, "the system's authorities are new", "in d1 ()")
	writeFile(t, filepath.Join(dir, "postgresql.key"), "-----BEGIN")
	wantLogin(t, byFile, "half a key", "keeps using the previous settings")

	replaceAll()
	check(t, os.Remove(filepath.Join(dir, "root.crt"))) // With sslmode=require, psql would now trust any server.
	wantLogin(t, byFile, "no root certificate", "certificate signed by unknown authority")

	// Now verify-ca has only the system's authorities, from which anybody can get a certificate for some name.
	for host, want := range map[string]string{"127.0.0.1": "in d1 ()", "db1": "wanted to match db1"} {
		byName, err := New(strings.Replace(place, "127.0.0.1", host, 1) + "verify-ca&hostaddr=127.0.0.1")
		check(t, err)
		wantLogin(t, byName, "verify-ca for "+host, want)
	}

	encryptKey(t, filepath.Join(dir, "postgresql.key"), "swordfish")
	t.Setenv("PGSSLPASSWORD", "swordfish")
	byPassword, err := New(place + "verify-full")
	check(t, err)
	wantLogin(t, byPassword, "an encrypted key", "in d1 ()")
	check(t, os.RemoveAll(dir))
	wantLogin(t, bySystem, "the client has no certificate any more", "requires a valid client certificate")
}

// encryptKey gives a key file a password, in OpenSSL's traditional format. The driver reads no other.
func encryptKey(t *testing.T, path, password string) {
	t.Helper()
	encrypted, err := exec.Command("openssl", "ec", "-aes128", "-in", path, "-passout", "pass:"+password).Output()
	check(t, err)
	writeFile(t, path, string(encrypted))
}
