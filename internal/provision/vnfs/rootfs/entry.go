// Package rootfs reads, writes, unpacks and verifies the image of a root file system. The overlord's import and
// a node's provisiond share it.
//
// An image is a tar that busybox and GNU tar can read:
//
//	names, numbers        GNU headers: any bytes, any size
//	attributes, ACLs      PAX records SCHILY.xattr.NAME, with the kernel's own values
//	holes                 zeros, and the PAX record comment=sparse
//	holes beyond 8 GiB    GNU sparse entries (type S), at which busybox stops with an error
//
// The manifest beside the image is text. Its first line describes the image, and each other line one entry:
//
//	manifest 1 size=BYTES sha256=HEX entries=N data=BYTES
//	"usr/bin/ping" type=file mode=0755 uid=0 gid=0 size=90568 xattr:"security.capability"=HEX sha256=HEX
//
// Names are quoted as in Go, with \x20 for a space. A file with large holes has sparse-sha256 in place of
// sha256: the digest of each 4096-byte block that is not all zeros, after its offset as 8 big-endian bytes.
package rootfs

import (
	"archive/tar"
	"errors"
	"fmt"
	"math"
	"path"
	"strings"
	"time"
)

// The files of a capsule that hold its root file system.
const (
	ImageName    = "rootfs.tar.gz"
	ManifestName = "rootfs.manifest"
)

// Limits of an image. Those of names and devices are Linux's.
const (
	MaxEntries = 5_000_000
	MaxPath    = 4095 // bytes of a name, or of the target of a link
	maxName    = 255  // bytes between two slashes
	maxSize    = 1 << 50
	maxMajor   = 1<<12 - 1
	maxMinor   = 1<<20 - 1
)

// An Entry is one file, directory, link, device or pipe.
type Entry struct {
	Name         string // clean and relative; "." is the top
	Type         byte   // from tar.TypeReg to tar.TypeFifo
	Mode         uint32 // permissions with the setuid, setgid and sticky bits
	UID, GID     int
	ModTime      time.Time
	Link         string // the target of a symbolic link, or the first Name of a hard link
	Major, Minor uint32
	Attrs        map[string]string // extended attributes, with capabilities and ACLs

	Size   int64
	Data   []Extent // the parts of a file that its content reader yields, in order; the rest is zeros
	Sparse bool     // blocks of zeros become holes

	// A tar may name users and groups as the host that wrote it knew them.
	User, Group string
	TextACLs    map[string]string // by attribute name, until ResolveACLs moves them to Attrs
}

// cleanName makes a name relative to the top of a tar, and refuses one that leads outside.
func cleanName(name string) (string, error) {
	clean := path.Clean(strings.TrimLeft(name, "/"))
	if clean == ".." || strings.HasPrefix(clean, "../") {
		return "", fmt.Errorf("the entry %.200q points outside the archive's root directory", name)
	}
	usable := len(clean) <= MaxPath && !strings.Contains(clean, "\x00")
	for part := range strings.SplitSeq(clean, "/") {
		usable = usable && len(part) <= maxName
	}
	if !usable {
		return "", fmt.Errorf("%.80q (%d bytes) is not a valid file name on Linux", name, len(name))
	}
	return clean, nil
}

// check refuses an entry that no node could create.
func (e *Entry) check() error {
	switch {
	case e.Name == "." && e.Type != tar.TypeDir:
		return errors.New("the archive's root entry is not a directory")
	case e.UID < 0 || e.GID < 0 || int64(e.UID) >= math.MaxUint32 || int64(e.GID) >= math.MaxUint32:
		return fmt.Errorf("the owner %d:%d is out of range", e.UID, e.GID)
	case e.Size < 0 || e.Size > maxSize:
		return fmt.Errorf("the size %d is out of range", e.Size)
	case e.Type == tar.TypeSymlink && (e.Link == "" || len(e.Link) > MaxPath):
		return fmt.Errorf("the target of the symbolic link is empty or too long (%d bytes)", len(e.Link))
	}
	return nil
}

func (e *Entry) isDevice() bool { return e.Type == tar.TypeChar || e.Type == tar.TypeBlock }
