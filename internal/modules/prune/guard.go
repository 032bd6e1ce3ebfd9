package prune

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/mountinfo"
	"dominion/internal/sys/place"
)

// systemDirectories are shared by many programs, so no one source has all that belongs there.
var systemDirectories = strings.Fields(`/ /bin /boot /boot/efi /boot/grub /boot/grub2 /dev /dev/shm /etc /home /lib
	/lib32 /lib64 /libx32 /media /mnt /opt /proc /root /run /sbin /snap /srv /sys /tmp /usr /usr/bin /usr/include
	/usr/lib /usr/lib32 /usr/lib64 /usr/libexec /usr/libx32 /usr/local /usr/local/bin /usr/local/etc /usr/local/lib
	/usr/local/sbin /usr/local/share /usr/sbin /usr/share /usr/src /var /var/backups /var/cache /var/lib /var/local
	/var/lock /var/log /var/mail /var/opt /var/run /var/spool /var/tmp`)

// standardFiles are the patterns of Dominion's files in their usual places. Another daemon on this host may use them.
var standardFiles = strings.Fields(`/etc/dominion /var/lib/dominion /var/backups/dominion /usr/bin/dominion
	/usr/local/bin/dominion /etc/systemd/system/dominion-* /etc/systemd/system/*.wants/dominion-*
	/usr/lib/systemd/system/dominion-* /lib/systemd/system/dominion-* /root/.config/dominion`)

// CheckPath refuses an absolute path that names one of the system's top directories. It reads no file.
func CheckPath(dir string) error {
	dir = path.Clean(dir)
	isBelow := func(top string) bool { return strings.HasPrefix(dir, top+"/") }
	isKernels := isBelow("/proc") || isBelow("/sys") || isBelow("/dev") && !isBelow("/dev/shm")
	if isKernels || slices.Contains(systemDirectories, dir) {
		return refuseSystemDirectory(dir)
	}
	return nil
}

func refuseSystemDirectory(dir string) error {
	return call.Errorf(call.Denied, "%s is a system directory; a copy never deletes files there", dir)
}

type ownFilesKey struct{}

// WithOwnFiles adds a daemon's files and directories to those that are never deleted. list may return empty paths.
func WithOwnFiles(ctx context.Context, list func() []string) context.Context {
	earlier, _ := ctx.Value(ownFilesKey{}).([]func() []string)
	return context.WithValue(ctx, ownFilesKey{}, append(slices.Clone(earlier), list))
}

func listOwnFiles(ctx context.Context) (paths []string) {
	lists, _ := ctx.Value(ownFilesKey{}).([]func() []string)
	for _, list := range lists {
		paths = append(paths, list()...)
	}
	for _, pattern := range standardFiles {
		found, _ := filepath.Glob(pattern) // The patterns are valid.
		paths = append(paths, found...)
	}

	if program, err := os.Executable(); err == nil {
		paths = append(paths, program)
	}
	if strings.Contains(os.Args[0], "/") { // The service may start the program through a link.
		paths = append(paths, os.Args[0])
	}
	return append(paths, "/proc/self/fd/1", "/proc/self/fd/2") // The log may be a file.
}

// fileID identifies a file under each of its names.
type fileID struct{ device, inode uint64 }

func identify(info fs.FileInfo) fileID {
	st := info.Sys().(*syscall.Stat_t)
	return fileID{uint64(st.Dev), st.Ino}
}

// fileSet maps files to the paths by which they were found.
type fileSet map[fileID]string

// maxLinks limits the symbolic links that one path adds to a set.
const maxLinks = 40

// findFiles returns the files at some paths, and the symbolic links that lead to them.
func findFiles(paths []string) fileSet {
	set := make(fileSet)
	for _, name := range paths {
		if name == "" {
			continue
		}
		if info, err := os.Stat(name); err == nil {
			set[identify(info)] = name
		}
		set.addLinks(name, maxLinks)
	}
	return set
}

func (set fileSet) addLinks(name string, budget int) {
	for ; budget > 0 && name != filepath.Dir(name); name = filepath.Dir(name) {
		info, err := os.Lstat(name)
		if err != nil || info.Mode().Type() != fs.ModeSymlink || set[identify(info)] != "" {
			continue
		}
		set[identify(info)] = name

		target, _ := os.Readlink(name) // After an error, only the directory is examined again.
		if dir, err := filepath.EvalSymlinks(filepath.Dir(name)); err == nil && !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}
		set.addLinks(target, budget-1)
	}
}

// guard knows the files that must stay, whatever path or mount leads to them.
type guard struct {
	system, own fileSet
	// homes maps resolved paths to accounts. The homes themselves are not examined, since their server may be down.
	homes map[string]string
}

// newGuard protects the homes of all local accounts but the one named leaver.
func newGuard(ctx context.Context, m account.Machine, leaver string) (guard, error) {
	users, userErr := m.Users()
	points, pointErr := mountinfo.ReadPoints()
	g := guard{system: findFiles(systemDirectories), own: findFiles(listOwnFiles(ctx)), homes: map[string]string{}}
	for _, u := range users {
		if u.Name != leaver {
			g.homes[points.Resolve(m.LocateHome(u))] = u.Name
		}
	}
	return g, errors.Join(userErr, pointErr)
}

// checkTop refuses the directory of a copy. dir has no links, and info is nil if dir does not exist yet.
func (g guard) checkTop(dir string, info fs.FileInfo) error {
	if err := CheckPath(dir); err != nil {
		return err
	}
	if info != nil && g.system[identify(info)] != "" {
		return refuseSystemDirectory(g.system[identify(info)])
	}

	for above := dir; above != "/"; above, info = path.Dir(above), nil {
		if info == nil {
			info, _ = os.Stat(above) // Only the top can be missing.
		}
		if info != nil && (g.own[identify(info)] != "" || isStateDirectory(os.DirFS(above))) {
			return call.Errorf(call.Denied, "%s contains Dominion's own files, which a copy never deletes", above)
		}
	}
	return nil
}

// isStateDirectory recognises the state of any overlord or agent, since another one may run on this host.
func isStateDirectory(dir fs.FS) bool {
	has := func(name string) bool {
		_, err := fs.Lstat(dir, name)
		return err == nil
	}
	return has("lock") && (has("minion.key") || has("log.key"))
}

// explain says why a file must stay, or returns "".
func (g guard) explain(info fs.FileInfo) string {
	switch id := identify(info); {
	case g.own[id] != "":
		return ownFiles
	case g.system[id] != "":
		return "a system directory"
	}
	return ""
}

// explainEntry is explain for a file that would be deleted whole. A copy may prune a home that its source has too.
func (g guard) explainEntry(at *place.Place, info fs.FileInfo) string {
	why := g.explain(info)
	if why == "" && info.IsDir() && g.homes[at.Path()] != "" {
		return "the home of user " + g.homes[at.Path()]
	}
	return why
}
