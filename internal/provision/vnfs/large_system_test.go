//go:build system

package vnfs_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"dominion/internal/provision/vnfs"
	"dominion/internal/testing/fleettest/night"
)

// A file without holes, whose size does not fit into the octal field of a header.
func TestFleetFileOver8GiB(t *testing.T) {
	night.Only(t)
	needs(t, "busybox")
	memory := t.TempDir()
	sh(t, memory, `mount -t tmpfs -o size=9G tmpfs .`)
	t.Cleanup(func() { exec.Command("umount", memory).Run() })
	const size = 8<<30 + 4096
	sh(t, memory, fmt.Sprintf(`mkdir -p r/etc r/usr; cp /bin/true r/init
		fallocate -l %d r/etc/big; echo end >>r/etc/big; echo after >r/usr/zz`, size))
	s, dir := open(t)
	if _, err := s.Import(t.Context(), "x", vnfs.Import{Source: filepath.Join(memory, "r")}); err != nil {
		t.Fatal(err)
	}
	sh(t, memory, `rm -r r`)
	if done, err := s.Unpack(t.Context(), "x", memory); err != nil || !done.Verified {
		t.Fatalf("Unpack = %+v, %v", done, err)
	}
	got := sh(t, memory, `stat -c %s etc/big; tail -c 4 etc/big; cat usr/zz; gzip -dc "$1" | busybox tar -xO ./usr/zz`, filepath.Join(dir, "vnfs/x/rootfs.tar.gz"))
	if want := fmt.Sprintf("%d\nend\nafter\nafter\n", size+4); got != want {
		t.Errorf("got %q; want %q", got, want)
	}
}
