package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// Limits of a walk, which holds the names and a descriptor of each directory that it is in.
const (
	maxDepth = 512
	maxNames = 1_000_000
)

// The reasons for which a file stays.
const (
	mounted  = "something is mounted there"
	ownFiles = "Dominion's own"
)

// walk is one pass over a destination.
type walk struct {
	*Tree
	obstacles, extra bool // These say what the pass deletes.
	isDry            bool
	visit            func(name string) // visit gets each deleted path. It may be nil.

	mount    place.Mount // mount is that of the top directory.
	first    error       // first is the first failure. The other files go on.
	failures int
}

func (w *walk) run(ctx context.Context, top *place.Place) error {
	dir, err := top.Directory()
	if w.isDry && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()

	info, err := dir.Stat(".")
	if err != nil {
		return err
	}
	if err := w.guard.checkTop(top.Path(), info); err != nil { // It may have been replaced since NewTree.
		return err
	}
	if w.mount, err = place.MountOf(dir); err != nil {
		return err
	}

	w.fail(".", w.pruneDirectory(ctx, dir, "."))
	if w.failures > 1 {
		w.first = fmt.Errorf("%w, and %d more failures", w.first, w.failures-1)
	}
	return cmp.Or(context.Cause(ctx), w.first)
}

// fail notes an error about a path, unless it is nil or another process has removed the file.
func (w *walk) fail(name string, err error) {
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return
	}
	if w.failures++; w.first == nil {
		w.first = fmt.Errorf("delete in %s: %s: %v", w.Report.Pruned, printable(name), fileop.Cause(err))
	}
}

// pruneDirectory visits a directory that the manifest has.
func (w *walk) pruneDirectory(ctx context.Context, dir *os.Root, name string) error {
	before, err := dir.Stat(".")
	if err != nil {
		return err
	}
	names, err := listNames(dir)
	if err != nil {
		return err
	}
	if w.extra && !w.isDry {
		if err := checkComplete(names, w.children[name]); err != nil {
			return err
		}
	}

	hasChanged := false
	for _, base := range names {
		if ctx.Err() != nil {
			break
		}
		below := path.Join(name, base)
		isGone, err := w.pruneEntry(ctx, dir, below, w.children[name][base])
		w.fail(below, err)
		hasChanged = hasChanged || isGone
	}
	if !hasChanged || w.isDry {
		return nil
	}

	if name != "." { // The copy has given it the time of the source. Only its owner can restore that.
		_ = dir.Chtimes(".", before.ModTime(), before.ModTime())
	}
	return syncDirectory(dir)
}

// checkComplete fails unless a directory lists each name of the source. A file system that ignores case lists a copied
// file under its old spelling, which would be deleted.
func checkComplete(names []string, wanted map[string]blob.Type) error {
	missing := ""
	for name := range wanted {
		if _, found := slices.BinarySearch(names, name); !found {
			missing = max(missing, name)
		}
	}
	if missing != "" {
		return fmt.Errorf("%q is missing after the copy, so nothing in this directory was deleted", missing)
	}
	return nil
}

// pruneEntry visits one name in a directory of the manifest. wanted is empty if the manifest lacks the name.
func (w *walk) pruneEntry(ctx context.Context, dir *os.Root, name string, wanted blob.Type) (isGone bool, _ error) {
	if wanted == "" && w.extra {
		return w.delete(ctx, dir, name)
	}
	if wanted == "" || wanted != blob.Dir && !w.obstacles {
		return false, nil
	}

	at, info, err := findEntry(dir, name)
	if err != nil {
		return false, err
	}
	if w.obstacles && IsObstacle(info.Mode(), wanted) {
		if isGone, err = w.delete(ctx, dir, name); err == nil && !isGone {
			err = fmt.Errorf("the source has a %s at this path, but the destination is %s that is protected from "+
				"deletion or contains protected files",
				wanted, place.Kind(info.Mode()))
		}
		return isGone, err
	}
	if !info.IsDir() || w.spare.Match(name, true) {
		return false, nil
	}

	below, err := w.enter(at, name)
	if below == nil {
		return false, err
	}
	defer below.Close()
	return false, w.pruneDirectory(ctx, below, name)
}

// delete deletes a file, or a directory with all that may be deleted in it.
func (w *walk) delete(ctx context.Context, dir *os.Root, name string) (isGone bool, _ error) {
	at, info, err := findEntry(dir, name)
	if err != nil || w.spare.Match(name, info.IsDir()) {
		return errors.Is(err, fs.ErrNotExist), err
	}
	why := w.guard.explainEntry(at, info)
	if strings.HasPrefix(at.Base, place.DraftPrefix) {
		why = "a temporary file of Dominion"
	}
	if isMounted, err := at.IsMountPoint(); err != nil {
		return errors.Is(err, fs.ErrNotExist), err
	} else if isMounted {
		why = mounted
	}
	if why != "" {
		w.noteSpared(name, why)
		return false, nil
	}

	start := w.markList()
	if info.IsDir() {
		if isEmpty, err := w.deleteContent(ctx, at, name); !isEmpty {
			return false, err
		}
		name += "/"
	}
	if !w.isDry {
		if err := dir.Remove(at.Base); err != nil {
			return errors.Is(err, fs.ErrNotExist), err
		}
	}
	if w.visit != nil {
		w.visit(name)
	}
	w.cutList(start)
	w.noteDeleted(name)
	return true, nil
}

func (w *walk) deleteContent(ctx context.Context, at *place.Place, name string) (isEmpty bool, _ error) {
	dir, err := w.enter(at, name)
	if dir == nil {
		return false, err
	}
	defer dir.Close()
	names, err := listNames(dir)
	if err != nil {
		return false, err
	}

	isEmpty = true
	for _, base := range names {
		if ctx.Err() != nil {
			return false, nil
		}
		isGone, err := w.delete(ctx, dir, name+"/"+base)
		w.fail(name+"/"+base, err)
		isEmpty = isEmpty && isGone
	}
	if isEmpty || w.isDry {
		return isEmpty, nil
	}
	return false, syncDirectory(dir)
}

// enter opens a directory. It returns nil for one whose content must stay. It examines the open directory, since the
// name may have been given to another one.
func (w *walk) enter(at *place.Place, name string) (*os.Root, error) {
	if strings.Count(name, "/") >= maxDepth {
		return nil, fmt.Errorf("directories are nested more than %d levels deep", maxDepth)
	}
	dir, err := at.Directory()
	if err != nil {
		return nil, err
	}
	why, err := w.explainDirectory(dir)
	if why == "" && err == nil {
		return dir, nil
	}

	dir.Close()
	if why != "" {
		w.noteSpared(name, why)
	}
	return nil, err
}

// explainDirectory says why the content of a directory must stay, or returns "".
func (w *walk) explainDirectory(dir *os.Root) (string, error) {
	mount, err := place.MountOf(dir)
	if err != nil {
		return "", err
	}
	if mount != w.mount {
		return mounted, nil
	}
	info, err := dir.Stat(".")
	if err != nil {
		return "", err
	}
	if isStateDirectory(dir.FS()) {
		return ownFiles, nil
	}
	return w.guard.explain(info), nil
}

func findEntry(dir *os.Root, name string) (*place.Place, fs.FileInfo, error) {
	at, err := place.In(dir, path.Base(name))
	if err != nil {
		return nil, nil, err
	}
	info, err := at.Lstat()
	return at, info, err
}

// listNames returns sorted names, so that machines with the same files give the same report.
func listNames(dir *os.Root) ([]string, error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()

	names, err := f.Readdirnames(maxNames + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(names) > maxNames {
		return nil, fmt.Errorf("the directory contains more than %d files", maxNames)
	}
	slices.Sort(names)
	return names, nil
}

func syncDirectory(dir *os.Root) error {
	at, err := place.In(dir, ".")
	if err != nil {
		return err
	}
	return at.Sync()
}
