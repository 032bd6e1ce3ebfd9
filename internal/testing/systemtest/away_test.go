//go:build system

package systemtest_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/pki"
)

// Machines, overlords and operators that are away for longer than their certificates last.
func TestFleetAway(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"AMachine", testMachineAway},
		{"ASubOverlord", testSubOverlordAway},
		{"AllOperators", testOperatorsAway},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t)
		})
	}
}

// waiting returns the names that wait for a signature, each with the fingerprint of its key.
func (s *site) waiting() map[string]string {
	s.t.Helper()
	var doc struct {
		Pending []struct{ Name, Fingerprint string }
	}
	c := s.root.run("cert", "pending", "-o", "json").exits(0)
	if err := json.Unmarshal(c.out.Bytes(), &doc); err != nil {
		s.t.Fatalf("cert pending prints %q: %v", c.out, err)
	}
	out := make(map[string]string)
	for _, p := range doc.Pending {
		out[p.Name] = p.Fingerprint
	}
	return out
}

// A fleet that enrolled with a token is switched off for 100 days. One machine comes back
// with its old token, one without, one never does, and is removed in the end.
func testMachineAway(t *testing.T) {
	now := clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), now.Env())
	s.up()
	_, file := s.token("join", "--name", "lab*", "--uses", "3")
	machines := []string{"lab1", "lab2", "lab3"}
	var running []*daemon
	for _, m := range machines {
		running = append(running, s.minion(m, "--token-file", file))
	}
	s.await(3)
	for _, d := range running {
		d.stop()
	}
	s.overlord.stop()
	now.Pass(pki.MinionLife + 10*24*time.Hour)
	s.up()

	s.root.run("minions").exits(0).prints("lab1", "lab2", "lab3", "its certificate expired on")
	s.root.run("ping", "*").exits(3).tells("3 of 3 machines offline", "its certificate expired on")
	s.root.run("call", "lab3", "test.ping").exits(3).tells("its certificate expired on")

	s.minion("lab1", "--token-file", file)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	s.minion("lab2", "--token-file", file)
	s.await(2)
	s.root.sees("events --open", "machines remove lab1")
	s.root.sees("events --open", "machines remove lab2").prints("dominion.returned")
	s.root.run("call", "lab[1-2]", "test.ping").exits(0)

	now.Pass(25 * time.Hour) // until then it may be the clock by which its certificate has ended
	s.root.run("cert", "revoke", "lab3", "--reason", "sold").exits(0).prints("removed lab3 from the fleet")
	s.root.run("ping", "*").exits(0)
	s.root.run("cert", "revoke", "lab3").exits(1).tells("dominion cert list")
	s.root.run("audit", "list", "--action", "revoked").exits(0).prints("lab3", "sold")
	s.overlord.stop()
	s.up()
	s.await(2)
	s.root.run("ping", "*").exits(0)
	if m := s.machine("lab3"); m != nil {
		t.Errorf("lab3 is back: %v", m)
	}
	s.root.run("audit", "verify").exits(0)
}

// A sub-overlord is off for longer than two years, and its machine, too. Both come back by
// themselves.
func testSubOverlordAway(t *testing.T) {
	now := clock.New(t, tenMinutes)
	s := newSite(t, program.Clock(t), now.Env())
	s.up()
	low := s.sub(s, "low")
	machine := low.minion("low-1")
	low.await(1)
	machine.stop()
	low.overlord.stop()
	s.overlord.stop()
	now.Pass(pki.OverlordLife + 10*24*time.Hour)
	s.up()
	s.root.run("ping", "*").exits(3).tells("low", "its certificate expired on")

	low.launch()
	low.minion("low-1")
	s.until("the sub-overlord is connected", func() bool { m := s.machine("low"); return m != nil && m.Connected && m.Overlord })
	s.root.sees("events --open", "machines remove low").prints("dominion.returned")
	low.answers()
	low.await(1)
	b, err := os.ReadFile(filepath.Join(low.dir, "low-1.log"))
	if err != nil || strings.Contains(string(b), "; check the clock") {
		t.Errorf("the machine below was given a certificate that had ended; %v", err)
	}
	low.root.run("ping", "*").exits(0)
	s.root.run("audit", "verify").exits(0)
	low.root.run("audit", "verify").exits(0)
}
