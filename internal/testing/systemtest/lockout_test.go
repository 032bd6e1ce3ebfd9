//go:build system

package systemtest_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// pasteMoveFix runs the command at the end of the notice about a move.
func (s *site) pasteMoveFix() {
	s.t.Helper()
	_, fix, _ := strings.Cut(s.noticesOf("move"), "run: ")
	s.root.shell().run("-c", fix).exits(0)
	s.until("the warning is gone", func() bool { return !strings.Contains(s.noticesOf("move"), "run: ") })
}

func TestFleetStatusNamesAMachineThatMissedAMove(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.away("m02")
	old, next := s.address, freeport.Address(t, "tcp")
	s.root.ends(3, "move "+next)
	s.overlord.kill()
	s.up()
	agent := s.minion("m02")
	s.await(2)
	s.root.do("minions rename m02 m03")
	s.root.ends(3, "status --strict").prints("not confirmed by m03;").lacks("set that as the address")
	s.pasteMoveFix()

	// The machine finds its overlord and keeps its name, even if it loses both files.
	agent.kill()
	s.write("m02/moved", "\x00\x00")
	s.write("m02/renamed", "\x00\x00")
	s.overlord.stop()
	s.address = next
	s.up()
	s.agent("m02", "--overlord", old).awaitSaid("trying every known overlord address", "using the name in the "+
		"certificate")
	s.root.sees("call m03 test.ping", "ok")
}

func TestFleetMoveObjectsToLeavingAHostOut(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 1)
	active, standby := p.hosts[0], p.hosts[1]
	active.until("both hosts are known", func() bool { return len(active.status().Hosts) == 2 })
	active.root.ends(2, "move "+standby.address).tells("likely mistake", "has 2 hosts")
	active.root.do("move --force " + standby.address)
	active.root.ends(3, "status --strict").prints("listed only 1 of 2 hosts")
	active.pasteMoveFix()
	said := active.root.do("move " + active.address + "," + standby.address).err.String()
	if strings.Contains(said, "mistake") {
		t.Errorf("a move with both hosts says: %s", said)
	}
}
