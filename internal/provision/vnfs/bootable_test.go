package vnfs_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/provision/vnfs"
)

// importMade imports what a script writes to $1 from a root file system, and returns the error.
func importMade(t *testing.T, root, script string) error {
	t.Helper()
	source := t.TempDir() + "/source"
	sh(t, root, script, source)
	s, _ := open(t)
	_, err := s.Import(t.Context(), "x", vnfs.Import{Source: source})
	if names, _ := s.Names(); err != nil && len(names) > 0 {
		t.Errorf("%s: a refused import leaves %q", script, names)
	}
	return err
}

func TestImageNeedsAnInitInEveryFormat(t *testing.T) {
	const systemd = "usr/lib/systemd/systemd=ELF"
	formats := []string{
		`cp -a . "$1"`,
		`mkdir "$1"; cp -a . "$1/folder"`,
		`tar -cf "$1" .`,
		`mkdir "$1"; cp -a . "$1/rootfs"; echo k >"$1/kernel"`,
		`mkdir "$1"; cp -a . "$1/rootfs"; touch "$1/vnfs.img"`,
		`mkdir "$1"; tar -cf "$1/rootfs.tar" .`,
		`mkdir "$1"; tar -czf "$1/rootfs.tar.gz" .`,
	}
	for program, suffix := range map[string]string{"xz": "xz", "zstd": "zst"} {
		if _, err := exec.LookPath(program); err == nil {
			formats = append(formats, `mkdir "$1"; tar -cf - . | `+program+` -1 >"$1/rootfs.tar.`+suffix+`"`)
		}
	}

	for files, canBoot := range map[string]bool{
		"sbin/init=ELF": true,
		"init=ELF":      true,
		systemd:         true,
		"sbin->usr/sbin lib->usr/lib usr/sbin/init->/lib/systemd/systemd " + systemd: true,
		"sbin->usr/sbin usr/sbin/init->../lib/systemd/systemd " + systemd:            true,
		"usr/bin/sh=ELF":                  false,
		"sbin/init=":                      false,
		"sbin/init":                       false,
		"sbin/init->/lib/systemd/systemd": false,
		"sbin/init->/bin/sh":              false,
		"sbin/init->/nowhere " + systemd:  false,
	} {
		root := tree(t, t.TempDir(), strings.Fields("etc usr "+files)...)
		for _, format := range formats {
			err := importMade(t, root, format)
			if canBoot && err != nil || !canBoot && !errors.Is(err, vnfs.ErrUnbootable) {
				t.Errorf("%s with %s: %v; want it imported: %t", format, files, err, canBoot)
			}
		}
	}
}

func TestImageMustHaveItsFormat(t *testing.T) {
	for _, name := range []string{"tar.gz", "tar.zst", "tar.xz", "tar", "squashfs"} {
		for _, command := range []string{"touch", "echo '<html>not found</html>' >", "ln -s nowhere"} {
			script := `mkdir "$1"; ` + command + ` "$1/rootfs.` + name + `"`
			if err := importMade(t, t.TempDir(), script); !errors.Is(err, vnfs.ErrUnbootable) {
				t.Errorf("%s: %v; want %v", script, err, vnfs.ErrUnbootable)
			}
		}
	}
	if err := importMade(t, t.TempDir(), `mkdir "$1"; echo hsqs and more >"$1/rootfs.squashfs"`); err != nil {
		t.Errorf("a file that begins as a SquashFS: %v", err)
	}
}
