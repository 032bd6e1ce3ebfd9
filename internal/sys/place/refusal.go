package place

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"syscall"
)

const (
	modeBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky
	// sharedRead masks the rights to read that others than the owner have.
	sharedRead = 0o044
)

// isRefusal reports whether a file system forbids a change, as Proxmox's /etc/pve does with chmod and chown.
func isRefusal(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
}

// SetMode is chmod, but accepts a refusal if the file has the mode already. If the mode is only a default, it also
// accepts any other that lets no more users read.
func SetMode(f *os.File, mode fs.FileMode, isDefault bool) error {
	refusal := f.Chmod(mode)
	if !isRefusal(refusal) {
		return refusal
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}

	has := info.Mode() & modeBits
	hasMoreReaders := has&^mode&sharedRead != 0
	isGoodEnough := isDefault && !hasMoreReaders
	if has == mode || isGoodEnough {
		return nil
	}
	return fmt.Errorf("%w: the mode would be %04o instead of %04o; if that is acceptable, specify that mode",
		errors.Unwrap(refusal), has.Perm(), mode.Perm())
}

// setOwner is chown, but accepts a refusal if the file has that owner already. An id of -1 stays as it is.
func setOwner(f *os.File, uid, gid int) error {
	refusal := f.Chown(uid, gid)
	if !isRefusal(refusal) {
		return refusal
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}

	has := info.Sys().(*syscall.Stat_t)
	hasUser := uid < 0 || uid == int(has.Uid)
	hasGroup := gid < 0 || gid == int(has.Gid)
	if hasUser && hasGroup {
		return nil
	}
	return refusal
}

// recreate moves the content of a new file to a draft that has its mode from the start, as far as the umask allows.
func (d *Draft) recreate(as As) error {
	mode, err := d.inheritAccess(as)
	if err != nil {
		return err
	}
	next, err := d.place.createWithMode(mode.Perm())
	if err != nil {
		return err
	}
	defer next.Discard()

	if _, err := io.Copy(next.File, io.NewSectionReader(d.File, 0, math.MaxInt64)); err != nil {
		return d.place.fault("write", err)
	}
	*d, *next = *next, *d
	d.hasDefaultMode = as.Mode == nil || as.IsModeDefault
	return d.setMetadata(as)
}
