package vnfs_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/provision/vnfs"
)

func sh(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// addInit makes the current directory a system that can boot.
const addInit = "echo init >init; chmod 755 init; "

func chroot(t *testing.T, script string) string {
	t.Helper()
	dir := t.TempDir()
	sh(t, dir, script)
	return dir
}

func TestCapsuleKeepsHolesAndNames(t *testing.T) {
	source := chroot(t, `truncate -s 9G vnfs.img; echo end >>vnfs.img; mkdir "$(printf 'dat\351')"; echo x >"$(printf 'dat\351/f')"; tar -cSf ../a.vnfs .`)
	s, dir := open(t)
	if _, err := s.Import(t.Context(), "a", vnfs.Import{Source: source + "/../a.vnfs"}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Clone(t.Context(), "a", "b"); err != nil {
		t.Fatal(err)
	}
	const look = `tail -c 4 vnfs.img; cat dat*/f; stat -c %s vnfs.img; du -m vnfs.img`
	if want, got := sh(t, source, look), sh(t, filepath.Join(dir, "vnfs/b"), look); got != want {
		t.Errorf("the clone has %q; want %q", got, want)
	}
}

func TestRefusedTars(t *testing.T) {
	source := chroot(t, addInit+`mkdir etc usr; echo x >usr/x`)
	for command, want := range map[string]string{
		`tar -cf - etc usr | head -c 1024 >"$1"`:   "probably truncated",
		`(tar -cf - etc usr; tar -cf - usr) >"$1"`: "a second tar follows",
		`seq 1000 >"$1"`: "mount or unpack it",
		`mkdir "$1"; tar -czf - etc usr | head -c 60 >"$1/rootfs.tar.gz"`:                   "rootfs.tar.gz",
		`tar -cf "$1" --transform="s/x/$(printf %0256d 1)/" etc usr`:                        "is not a valid file name on Linux",
		`tar -cf "$1" --format=posix --pax-option=SCHILY.acl.access:=user:nosuchuser:r-- .`: "--xattrs instead of --acls",
	} {
		file := filepath.Join(t.TempDir(), "source")
		sh(t, source, command, file)
		s, _ := open(t)
		if _, err := s.Import(t.Context(), "x", vnfs.Import{Source: file}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", command, err, want)
		}
	}
}

func TestImportNamesScriptsThatUseTar(t *testing.T) {
	s, dir := open(t)
	tree(t, dir, "nodescripts/init/all/20-old=echo tar -xzf rootfs.tar.gz")
	sh(t, ".", `cp ../../../examples/nodescripts/init/all/20-capsule "$1/nodescripts/init/all"`, dir)
	for name, want := range map[string]int{"0": 0, "1M": 1} {
		var notes []string
		note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
		source := chroot(t, addInit+"mkdir etc usr; truncate -s "+name+" etc/x")
		if _, err := s.Import(t.Context(), name, vnfs.Import{Source: source, Note: note}); err != nil {
			t.Fatal(err)
		}
		if len(notes) != want || want > 0 && !strings.Contains(notes[0], "init/all/20-old") {
			t.Errorf("with a hole of %s: %q", name, notes)
		}
	}
}
