//go:build system

package systemtest_test

import (
	"path/filepath"
	"slices"
	"testing"

	"dominion/internal/testing/fleettest/program"
	rt "dominion/internal/trust/roster/rostertest"
)

func TestFleetPrivateDryRunHasNoDiff(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	for _, words := range [][]string{
		{"file.write", filepath.Join(s.dir, "new"), "content=secret"},
		{"mount.fstab_add", "source=server:/secret", "path=/mnt/secret", "type=nfs"},
		{"sysctl.set", "name=vm.swappiness", "value=61", "persist=true"},
		{"user.key_add", "name=root", "key=" + rt.KeyOf("alice")},
	} {
		s.root.do("call --dry-run m01", words...).prints("@@")
		s.root.do("call --dry-run m01", slices.Concat(words, []string{"--private"})...).lacks("@@")
	}
}
