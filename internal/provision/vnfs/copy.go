package vnfs

import (
	"archive/tar"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision/vnfs/rootfs"
)

// randomText returns a unique part for a name.
func randomText() string { return strings.ToLower(rand.Text()) }

// walk visits everything below a directory except directories. Unlike fs.WalkDir it takes names in any encoding.
func (s *Store) walk(dir string, visit func(name string, info fs.FileInfo) error) error {
	f, err := s.root.Open(dir)
	if err != nil {
		return err
	}
	names, err := f.Readdirnames(0)
	f.Close()
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		name = path.Join(dir, name)
		info, err := s.root.Lstat(name)
		switch {
		case err != nil:
		case info.IsDir():
			err = s.walk(name, visit)
		default:
			err = visit(name, info)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copyTree copies a directory of STATEDIR into an existing one.
func (s *Store) copyTree(ctx context.Context, from, to string) error {
	root, err := s.root.OpenRoot(from)
	if err != nil {
		return err
	}
	defer root.Close()
	found, err := scan(ctx, root)
	if err != nil {
		return err
	}
	return s.writeTree(found.top, to, func(_ *rootfs.Entry, content io.Reader) io.Reader { return rootfs.Cancelable(ctx, content) })
}

// writeTree writes the directories, files and links of a capsule into an existing directory. It ignores owners,
// devices and setuid bits, since nodes fetch only contents. adapt may change each entry and its reader.
func (s *Store) writeTree(top *node, to string, adapt func(e *rootfs.Entry, content io.Reader) io.Reader) error {
	return top.walk(func(e *rootfs.Entry, content io.Reader) error {
		content = adapt(e, content)
		at, mode := path.Join(to, e.Name), fs.FileMode(e.Mode).Perm()
		switch e.Type {
		case tar.TypeDir:
			return s.root.MkdirAll(at, mode|0o700)
		case tar.TypeReg:
			return s.createFile(at, mode, e.ModTime, func(f *os.File) error { return e.WriteContent(f, content) })
		case tar.TypeSymlink:
			return s.root.Symlink(e.Link, at)
		case tar.TypeLink:
			if err := s.root.Link(path.Join(to, e.Link), at); !errors.Is(err, fs.ErrNotExist) { // else it links to a device
				return err
			}
		}
		return nil
	})
}

// writeFile creates a file with the bytes of a reader.
func (s *Store) writeFile(at string, from io.Reader, mode fs.FileMode, modified time.Time) error {
	return s.createFile(at, mode, modified, func(f *os.File) error {
		_, err := io.Copy(f, from)
		return err
	})
}

// createFile creates a file, lets fill write it, and syncs it.
func (s *Store) createFile(at string, mode fs.FileMode, modified time.Time, fill func(*os.File) error) error {
	f, err := s.root.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = fill(f)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil && !s.isScratch {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if modified.IsZero() {
		return nil
	}
	if err := s.root.Chtimes(at, modified, modified); err != nil {
		return fmt.Errorf("set the modification time of %s: %w", at, err)
	}
	return nil
}
