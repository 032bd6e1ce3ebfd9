//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest/program"
)

// restartAndFillCache gives the overlord a cache of 4 MB, and uploads more than that.
func restartAndFillCache(s *site) {
	s.t.Helper()
	s.overlord.kill()
	s.up(append(s.flags, "--config", s.write("small.yaml", "blobs: {max: 4M}"))...)
	fillCache(s)
}

func fillCache(s *site) {
	s.t.Helper()
	for range 5 {
		_, err := s.conn.Send(s.t.Context(), s.write("filler", randomText(1<<20)), client.SendOptions{})
		noError(s.t, err)
	}
}

func TestFleetWaitingOrdersKeepTheirFilesInTheCache(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	restartAndFillCache(s)
	low := s.sub(s, "low")
	agents := []*daemon{s.minion("m01"), low.minion("low-1")}
	low.await(1)
	s.until("m01 is connected", func() bool { return s.machine("m01").GetConnected() })
	s.root.do("map build")
	for _, agent := range agents {
		agent.stop()
	}

	treeOf := make(map[string]string)
	for _, line := range []string{"copy TREE m01:TREE.copy", "copy --delegate TREE low-1:TREE.copy", "steps FILE m01"} {
		tree := writeRandomTree(s, 10, 30_000)
		file := s.write("steps.yaml", fmt.Sprintf("- {copy: %s, to: %[1]s.copy}\n", tree))
		line = strings.NewReplacer("TREE", tree, "FILE", file).Replace(line)
		treeOf[s.root.do(line+" --wait-for 1h --async").word()] = tree
	}
	fillCache(s)
	restartAndFillCache(s)

	s.minion("m01")
	low.minion("low-1")
	for job, tree := range treeOf {
		s.root.do("job watch " + job)
		s.shell("diff -r " + tree + " " + tree + ".copy")
	}
}

func TestFleetRequestKeepsItsFilesAcrossARestart(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	tree := writeRandomTree(s.site, 10, 30_000)
	copying := s.alice.start("copy", tree, "db1:"+tree+".copy")
	id := copying.awaitRequest()
	restartAndFillCache(s.site)
	s.until("db1 is back", func() bool { return s.machine("db1").GetConnected() })
	s.bob.do("approve --yes " + id)
	copying.exits(0)
	s.shell("diff -r " + tree + " " + tree + ".copy")
}
