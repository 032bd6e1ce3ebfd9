package reboot

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"dominion/internal/sys/linux"
)

// fileTimes tell a file that a program has written from one that was unpacked with an earlier date.
type fileTimes struct {
	modified time.Time // modified is the date of the content, which dpkg, tar and a node's boot keep.
	changed  time.Time // changed is when the file came to this file system, or later. No program can set it.
}

func readFileTimes(file string) (_ fileTimes, exists bool) {
	info, err := os.Stat(file)
	if err != nil {
		return fileTimes{}, false
	}
	return fileTimes{modified: info.ModTime(), changed: linux.ChangeTime(info.Sys().(*syscall.Stat_t))}, true
}

// isWrittenSince is false for content from the future, which an image has on a node whose clock is slow.
func (t fileTimes) isWrittenSince(boot time.Time) bool {
	return t.modified.After(boot) && !t.modified.After(t.changed)
}

// isFromImage reports whether a file has arrived since the boot, but was written at another time.
func (t fileTimes) isFromImage(boot time.Time) bool {
	return t.changed.After(boot) && !t.isWrittenSince(boot)
}

// newKernels returns the Debian kernel packages that were installed after a time. Debian sets the flag for a
// kernel only if unattended-upgrades is installed. A comparison of versions would restart a machine that
// boots an older kernel on purpose again and again.
//
// A node without a disk unpacks its kernel at each boot, so a new file alone is no installation.
func (m machine) newKernels(since time.Time) (packages []string) {
	files, _ := filepath.Glob(filepath.Join(m.root, "boot/vmlinu[xz]-*")) // The pattern is valid.
	for _, file := range files {
		release := filepath.Base(file)[len("vmlinuz-"):]
		t, _ := readFileTimes(file)
		if t.isWrittenSince(since) || t.changed.After(since) && m.hasDpkgUnpacked(release, since) {
			packages = append(packages, "linux-image-"+release)
		}
	}
	return packages
}

// hasDpkgUnpacked reports whether dpkg has unpacked a kernel after a time. It writes a package's list of files then.
func (m machine) hasDpkgUnpacked(release string, since time.Time) bool {
	lists, _ := filepath.Glob(filepath.Join(m.root, "var/lib/dpkg/info/*.list")) // The pattern is valid.
	for _, list := range lists {
		if t, _ := readFileTimes(list); !t.isWrittenSince(since) {
			continue
		}

		files, _ := os.ReadFile(list) // dpkg may have just removed it.
		for file := range strings.Lines(string(files)) {
			// The kernel is /boot/vmlinuz-RELEASE, or a script copies it there from /usr/lib/modules/RELEASE/vmlinuz.
			if strings.HasPrefix(filepath.Base(file), "vmlinu") &&
				(strings.HasSuffix(file, "-"+release+"\n") || strings.Contains(file, "/"+release+"/")) {
				return true
			}
		}
	}
	return false
}
