//go:build system

package vnfs_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/provision/vnfs"
)

func TestBusyboxUnpacksAPerceusImageAsItsSource(t *testing.T) {
	if _, err := exec.LookPath("busybox"); err != nil || os.Geteuid() != 0 {
		t.Skip("SKIPPED it needs root and busybox")
	}
	source := chroot(t, `touch vnfs.img; mkdir rootfs; cd rootfs; mkdir etc usr; mkdir -m 1777 tmp; `+addInit+`
		echo su >usr/su; chown 7:8 usr/su; chmod 4751 usr/su; ln usr/su usr/a; ln usr/su etc/b; ln -s usr/su link
		truncate -s 1M etc/holes; printf x >>etc/holes; touch etc/empty; mkfifo pipe; mknod -m 640 null c 1 3`)
	s, dir := open(t)
	if _, err := s.Import(t.Context(), "a", vnfs.Import{Source: source}); err != nil {
		t.Fatal(err)
	}

	const list = `find . -mindepth 1 | sort | xargs stat -c '%N %F %a %u:%g %h %t:%T'; sha256sum usr/* etc/*`
	got := sh(t, t.TempDir(), `zcat "$1"/vnfs/a/vnfs.img | busybox cpio -id 2>/dev/null; `+list, dir)
	if diff := cmp.Diff(sh(t, source+"/rootfs", list), got); diff != "" {
		t.Error(diff)
	}
}
