//go:build system

package systemtest_test

import (
	"os"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/mapchoice"
)

// configWith writes the site's usual configuration with more lines, and returns its path.
func (s *site) configWith(lines string) string {
	s.t.Helper()
	usual, err := os.ReadFile(s.config)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.write("more.yaml", string(usual)+"\n"+lines)
}

// awaitStatus waits until the status on the site's host has a text, in its output or its error.
func (s *site) awaitStatus(text string) {
	s.t.Helper()
	wait.Until(s.t, "status says "+text, func() bool {
		c := s.root.run("status")
		return strings.Contains(c.out.String()+c.err.String(), text)
	})
}

// joinAsStandby starts second as a standby host of first.
func joinAsStandby(second, first *site, url string) {
	token := first.write("token", first.root.do("token create --role overlord --name overlord").word())
	second.launch("--store", url, "--join", first.address, "--pin", first.pin, "--token-file", token)
	second.overlord.awaitSaid("standing by")
}

func TestFleetStandbyInheritsOrderKeys(t *testing.T) {
	t.Parallel()
	url := pgtest.New(t).Database()
	first, second := newSite(t, program.Today(t)), newSite(t, program.Today(t))
	first.up("--store", url, "--config", first.configWith("delegate: true\n"))
	joinAsStandby(second, first, url)
	first.root.run("status").exits(0).lacks("different values")

	wantInherited := func() {
		t.Helper()
		second.awaitStatus("started")
		conn, err := client.Dial(t.Context(), client.Endpoint{State: second.state})
		noError(t, err)
		defer conn.Close()
		status, err := conn.Fleet.Status(mapchoice.With(t.Context(), mapchoice.File), new(apipb.StatusRequest))
		if err != nil || !status.Delegate {
			t.Errorf("the status for Func's programs is %v, %v; want the inherited delegate", status, err)
		}
	}
	first.overlord.kill()
	wantInherited()

	second.overlord.kill()
	second.launch("--store", url, "--config", second.configWith("guard: 5\n")) // The first host is still down.
	wantInherited()

	first.launch()
	first.awaitStatus("stands by")
	second.overlord.kill()
	first.awaitStatus("started")
	second.launch()
	second.awaitStatus("stands by")
	first.root.run("status").exits(0).prints("has different values for guard, so")
}

func TestFleetReleasedHostJoinsAndIsJoined(t *testing.T) {
	t.Parallel()
	today, released := program.Today(t), program.LastRelease(t)
	for _, binaries := range [][2]string{{today, released}, {released, today}} {
		url := pgtest.New(t).Database()
		first, second := newSite(t, binaries[0]), newSite(t, binaries[1])
		first.up("--store", url, "--config", first.configWith("one_fleet: true\nguard: 7\n"))
		joinAsStandby(second, first, url)
		first.root.run("status").exits(0).lacks("different values")
	}
}
