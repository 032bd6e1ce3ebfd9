//go:build system

package systemtest_test

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/session"
)

// Once the issuing key is removed because it was stolen, machines come back by themselves,
// whoever dials, with certificates of another one; the thief and who was revoked do not.
func TestFleetIssuingKeyStolen(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	s.up("--autosign", "m*")
	s.minion("m01")
	port := freeport.Address(t, "tcp")
	dialled := s.minion("m02", "--listen", port)
	s.minion("m03")
	s.await(3)
	dialled.stop()
	s.agent("m02", "--listen", port)
	s.root.run("minions", "set", "m02", "address="+port).exits(0)
	s.await(3)
	s.root.run("cert", "revoke", "m03").exits(0)

	key, err := os.ReadFile(filepath.Join(s.state, "ca", "issuing.key"))
	if err != nil {
		t.Fatal(err)
	}
	stolen, err := pki.ParseKey(key)
	if err != nil {
		t.Fatal(err)
	}
	issuing := s.certificate(filepath.Join("overlord", "ca", "issuing.crt"))
	own, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := (&pki.Authority{Cert: issuing, Key: stolen}).Sign(pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: "m01"}, PublicKey: own.Public()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	// thief shows the certificate that the thief has made, and gives what the overlord says.
	thief := func(patience time.Duration) error {
		conn, err := tls.Dial("tcp", s.address, session.ClientTLS(session.TLSOptions{
			Certificate: func() (*tls.Certificate, error) {
				return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: own}, nil
			},
			Verify: func(tls.ConnectionState) error { return nil },
		}))
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 1))
		return err
	}
	if err := dial.Alert(thief(time.Second)); err != nil {
		t.Fatalf("the key is not good, so nothing is tried: %v", err)
	}

	s.overlord.stop()
	for _, name := range []string{"issuing.key", "issuing.crt", "former.crt"} {
		if err := os.Remove(filepath.Join(s.state, "ca", name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	s.up()
	s.root.run("call", "m01,m02", "test.ping").exits(0)
	for _, m := range []string{"m01", "m02"} {
		if cert := s.certificate(machineCert(m)); cert.CheckSignatureFrom(issuing) == nil {
			t.Errorf("%s has a certificate of the stolen key", m)
		}
	}
	if err := dial.Alert(thief(wait.Patience)); err == nil {
		t.Error("a certificate of the stolen key is believed")
	}
	if out := s.root.run("cert", "pending").out.String(); strings.Contains(out, "m0") {
		t.Errorf("somebody waits: %s", out)
	}
}
