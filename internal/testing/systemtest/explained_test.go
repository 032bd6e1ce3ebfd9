//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetVerifyExplainsRestoreAndReplacement(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	m01 := s.minion("m01")
	s.await(1)
	s.root.do("run m01 -- true")
	s.overlord.stop()
	restore := s.backUp()
	var lost string
	for range 2 { // the machine sees the new checkpoint when it connects
		s.up()
		s.root.do("run m01 -- true")
		lost = s.newest()
		s.overlord.stop()
	}
	restore()
	s.up()
	s.root.sees("audit recover", "--confirm")
	s.root.do("audit recover --confirm")
	s.root.sees("call m01 test.ping", "ok: true")
	s.root.do("audit verify --fleet").prints("explained: m01 ran command.run", lost, "2 explained by a restore")

	m01.stop()
	if err := os.RemoveAll(filepath.Join(s.dir, "m01")); err != nil {
		t.Fatal(err)
	}
	s.await(0)
	_, token := s.token("token", "--name", "m01", "--replace")
	s.minion("m01", "--token-file", token)
	s.sub(s, "low")
	s.await(2)
	s.root.ends(3, "audit verify --fleet").prints("from an earlier machine named m01",
		"the machines below low were not "+
			"compared")
}
