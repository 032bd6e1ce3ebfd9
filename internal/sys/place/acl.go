package place

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Linux keeps POSIX ACLs in these extended attributes (acl(5)).
const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

// The value of such an attribute is a header, and then entries of tag, permissions and id (linux/posix_acl_xattr.h).
const (
	aclHeaderSize = 4
	aclEntrySize  = 8

	tagOwner = 0x01
	tagGroup = 0x04
	tagMask  = 0x10
	tagOther = 0x20
)

// Inheritance is the effect of a directory on the mode of a new entry. The kernel applies it when the entry is created,
// so a writer that sets the mode afterwards must apply it again.
type Inheritance struct {
	// HasACL reports whether the directory has a default ACL.
	HasACL bool
	// Denied holds the permissions that the default ACL withholds, as a umask does.
	Denied fs.FileMode
	// Setgid is fs.ModeSetgid if new directories get that bit, and otherwise zero.
	Setgid fs.FileMode
}

// ReadInheritance returns what a directory passes on.
func ReadInheritance(dir *os.Root) (Inheritance, error) {
	f, err := openAsFile(dir)
	if err != nil {
		return Inheritance{}, err
	}
	defer f.Close()
	return readInheritance(f)
}

// ReadInheritance returns what the folder passes on.
func (f *Folder) ReadInheritance() (Inheritance, error) { return readInheritance(f.file) }

func readInheritance(f *os.File) (Inheritance, error) {
	info, err := f.Stat()
	if err != nil {
		return Inheritance{}, err
	}
	acl, err := readACL(f, defaultACL)
	return Inheritance{HasACL: acl != nil, Denied: findDenied(acl), Setgid: info.Mode() & fs.ModeSetgid}, err
}

// findDenied returns the permission bits that a default ACL lacks.
func findDenied(acl []byte) fs.FileMode {
	var owner, group, other fs.FileMode
	for at := aclHeaderSize; at+aclEntrySize <= len(acl); at += aclEntrySize {
		denied := fs.FileMode(^acl[at+2] & 0o7)
		switch binary.LittleEndian.Uint16(acl[at:]) {
		case tagOwner:
			owner = denied
		case tagGroup, tagMask: // A mask comes after the group, and takes its place in the mode.
			group = denied
		case tagOther:
			other = denied
		}
	}
	return owner<<6 | group<<3 | other
}

// CopyACL gives a file exactly the ACL of the one that it replaces. If that has none, it removes the ACL that the new
// file has inherited from its directory. The caller sets the mode afterwards.
func CopyACL(from, to *os.File) error {
	acl, err := readACL(from, accessACL)
	if err != nil {
		return err
	}
	if acl != nil {
		return unix.Fsetxattr(int(to.Fd()), accessACL, acl, 0)
	}

	inherited, err := readACL(to, accessACL)
	if inherited == nil {
		return err
	}
	return unix.Fremovexattr(int(to.Fd()), accessACL)
}

// readACL returns nil if the file has no such ACL, or its file system has none at all.
func readACL(f *os.File, name string) ([]byte, error) {
	if runtime.GOOS != "linux" {
		return nil, nil
	}
	size, err := unix.Fgetxattr(int(f.Fd()), name, nil)
	if errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	if err != nil || size == 0 {
		return nil, err
	}

	acl := make([]byte, size)
	size, err = unix.Fgetxattr(int(f.Fd()), name, acl)
	if err != nil {
		return nil, err
	}
	return acl[:size], nil
}
