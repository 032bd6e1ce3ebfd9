package mountinfo

import (
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
)

const maxLinks = 40 // in one path, as in path_resolution(7)

// Points maps each mount point to whether its file system is local.
type Points map[string]bool

// ReadPoints returns the mount points of [Read].
func ReadPoints() (Points, error) {
	mounts, err := Read()
	all := Points{}
	for _, m := range mounts {
		all[m.Point] = strings.HasPrefix(m.Source, "/dev/") && m.Source != "/dev/fuse" || slices.Contains([]string{"tmpfs", "overlay", "zfs"}, m.Type)
	}
	return all, err
}

// Resolve cleans an absolute path and follows its symbolic links. The path need not exist.
func (p Points) Resolve(name string) string {
	if path.IsAbs(name) {
		name = path.Clean(name)
	}
	for range maxLinks {
		next, ok := p.followFirst(name)
		if !ok {
			break
		}
		name = next
	}
	return name
}

// followFirst replaces the first link in a clean path. It touches no remote file system, because the
// server may be down. It follows no link of another user, who could point it at any entry.
func (p Points) followFirst(name string) (string, bool) {
	for end := 2; path.IsAbs(name) && end <= len(name); end++ {
		if end < len(name) && name[end] != '/' {
			continue
		}
		at := name[:end]
		if local, mounted := p[at]; mounted && !local {
			break
		}
		info, err := os.Lstat(at)
		if err != nil {
			break
		}
		if info.IsDir() {
			continue
		}
		target, err := os.Readlink(at)
		if st, ok := info.Sys().(*syscall.Stat_t); err != nil || !ok || st.Uid != 0 && int(st.Uid) != os.Geteuid() {
			break
		}
		if !path.IsAbs(target) {
			target = path.Join(path.Dir(at), target)
		}
		return path.Join(target, name[end:]), true
	}
	return "", false
}
