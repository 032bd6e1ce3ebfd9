package copysource

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/filepattern"
)

// Tree is the source of a copy: a file, or a directory with its content.
type Tree struct {
	// Top is the local path. It is the only symbolic link that is followed. Required.
	Top string
	// Exclude has the patterns of the files to leave out, as for rsync --exclude.
	Exclude []string
	// Unreadable gets each error of a file, and returns nil to go on without that file. Required.
	Unreadable func(path string, err error) error

	// LeftOut has the paths of the devices, sockets and FIFOs that Walk has passed over.
	LeftOut []string

	hasFiles bool // hasFiles reports whether Walk has taken a file or a link below the top.
}

// Walk passes the entries of the manifest to take, in order, and without digests or owners. It opens no file, and no
// excluded directory.
func (t *Tree) Walk(take func(path string, e blob.Entry, info fs.FileInfo) error) error {
	excludes, err := filepattern.ParseExcludes(t.Exclude)
	if err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	if t.Top, err = filepath.EvalSymlinks(t.Top); err != nil {
		return err
	}

	return filepath.WalkDir(t.Top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return t.Unreadable(name, err)
		}
		var skip error
		if d.IsDir() {
			skip = fs.SkipDir
		}

		below, isTop := t.locate(name), name == t.Top
		if isTop && !d.IsDir() && excludes.Match(d.Name(), false) {
			return call.Errorf(call.Invalid, "%s is excluded, so there is nothing to copy", name)
		}
		if !isTop && excludes.Match(below, d.IsDir()) {
			return skip
		}

		e, info, err := readEntry(name, d)
		if err != nil {
			if err := t.Unreadable(name, err); err != nil {
				return err
			}
			return skip
		}
		if e.Type == "" {
			t.LeftOut = append(t.LeftOut, name)
			return nil
		}
		e.Path = below
		t.hasFiles = t.hasFiles || !isTop && !d.IsDir()
		return take(name, e, info)
	})
}

// readEntry returns an entry without a path. Its type is empty if a manifest cannot have such a file.
func readEntry(name string, d fs.DirEntry) (e blob.Entry, info fs.FileInfo, err error) {
	if info, err = d.Info(); err != nil {
		return e, nil, err
	}
	e.Mode, e.Mtime = uint32(info.Mode().Perm()), info.ModTime().UnixNano()
	if info.Mode()&fs.ModeSticky != 0 {
		e.Mode |= 0o1000
	}

	switch {
	case info.Mode().IsRegular():
		e.Type, e.Size, e.Sparse = blob.File, info.Size(), blob.Sparse(info)
	case d.IsDir():
		e.Type = blob.Dir
	case info.Mode()&fs.ModeSymlink != 0:
		e = blob.Entry{Type: blob.Link}
		e.Target, err = os.Readlink(name)
	}
	return e, info, err
}

// locate returns a path of the walk as the manifest has it.
func (t *Tree) locate(name string) string {
	below, _ := filepath.Rel(t.Top, name) // The walk has joined the two.
	return filepath.ToSlash(below)
}

// ListSpared returns the field spare for a copy that deletes. The patterns cover what Walk has excluded or left out. It
// fails if Walk has found no files.
func (t *Tree) ListSpared() ([]string, error) {
	if !t.hasFiles {
		return nil, call.Errorf(call.Invalid, "%s has no files to copy, so the destination would be emptied", t.Top)
	}

	patterns := slices.Clone(t.Exclude)
	for _, name := range t.LeftOut {
		patterns = append(patterns, filepattern.QuoteExclude(t.locate(name)))
	}
	if _, err := filepattern.ParseExcludes(patterns); err != nil {
		return nil, call.Errorf(call.Invalid,
			"protect the devices, sockets and FIFOs of %s from deletion: %v", t.Top, err)
	}
	return patterns, nil
}
