package place

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"

	"dominion/internal/sys/turn"
)

// Lock waits until no other call changes a path, or anything above or below it; see [turn.Lock]. open is Open or
// Follow, whichever the caller uses next. It opens the path only afterwards, since the other call may replace it.
func Lock(ctx context.Context, name string, open func(string) (*Place, error)) (unlock func(), _ error) {
	if !path.IsAbs(name) { // The caller gets the error from open.
		return func() {}, nil
	}
	return LockAll(ctx, []string{name}, open)
}

// LockAll is Lock for several absolute paths at once, and for other things of [turn.Lock].
func LockAll(
	ctx context.Context, names []string, open func(string) (*Place, error), others ...string,
) (unlock func(), _ error) {
	resolveAll := func() (paths []string) {
		for _, name := range names {
			paths = append(paths, ResolvePath(name, open))
		}
		return paths
	}

	for {
		locked := resolveAll()
		unlock, err := turn.Lock(ctx, slices.Concat(locked, others)...)
		if err != nil || slices.EqualFunc(resolveAll(), locked, turn.IsWithin) {
			return unlock, err
		}
		unlock() // A link on the way has changed during the wait.
	}
}

// ListNames returns absolute paths as they are written, and as Lock resolves them with Open and with Follow.
func ListNames(paths ...string) (names []string) {
	for _, name := range paths {
		names = append(names, name, ResolvePath(name, Open), ResolvePath(name, Follow))
	}
	return names
}

// ResolvePath returns a path without links, as far as the walk gets. So a call that has to create directories locks the
// first of them.
func ResolvePath(name string, open func(string) (*Place, error)) string {
	p, err := open(name)
	if err == nil {
		defer p.Close()
		return p.path
	}
	if stop, ok := errors.AsType[*fs.PathError](err); ok {
		return stop.Path
	}
	return name
}
