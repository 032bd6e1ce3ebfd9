//go:build system

package systemtest_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/pki"
)

// What ends after years, and must not, on fleets whose clock the test moves.
func TestFleetEnds(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"ElevenYears", testElevenYears},
		{"FirstStartElevenYearsBehind", testFirstStartBehind},
		{"AnotherRootKey", testAnotherRootKey},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

const year = 365 * day

// rootIn returns the root that a program keeps in a file.
func (s *site) rootIn(path string) *x509.Certificate {
	s.t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		s.t.Fatal(err)
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		s.t.Fatal(err)
	}
	return certs[0]
}

// The root's life is ten years. A machine, an operator and a sub-overlord with a machine
// that join shortly before two thirds of it are over go on until it has ended, with orders in
// each four weeks, and take the root that was signed anew. By day the test ends soon after that.
func testElevenYears(t *testing.T) {
	c := clock.New(t, anHour)
	s := newSite(t, program.Clock(t), c.Env())
	s.up("--autosign", "m*")
	begun := c.Now()
	c.Pass(6*year + 180*day)
	s.until("the overlord has renewed its own certificates", func() bool {
		return s.rootIn(filepath.Join(s.state, "tls.crt")).NotAfter.After(c.Now().Add(year))
	})
	s.minion("m01")
	s.await(1)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.awaitKnown("low-1")
	alice := s.login("alice")
	first := s.rootIn(filepath.Join(s.state, "ca/root.crt"))
	valid := func(x *site, machine string) func() bool {
		return func() bool {
			m := x.machine(machine)
			return m != nil && m.Connected && time.UnixMilli(m.CertExpiresMs).After(c.Now().Add(29*day))
		}
	}
	for c.Now().Before(begun.Add(night.Or(7*year+90*day, 11*year))) {
		c.Pass(28 * day)
		s.until("m01 has a certificate for the next weeks", valid(s, "m01"))
		s.until("low is connected", valid(s, "low"))
		low.until("low-1 has a certificate for the next weeks", valid(low, "low-1"))
		alice.run(s.orders("call", "*", "test.ping", "--wait-for", "4m", "-o", "json")...).exits(0).
			account("low", "low-1", "m01")
		alice.run(low.orders("call", "*", "test.ping", "--wait-for", "4m", "-o", "json")...).exits(0).account("low-1")
	}
	for _, file := range []string{
		filepath.Join(s.state, "ca/root.crt"), filepath.Join(low.state, "ca/root.crt"), filepath.Join(s.dir, "m01/root.crt"),
		filepath.Join(low.dir, "low-1/root.crt"), filepath.Join(alice.home, ".config/dominion/alice/root.crt"),
	} {
		if root := s.rootIn(file); !root.NotAfter.After(first.NotAfter) || pki.Pin(root) != s.pin {
			t.Errorf("%s ends at %s and has the key %s; want a later end than %s and %s", file, root.NotAfter, pki.Pin(root), first.NotAfter, s.pin)
		}
	}
	s.root.run("audit", "verify").exits(0)
	alice.run(s.orders("audit", "verify", "--fleet")...).exits(3)
}

// A fleet begins while its host's clock is eleven years behind. Once the clock is right, a
// machine with a right clock gets in.
func testFirstStartBehind(t *testing.T) {
	behind, right := clock.New(t, anHour), clock.New(t, anHour)
	behind.Wrong(-11 * year)
	s := newSite(t, program.Clock(t), behind.Env())
	s.up("--autosign", "m*")
	s.env = []string{right.Env()}
	s.minion("m01").awaitSaid("expired")
	behind.Wrong(0)
	s.await(1)
	s.root.run("call", "*", "test.ping", "-o", "json").exits(0).account("m01")
	s.root.run("audit", "verify").exits(0)
}

// A fleet moves to another root key as docs/security/security.md says: the machines join the new
// fleet beside the old one, which goes on meanwhile.
func testAnotherRootKey(t *testing.T) {
	old, next := newSite(t, program.Clock(t)), newSite(t, program.Clock(t))
	old.up("--autosign", "m*")
	machines := []*daemon{old.minion("m01"), old.minion("m02")}
	old.await(2)
	alice := old.login("alice")

	next.up()
	_, token := next.token("token", "--name", "m*", "--uses", "2")
	for _, m := range machines {
		dir := filepath.Join(old.dir, m.name)
		file := next.write(m.name+".yaml", fmt.Sprintf("name: %s\noverlords: [%q]\npin: %s\ntoken_file: %s/token\nstate: %s-next\n", m.name, next.address, next.pin, dir, dir))
		old.root.run("copy", token, m.name+":"+dir+"/token").exits(0)
		old.root.run("copy", file, m.name+":"+dir+"/next.yaml").exits(0)
		next.daemon(m.name, "minion", "--config", dir+"/next.yaml")
	}
	next.await(2)
	secret := next.root.run("operator", "add", "alice").exits(0).out.String()
	alice.run("login", "--context", "next", "--overlord", next.address, "--pin", next.pin, "--token-file", next.write("alice", secret), "alice").exits(0)
	for _, context := range []string{"alice", "next"} {
		alice.run("call", "*", "test.ping", "--context", context, "-o", "json").exits(0).account("m01", "m02")
	}
	for _, m := range machines {
		m.stop()
	}
	old.overlord.stop()
	alice.run("call", "*", "test.ping", "--context", "next", "-o", "json").exits(0).account("m01", "m02")
}
