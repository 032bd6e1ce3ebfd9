package prune

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// Remove removes a file or a directory, and returns the number of entries. It removes nothing if a part must stay.
func Remove(ctx context.Context, p *place.Place, isRecursive, isDry bool) (int, error) {
	check := remover{recursive: isRecursive, dry: true}
	if info, err := p.Lstat(); err == nil && info.IsDir() && isRecursive {
		g, err := newGuard(ctx, account.Machine{}, "")
		if err != nil {
			return 0, err
		}
		delete(g.homes, p.Path()) // The caller has named this home itself.
		check.guard = &g
	}
	if err := check.run(ctx, p); err != nil {
		return 0, err
	}
	if isDry {
		return check.removed, nil
	}

	r := remover{recursive: isRecursive}
	err := r.run(ctx, p)
	if err == nil {
		err = p.Sync()
	}
	return r.removed, err
}

// CheckHome returns an error unless another program may delete or move the home of an account. It may be missing.
func CheckHome(ctx context.Context, m account.Machine, u account.User) error {
	p, err := place.Follow(m.LocateHome(u))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer p.Close()

	g, err := newGuard(ctx, m, u.Name)
	if err != nil {
		return err
	}
	check := remover{guard: &g, recursive: true, dry: true}
	return check.run(ctx, p)
}

// remover removes a tree, or counts what it would remove.
type remover struct {
	mount          place.Mount // mount is that of the tree's parent directory.
	guard          *guard      // guard is nil unless this pass checks a directory with its content.
	recursive, dry bool
	removed        int
}

func (r *remover) run(ctx context.Context, p *place.Place) (err error) {
	if r.mount, err = place.MountOf(p.Dir); err != nil {
		return err
	}
	return r.remove(ctx, p, 0)
}

func refuseRemoval(p *place.Place, what string) error {
	return call.Errorf(call.Denied, "cannot remove %s: it is %s", p.Path(), what)
}

func (r *remover) remove(ctx context.Context, p *place.Place, depth int) error {
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("failed after removing %d entries: %w", r.removed, err)
	}
	info, err := p.Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // another process has removed it
	}
	if err != nil {
		return err
	}
	if r.guard != nil {
		if why := r.guard.explainEntry(p, info); why != "" {
			return refuseRemoval(p, why)
		}
	}
	if info.IsDir() {
		if err := r.contents(ctx, p, depth); err != nil {
			return err
		}
	}
	if r.dry {
		if isMounted, _ := p.IsMountPoint(); isMounted { // After an error, the kernel still refuses the removal.
			return refuseRemoval(p, "a mount point")
		}
	} else {
		if err := p.Dir.Remove(p.Base); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove %s: %w", p.Path(), fileop.Cause(err))
		}
	}
	r.removed++
	return nil
}

// contents empties a directory.
func (r *remover) contents(ctx context.Context, p *place.Place, depth int) error {
	if depth > maxDepth {
		return call.Errorf(call.Failed, "%s: directories are nested more than %d levels deep", p.Path(), maxDepth)
	}
	dir, err := p.Directory()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	here, err := place.MountOf(dir)
	if err != nil {
		return err
	}
	if here != r.mount {
		return refuseRemoval(p, "a mount point")
	}
	if r.guard != nil && isStateDirectory(dir.FS()) {
		return refuseRemoval(p, ownFiles)
	}
	f, err := dir.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		names, err := f.Readdirnames(512)
		if len(names) > 0 && !r.recursive {
			return call.Errorf(call.Failed, "%s is not empty; use recursive=true to remove it with its contents",
				p.Path())
		}
		for _, name := range names {
			child, err := place.In(dir, name)
			if err == nil {
				err = r.remove(ctx, child, depth+1)
			}
			if err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
