//go:build system

package upgrade

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestNewProgramGetsTheOwnerOfTheInstalledOne(t *testing.T) {
	const nobody = 65534
	agent := installAgent(t)
	if err := os.Chown(agent.Program, nobody, nobody); err != nil {
		t.Skipf("SKIPPED %s: it needs root: %v", t.Name(), err)
	}
	beginTrial(t, agent, onTrial(":"))
	info, err := os.Stat(filepath.Join(agent.trialDir(), fileNew))
	must(t, err)
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != nobody || owner.Gid != nobody {
		t.Errorf("the new program belongs to %d:%d; want %d", owner.Uid, owner.Gid, nobody)
	}
}
