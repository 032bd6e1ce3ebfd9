// Package file is the module for files and directories.
//
// Package place opens every path. It follows no symbolic link that another user could have planted, and
// opens only regular files and directories. A write replaces the file atomically. The exceptions are
// append, since a program may hold the file open, and a file that is a mount point.
package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/guarded"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/names"
	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Limits.
const (
	maxAnswer = 700 << 10 // file data in one answer, in bytes of JSON
	maxText   = 4 << 20   // bytes of a file that is compared or edited in memory
)

// Module is the module's method table.
var Module = module.Module{
	Name: "file",
	Doc: "Manages files and directories. A symbolic link is followed only if the link and all directories above it " +
		"belong to root or the agent's user, and nobody else can write to them. Devices, FIFOs and sockets are " +
		"never opened. `file.append` writes into the existing file. The other methods replace a file atomically. " +
		"The new file keeps the owner, group and mode of the old one, except for the setuid and setgid bits. It " +
		"also keeps the extended attributes, if the file system allows that. Other hard links still point to the " +
		"old file, and the result's `warning` says so.",
	Methods: []module.Method{
		module.Func("stat", "Shows the metadata of a file, directory or link.", module.Read, stat, module.MethodOptions{}),
		module.Func("list", "Lists a directory.", module.Read, list, module.MethodOptions{}),
		module.Func("checksum", "Returns the digest of a regular file.", module.Read, checksum, module.MethodOptions{}),
		module.Func("read", "Reads a regular file, or a part of it.", module.Read, read, module.MethodOptions{}),
		module.Func("write", "Writes a file atomically.", module.Change,
			nextstart.Guard(guarded.Wrap(write)), resumable),
		module.Func("download", "Downloads a file and writes it atomically. It uses the proxies of the agent's environment (https_proxy, http_proxy, no_proxy).", module.Change,
			nextstart.Guard(internet.download), downloadTime),
		module.Func("append", "Appends to a file in place, as >> does in a shell. A missing file is created.",
			module.Change, nextstart.Guard(guarded.Wrap(appendTo)), resumable),
		module.Func("block", "Keeps a block of lines between two markers in a text file.", module.Change,
			nextstart.Guard(guarded.Wrap(block)), resumable),
		module.Func("replace", replaceDoc, module.Change, nextstart.Guard(guarded.Wrap(replaceLines)), resumable),
		module.Func("remove", "Removes a file or a directory.", module.Destroy,
			nextstart.Guard(remove), module.MethodOptions{Timeout: callargs.LongTimeout}),
		module.Func("mkdir", "Creates a directory.", module.Change,
			nextstart.Guard(mkdir), module.MethodOptions{}),
		module.Func("chmod", "Sets the mode of a file or directory.", module.Change,
			nextstart.Guard(chmod), module.MethodOptions{Timeout: callargs.LongTimeout}),
		module.Func("chown", "Sets owner and group of a file or directory.", module.Change,
			nextstart.Guard(chown), module.MethodOptions{Timeout: callargs.LongTimeout}),
		module.Func("link", "Creates a symbolic or hard link.", module.Change,
			nextstart.Guard(link), module.MethodOptions{}),
	},
}

// resumable has the options of the methods that take a callargs.Guard.
var resumable = module.MethodOptions{Resume: guarded.Resume[Result]}

// Plan is an input of every method that changes something.
type Plan struct {
	DryRun bool `json:"dry_run" doc:"only show what would change"`
}

// Access is the input of methods that set a file's mode or owner.
type Access struct {
	Mode  string `json:"mode" doc:"mode in octal, such as 0644" pattern:"(0?[0-7]{3,4})?"`
	Owner string `json:"owner" doc:"owner, by name or number" max:"256"`
	Group string `json:"group" doc:"group, by name or number" max:"256"`
}

// resolvedAccess is a resolved Access. A nil field is not specified.
type resolvedAccess struct {
	mode     *fs.FileMode
	uid, gid *int
}

func (o Access) resolve(ctx context.Context, env *module.Env) (resolvedAccess, error) {
	var d resolvedAccess
	if o.Mode != "" {
		mode, err := parseMode(o.Mode)
		if err != nil {
			return d, err
		}
		d.mode = &mode
	}
	if o.Owner != "" {
		uid, err := names.UID(ctx, env, o.Owner)
		if err != nil {
			return d, err
		}
		d.uid = &uid
	}
	if o.Group != "" {
		gid, err := names.GID(ctx, env, o.Group)
		if err != nil {
			return d, err
		}
		d.gid = &gid
	}
	return d, nil
}

// differs reports whether a file's mode or owner differs from d.
func (d resolvedAccess) differs(info fs.FileInfo) bool {
	st := info.Sys().(*syscall.Stat_t)
	return d.mode != nil && *d.mode != info.Mode()&modeBits || d.uid != nil && uint32(*d.uid) != st.Uid || d.gid != nil && uint32(*d.gid) != st.Gid
}

// verify returns an error unless the entry has the owner and mode of d. FAT and SMB can ignore both without an error.
func (d resolvedAccess) verify(p *place.Place) error {
	info, err := p.Lstat()
	if err == nil && d.differs(info) {
		return call.Errorf(call.Failed, "the file system ignored the requested owner or mode of %s", p.Path())
	}
	return nil // A program that watches the directory may have taken the file already.
}

// apply sets the specified owner and mode on an open file or directory. The rest stays as it is, except
// that a change of owner clears the setuid bit.
func (d resolvedAccess) apply(f *os.File) error {
	uid, gid := -1, -1
	if d.uid != nil {
		uid = *d.uid
	}
	if d.gid != nil {
		gid = *d.gid
	}
	if uid >= 0 || gid >= 0 {
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	if d.mode == nil {
		return nil
	}
	return f.Chmod(*d.mode)
}

const modeBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

// parseMode reads three or four octal digits.
func parseMode(text string) (fs.FileMode, error) {
	n, err := strconv.ParseUint(text, 8, 16)
	if err != nil || n > 0o7777 {
		return 0, call.Errorf(call.Invalid, "mode %.10q is not valid: expected octal digits, such as 0644", text)
	}
	mode := fs.FileMode(n & 0o777)
	for bit, flag := range map[uint64]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky} {
		if n&bit != 0 {
			mode |= flag
		}
	}
	return mode, nil
}

// octal is the inverse of parseMode, with four digits.
func octal(mode fs.FileMode) string {
	n := uint32(mode.Perm())
	for bit, flag := range map[uint32]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky} {
		if mode&flag != 0 {
			n |= bit
		}
	}
	return fmt.Sprintf("%04o", n)
}

// missing reports whether a path, or a directory above it, does not exist.
func missing(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// dirOrFile opens the file or directory at p, to change its owner or mode. A regular file must pass sole.
func dirOrFile(p *place.Place) (*os.File, fs.FileInfo, error) {
	info, err := p.Lstat()
	if err != nil {
		return nil, nil, err
	}
	if info.IsDir() {
		dir, err := p.Directory()
		if err != nil {
			return nil, nil, err
		}
		defer dir.Close()
		f, err := dir.Open(".")
		if err != nil {
			return nil, nil, err
		}
		info, err = f.Stat()
		if err != nil {
			f.Close()
			return nil, nil, err
		}
		return f, info, nil
	}
	f, info, err := p.File(os.O_RDONLY)
	if err != nil {
		return nil, nil, err
	}
	if err := checkHardLinks(p, info); err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// checkHardLinks refuses a file with several hard links in an untrusted directory, because another user could have
// created this link.
func checkHardLinks(p *place.Place, info fs.FileInfo) error {
	if n := place.Links(info); n > 1 && !p.Trusted {
		return call.Errorf(call.Denied, "%s has %d hard links, and other users can write to a parent directory, so "+
			"it could be a link to anyone's file", p.Path(), n)
	}
	return nil
}
