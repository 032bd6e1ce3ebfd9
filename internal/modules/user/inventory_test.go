package user

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/internal/modules/account"
	"dominion/internal/sys/statcache"
)

func TestEveryWayToLetAKeyInChangesTheInventory(t *testing.T) {
	m := machine{account.Machine{Root: t.TempDir()}}
	stats := statcache.New()
	defer stats.Close()
	source, seen := m.newSources(stats.Stat)[1], make(map[string]bool)
	for _, step := range []string{
		`mkdir etc home; echo u:x:7:7::/home:/bin/sh >etc/passwd`,
		`mkdir home/.ssh; echo "${K}A" >home/.ssh/authorized_keys2`,
		`printf '%s\n' "command=\"hunter2\" ${K}B" "no-pty ${K}B" >real; ln -s ../../real home/.ssh/authorized_keys`,
		`printf '%s\n' "${K}B" "no-pty ${K}B" >real`,
		`truncate -s 2M real`,
		`printf '\n%s\n' "${K}C" >>real`,
		`rm real home/.ssh/authorized_keys2; mkfifo real; echo "${K}D" >home/.ssh/authorized_keys2`,
	} {
		stats.Refresh()
		before := source.Stamp()
		sh := exec.Command("sh", "-ec", "K='ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI"+strings.Repeat("A", 42)+"'; "+step)
		sh.Dir = m.Root
		if out, err := sh.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", step, err, out)
		}
		stats.Refresh()
		noticed := source.Stamp() != before
		keys, err := source.Read(t.Context())
		text := fmt.Sprint(keys)
		if err != nil || !noticed || seen[text] || strings.Contains(text, "hunter2") {
			t.Errorf("after %s: the stamp is new: %v; the keys are %s, %v", step, noticed, text, err)
		}
		seen[text] = true
		time.Sleep(20 * time.Millisecond) // The times of files advance only with the kernel's tick.
	}
}
