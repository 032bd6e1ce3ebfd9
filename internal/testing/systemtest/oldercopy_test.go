//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetHotfixAndPausedRolloutNameEachOther(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	source, live := t.TempDir(), filepath.Join(t.TempDir(), "the site")
	noError(t, os.WriteFile(filepath.Join(source, "index"), []byte("version 1"), 0o644))
	started := s.root.run("copy", source, "m*:"+live, "--canary", "1", "--confirm", "--async").exits(0)
	rollout := strings.TrimSpace(started.out.String())
	s.until("the rollout waits", func() bool {
		return strings.Contains(s.root.run("job", "show", rollout).out.String(), "job resume")
	})

	hotfix := s.root.run("copy", s.write("hotfix", "version 2"), "m02:"+live+"/index", "--async").exits(0)
	hotfix.tells("warning: the older rollout " + rollout + " by root has not yet reached m02")
	newer := strings.TrimSpace(hotfix.out.String())
	s.root.run("job", "watch", newer).exits(0)

	s.root.run("job", "resume", rollout).exits(0).tells("may overwrite " + live + "/index, which the newer job " + newer)
}
