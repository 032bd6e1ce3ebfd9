// Package diskfree says how much room a file system has.
package diskfree

import "golang.org/x/sys/unix"

// Of returns the free and the total bytes of the file system with a path. Free leaves out the
// blocks that are reserved for root. ok is false if the file system does not tell.
func Of(path string) (free, total int64, ok bool) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil || s.Blocks == 0 {
		return 0, 0, false
	}
	return int64(s.Bavail * uint64(s.Bsize)), int64(s.Blocks * uint64(s.Bsize)), true
}

// MayCompress reports whether files may take less room than their size on the file system with a path.
func MayCompress(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && mayCompress(uint32(s.Type))
}

// mayCompress takes a type of statfs(2). It lists the exceptions, because a network, FUSE or overlay file system
// does not tell what is below it.
func mayCompress(kind uint32) bool {
	const (
		ext   = 0xef53
		xfs   = 0x58465342
		tmpfs = 0x01021994
		fat   = 0x4d44
		exFAT = 0x2011bab0
	)
	switch kind {
	case ext, xfs, tmpfs, fat, exFAT:
		return false
	}
	return true
}
