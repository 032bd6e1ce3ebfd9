package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/prune"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
	"dominion/module"
)

type removeIn struct {
	Path      string `json:"path" doc:"absolute path; a symbolic link is removed, not its target" required:"true" max:"4095"`
	Recursive bool   `json:"recursive" doc:"remove a directory with its content, unless it is or contains a mount, a system directory or Dominion's own files, or contains an account's home"`
	Plan
}

// Removed is the answer of remove.
type Removed struct {
	Changed bool `json:"changed" doc:"whether anything was removed, or would be"`
	Removed int  `json:"removed" doc:"number of entries that were removed, or would be"`
	nextstart.Notice
}

func remove(ctx context.Context, _ *module.Env, in removeIn) (Removed, error) {
	unlock, err := place.Lock(ctx, in.Path, place.Open)
	if err != nil {
		return Removed{}, err
	}
	defer unlock()

	nextstart.NoteRemoval(ctx, in.Path)
	p, err := place.Open(in.Path)
	if missing(err) {
		return Removed{}, nil
	}
	if err != nil {
		return Removed{}, err
	}
	defer p.Close()
	if p.Base == "." {
		return Removed{}, call.Errorf(call.Denied, "%s: cannot remove the root directory, or a path that ends in . or ..", in.Path)
	}
	if _, err := p.Lstat(); missing(err) {
		return Removed{}, nil
	}
	removed, err := prune.Remove(ctx, p, in.Recursive, in.DryRun)
	return Removed{Changed: removed > 0, Removed: removed}, err
}

type mkdirIn struct {
	Path string `json:"path" doc:"absolute path of the directory" required:"true" max:"4095"`
	Access
	Parents bool `json:"parents" doc:"also create the parent directories, with mode 0755"`
	Plan
}

// Made is the answer of mkdir, chmod, chown and link.
type Made struct {
	Changed bool `json:"changed" doc:"whether anything was changed, or would be"`
	nextstart.Notice
}

func mkdir(ctx context.Context, env *module.Env, in mkdirIn) (Made, error) {
	unlock, err := place.Lock(ctx, in.Path, place.Follow)
	if err != nil {
		return Made{}, err
	}
	defer unlock()

	d, err := in.Access.resolve(ctx, env)
	if err != nil {
		return Made{}, err
	}
	made := false
	if in.Parents {
		made, err = parents(ctx, path.Dir(path.Clean(in.Path)), in.DryRun)
		if err != nil || made && in.DryRun {
			return Made{Changed: made}, err
		}
	}
	changed, err := directory(in.Path, d, in.DryRun)
	return Made{Changed: made || changed}, err
}

// parents creates the missing directories of a path.
func parents(ctx context.Context, name string, dry bool) (changed bool, err error) {
	if err := context.Cause(ctx); err != nil {
		return false, err
	}
	p, err := place.Follow(name)
	if err == nil {
		defer p.Close()
		_, err = p.Lstat()
	}
	if !missing(err) || name == "/" {
		return false, err
	}
	above, err := parents(ctx, path.Dir(name), dry)
	if err != nil || above && dry {
		return above, err
	}
	changed, err = directory(name, resolvedAccess{}, dry)
	return above || changed, err
}

// directory creates a directory, or sets the owner and mode of the existing one.
func directory(name string, d resolvedAccess, dry bool) (changed bool, err error) {
	p, err := place.Follow(name)
	if err != nil {
		return false, err
	}
	defer p.Close()
	inherited, err := place.ReadInheritance(p.Dir)
	if err != nil {
		return false, fmt.Errorf("create %s: %w", p.Path(), err)
	}
	info, err := p.Lstat()
	if d.mode != nil && (err != nil || info.Mode()&fs.ModeSetgid != 0) { // mkdir -m keeps an inherited setgid too.
		d.mode = new(*d.mode | inherited.Setgid)
	}

	if missing(err) {
		if dry {
			return true, nil
		}
		// Mode 0700 keeps other users out until the directory has its owner and mode.
		if err = p.Mkdir(0o700); err == nil {
			return true, finishDirectory(p, d, 0o755&^inherited.Denied|inherited.Setgid)
		}
		if errors.Is(err, fs.ErrExist) { // Another machine on a shared file system was first.
			info, err = p.Lstat()
		}
		if err != nil {
			return false, fmt.Errorf("create %s: %w", p.Path(), fileop.Cause(err))
		}
	}

	switch {
	case err != nil:
		return false, err
	case !info.IsDir():
		return false, call.Errorf(call.Conflict, "%s is %s", p.Path(), place.Kind(info.Mode()))
	case !d.differs(info) || dry:
		return d.differs(info), nil
	}
	f, info, err := dirOrFile(p)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if err := d.keep(info).apply(f); err != nil {
		return false, err
	}
	return true, d.verify(p)
}

// finishDirectory sets a new directory's owner and mode.
func finishDirectory(p *place.Place, d resolvedAccess, defaultMode fs.FileMode) error {
	f, info, err := dirOrFile(p)
	if err != nil {
		return err
	}
	defer f.Close()
	if st := info.Sys().(*syscall.Stat_t); st.Uid != uint32(os.Geteuid()) {
		return call.Errorf(call.Conflict, "create %s: another process replaced it while it was being created", p.Path())
	}

	whole := resolvedAccess{cmp.Or(d.mode, &defaultMode), d.uid, d.gid}
	if err := whole.apply(f); err != nil {
		return fmt.Errorf("create %s: %w", p.Path(), err)
	}
	if err := d.verify(p); err != nil {
		return err
	}
	return p.Sync()
}

// keep adds a directory's current mode to d if d has none, because chown can clear mode bits.
func (d resolvedAccess) keep(info fs.FileInfo) resolvedAccess {
	if d.mode == nil && info.IsDir() {
		d.mode = new(info.Mode() & modeBits)
	}
	return d
}
