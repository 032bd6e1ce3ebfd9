package mount

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/sys/mountinfo"
)

func TestFstabAsTyped(t *testing.T) {
	for _, tt := range []struct{ source, kind, options, want string }{ // an empty want: refused
		{"UUID=4", "ext4", "defaults, noatime", "UUID=4 ext4 defaults,noatime"},
		{" uuid=Ab ", " EXT4", " Defaults ,\u00a0NOATIME,", "UUID=Ab ext4 defaults,noatime"},
		{"a", "FUSE.MyFs", ",", "a fuse.MyFs defaults"},
		{"a", "udf, ISO9660", "x-gvfs-name=My Disk", "a udf,iso9660 x-gvfs-name=My Disk"},
		{"a", "cifs", `ro, password=a,, b"ro, context="x, ro"`, `a cifs ro,password=a,, b"ro,context="x, ro"`},
		{"a", "ext4", "defaults noatime", ""},
		{"a", "ext4", "defaults 0 0", ""},
		{"a", "tmpfs", "size=1m noexec", ""},
		{"a", "tmpfs", "size = 1m", ""},
		{"a", "ext4", "x–systemd.automount", ""},
		{"a", "ext 4", "ro", ""},
		{" ", "ext4", "ro", ""},
	} {
		s := testMachine(t.TempDir())
		_, err := s.add(t.Context(), nil, addIn{Entry: Entry{tt.source, "/z", tt.kind, tt.options, 0, 0}})
		b, _ := os.ReadFile(s.fstab)
		got := ""
		if f := strings.Fields(string(b)); len(f) == 6 {
			got = mountinfo.Unescape(f[0] + " " + f[2] + " " + f[3])
		}
		if got != tt.want || tt.want == "" && call.CodeOf(err) != call.Invalid {
			t.Errorf("add(%q, %q, %q) wrote %q, %v; want %q", tt.source, tt.kind, tt.options, got, err, tt.want)
		}
	}
}

// findmnt reads fstab with the library that swapon uses.
func TestSwapEntries(t *testing.T) {
	s := testMachine(t.TempDir())
	reloads := 0
	s.daemonReload = func(context.Context) (bool, error) { reloads++; return true, nil }
	must(t, os.WriteFile(s.fstab, []byte("/dev/a swap swap defaults 0 0\nUUID=\"1\" none swap sw 0 0\n/file /file swap sw 0 0\n/dev/b sw swap sw 0 0\n"), 0o644))
	for _, e := range []Entry{
		{"/dev/c", "swap", "swap", "sw", 0, 0},
		{"/dev/d", "sw", "SWAP", "sw", 0, 0},
		{"UUID=1", "swap", "swap", "pri=1", 0, 0},
		{"/file", "none", "swap", "sw", 0, 0}, // no change
		{"/dev/e", "/file", "ext4", "ro", 0, 0},
	} {
		_, err := s.add(t.Context(), nil, addIn{Entry: e})
		must(t, err)
	}
	_, err := s.remove(t.Context(), nil, removeIn{Path: "none", Source: "/dev/b"})
	must(t, err)
	if _, err := s.remove(t.Context(), nil, removeIn{Path: "none"}); call.CodeOf(err) != call.Invalid {
		t.Errorf("remove without a source: %v; want invalid", err)
	}
	out, err := exec.Command("findmnt", "--fstab", "--tab-file", s.fstab, "-n", "-t", "swap", "-o", "SOURCE").Output()
	if want := "/dev/a\nUUID=1\n/file\n/dev/c\n/dev/d\n"; err != nil || string(out) != want || reloads != 5 {
		t.Errorf("swap spaces %q, %v, after %d reloads; want %q and 5", out, err, reloads, want)
	}
}
