//go:build system

package systemtest_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/internal/testing/fleettest/program"
)

// writeSource returns a directory whose files have an id in their names and contents.
func writeSource(t *testing.T, id string, files, size int) string {
	source := t.TempDir()
	for f := range files {
		content := fmt.Sprint("content-", id, f, strings.Repeat("#", size))
		noError(t, os.WriteFile(filepath.Join(source, fmt.Sprint("name-", id, f)), []byte(content), 0o644))
	}
	return source
}

func TestFleetCopyReplacesACutOrMissingCachedFile(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.minion("m1")
	s.await(1)
	var sources []string
	copyAll := func() {
		for _, source := range sources {
			destination := t.TempDir() + "/tree"
			s.root.do("copy", source, "m1:"+destination)
			s.shell("diff -r " + source + " " + destination)
		}
	}
	sources = append(sources, writeSource(t, "large", 1, 2<<20), writeSource(t, "packed", blob.MinPack, 100))
	damage := func(change func([]byte) []byte) {
		damageCached(t, s.state, "content-large", change)
		damageCached(t, s.state, "content-packed", change)
	}
	cut := func(b []byte) []byte { return b[:len(b)/2] }
	copyAll()

	damage(cut)
	copyAll()

	for _, path := range holders("content-", s.state+"/blobs") {
		noError(t, os.Remove(path))
	}
	copyAll()

	damageCached(t, s.state, "content-large", overwriteBytes)
	s.root.run("copy", sources[0], "m1:"+t.TempDir()+"/tree").exits(3).prints("repeat the command")
	damageCached(t, s.state, "content-packed", cut)
	s.overlord.stop()
	s.up()
	copyAll()
}

func overwriteBytes(b []byte) []byte { return bytes.Replace(b, []byte("-"), []byte("+"), 1) }

func TestFleetRepeatedCopyReplacesAManifestThatBlocksItsApproval(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	line := []string{"copy", writeSource(t, "listed", 1, 100), "db1:" + s.dir + "/tree"}
	id := s.alice.start(line...).awaitRequest()
	damageCached(t, s.state, "name-listed", overwriteBytes)
	s.bob.try("approve --yes " + id).exits(1).tells("the author can replace it by repeating the command")
	s.approve(s.alice.start(line...)).exits(0)
}
