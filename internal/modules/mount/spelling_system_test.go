//go:build system

package mount

import (
	"os"
	"strings"
	"testing"

	"dominion/internal/sys/mountinfo"

	"golang.org/x/sys/unix"
)

func TestSpellings(t *testing.T) {
	dir := own(t)
	must(t, unix.Mount("top", dir, "tmpfs", 0, "mode=755"))
	s := testMachine(dir)
	must(t, os.Mkdir(dir+"/m", 0o755))
	must(t, os.Symlink("m", dir+"/link"))
	spellings := []string{dir + "/m", dir + "/m/", "/" + dir + "//m/.", dir + "/m/../m", dir + "/link"}
	for i, written := range spellings {
		given := spellings[(i+1)%len(spellings)]
		must(t, os.WriteFile(s.fstab, []byte("mine "+written+" tmpfs\r\n"), 0o644))
		if got, err := s.add(t.Context(), nil, addIn{Entry: Entry{"mine", given, "tmpfs", "defaults", 0, 0}}); err != nil || got.Changed {
			t.Errorf("add %s to %s = %+v, %v; want no change", given, written, got, err)
		}
		_, err := s.mount(t.Context(), nil, mountIn{Path: given})
		must(t, err)
		if got, err := s.list(t.Context(), nil, none{}); err != nil || !got.Entries[0].Mounted || len(on(t, dir+"/m/")) != 1 {
			t.Errorf("fstab = %+v, %v; want it mounted", got, err)
		}
		if got, err := umount(t.Context(), nil, umountIn{Path: given}); err != nil || !got.Changed {
			t.Errorf("umount %s = %+v, %v", given, got, err)
		}
		if got, err := s.remove(t.Context(), nil, removeIn{Path: given}); err != nil || !got.Changed {
			t.Errorf("remove %s from %s = %+v, %v", given, written, got, err)
		}
	}
	link := dir + "/link"
	if got := (mountinfo.Points{dir: false}).Resolve(link); got != link {
		t.Errorf("a link on a remote file system leads to %s", got)
	}
	must(t, os.Lchown(link, 77, 77))
	if got := (mountinfo.Points{}).Resolve(link); got != link {
		t.Errorf("another user's link leads to %s", got)
	}
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	if got, err := s.add(t.Context(), nil, addIn{Entry: Entry{"a", "/x", "t", "o", 0, 0}}); got.Changed || err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("add on a read-only file system = %+v, %v", got, err)
	}
}
