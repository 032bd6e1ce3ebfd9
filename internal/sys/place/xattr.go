package place

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// maxAttributes is the Linux limit for a file's list of attribute names, and for each value (xattr(7)).
const maxAttributes = 64 << 10

// copyAttributes copies extended attributes and ignores errors, because the file system or the user's
// rights may not allow them. It skips capabilities, which the kernel drops on a write, and signatures,
// which would not match the new content. The ACL must not be lost, so it is left to CopyACL.
func copyAttributes(from, to *os.File) {
	if n, err := unix.Flistxattr(int(from.Fd()), nil); n == 0 || err != nil { // Most files have none.
		return
	}
	names := make([]byte, maxAttributes)
	n, err := unix.Flistxattr(int(from.Fd()), names)
	if err != nil {
		return
	}
	value := make([]byte, maxAttributes)
	for name := range strings.SplitSeq(string(names[:n]), "\x00") {
		switch name {
		case "", accessACL, "security.capability", "security.ima", "security.evm":
			continue
		}
		if n, err := unix.Fgetxattr(int(from.Fd()), name, value); err == nil {
			_ = unix.Fsetxattr(int(to.Fd()), name, value[:n], 0) // best effort
		}
	}
}

// ReadAttributes returns all extended attributes of a file or directory, with its ACLs and label. The map is not nil.
func ReadAttributes(f *os.File) (map[string][]byte, error) {
	all := make(map[string][]byte)
	n, err := unix.Flistxattr(int(f.Fd()), nil)
	if n == 0 || errors.Is(err, errors.ErrUnsupported) {
		return all, nil
	}
	buf := make([]byte, maxAttributes)
	if n, err = unix.Flistxattr(int(f.Fd()), buf); err != nil {
		return nil, err
	}

	for name := range strings.FieldsFuncSeq(string(buf[:n]), func(r rune) bool { return r == 0 }) {
		if n, err = unix.Fgetxattr(int(f.Fd()), name, buf); err != nil {
			return nil, err
		}
		all[name] = bytes.Clone(buf[:n])
	}
	return all, nil
}

// SetAttributes gives a file or directory exactly the attributes that ReadAttributes has returned. It leaves the
// signature of EVM, which only the kernel writes.
func SetAttributes(f *os.File, wanted map[string][]byte) error {
	now, err := ReadAttributes(f)
	for name := range now {
		if _, isWanted := wanted[name]; !isWanted && !strings.HasPrefix(name, "security.") { // A label must stay.
			err = errors.Join(err, unix.Fremovexattr(int(f.Fd()), name))
		}
	}
	for name, value := range wanted {
		has, exists := now[name]
		if isSet := exists && bytes.Equal(has, value); !isSet && name != "security.evm" {
			err = errors.Join(err, unix.Fsetxattr(int(f.Fd()), name, value, 0))
		}
	}
	return err
}
