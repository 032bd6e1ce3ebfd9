//go:build system

package systemtest_test

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetUpgradeEndsStreams(t *testing.T) {
	t.Parallel()
	released := program.LastRelease(t)
	for name, agent := range map[string]string{"Today": program.Today(t), "Released": released} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newUpgradeSite(t, program.Today(t))
			s.add(agent, supervised)
			s.await(1)
			next := s.binary
			if agent == s.binary {
				next = s.wrapped("next", ":")
			}
			ended := make(chan error, 1)
			tunnel := s.login("alice").hold("m01:" + tcpServer(t, func(c *net.TCPConn) {
				io.WriteString(c, "hello")
				_, err := io.ReadAll(c)
				ended <- err
			}))
			nap, naps := naps(t, 600)
			terminal := s.root.onTerminal("run", "-t", "m01", "--shell", "--", "echo ready; exec sleep "+nap)
			terminal.shows("ready")
			hers, err := s.conn.Jobs(t.Context(), client.JobFilter{Operator: "alice"})
			noError(t, err)

			refused := s.upgrade("*", "--program", next, "--wait-idle", "0s").exits(3)
			for _, text := range []string{
				"a tunnel of operator/alice (job " + hers[0].ID.String(), "a terminal of operator/", "--end-streams",
			} {
				s.all(refused, "failed", text)
			}
			tunnel.goesOn()

			ending := s.upgrade("*", "--program", next, "--wait-idle", "0s", "--end-streams")
			s.all(ending.exits(0), "answered", `"changed":true`)
			tunnel.exits(1).tells("is upgrading this machine's agent")
			if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the tunnel's server reads %v; want a reset", err)
			}
			terminal.exits(255)
			s.until("the terminal's program has ended", func() bool { return len(naps()) == 0 })
			s.awaitNoOpenJob()
		})
	}
}
