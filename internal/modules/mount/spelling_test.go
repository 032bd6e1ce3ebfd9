package mount

import (
	"os"
	"strings"
	"testing"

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
	if got := (points{dir: false}).resolve(link); got != link {
		t.Errorf("a link on a remote file system leads to %s", got)
	}
	must(t, os.Lchown(link, 77, 77))
	if got := (points{}).resolve(link); got != link {
		t.Errorf("another user's link leads to %s", got)
	}
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	if got, err := s.add(t.Context(), nil, addIn{Entry: Entry{"a", "/x", "t", "o", 0, 0}}); got.Changed || err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("add on a read-only file system = %+v, %v", got, err)
	}
}

func TestReplace(t *testing.T) {
	for _, tt := range []struct{ name, old, path, want string }{
		{"cleaned", "a /x t\n", "/x/", "b\t/x\tt\to\t0\t2\n"},
		{"replaced with CRLF", "a /x t\r\n", "/x", "b\t/x\tt\to\t0\t2\r\n"},
		{"added with CRLF", "#\r\n", "/x", "#\r\nb\t/x\tt\to\t0\t2\r\n"},
		{"there with CRLF", "b /x t o 0 2\r\n", "/x", "b /x t o 0 2\r\n"},
		{"one of two spellings", "a /x/ t\na /x t\n", "/x", "a /x/ t\nb\t/x\tt\to\t0\t2\n"},
		{"more swap space", "a swap t\n", "swap", "a swap t\nb\tswap\tt\to\t0\t2\n"},
		{"the same swap space", "b swap t o 0 2\n", "none", "b swap t o 0 2\n"},
	} {
		e := Entry{"b", tt.path, "t", "o", 0, 2}
		if got, err := replace([]byte(tt.old), e, e.line(), nil); err != nil || string(got) != tt.want {
			t.Errorf("%s: replace = %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

func TestPasswords(t *testing.T) {
	for given, want := range map[string]string{
		"password=hidden,ro": "ro PASSWD=hidden", "ro,pass=a,,hidden,user=x": "ro,user=x PASSWD=a,hidden", "password=,ro": "password=,ro ",
	} {
		rest, env := mountIn{Type: "cifs", Options: given}.withoutPassword()
		if got := rest + " " + strings.Join(env, " "); got != want {
			t.Errorf("withoutPassword(%q) = %q; want %q", given, got, want)
		}
		got, err := testMachine(t.TempDir()).add(t.Context(), nil, addIn{Entry{"//a/b", "/x", "cifs", given, 0, 0}, true})
		if err != nil || strings.Contains(got.Diff, "hidden") || !strings.Contains(got.Diff, "=***") {
			t.Errorf("add with %q = %+v, %v", given, got, err)
		}
	}
}
