package vnfs

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"syscall"

	"dominion/internal/provision/vnfs/rootfs"
)

// A scanner reads a directory into a tree. The files are read later, while its root is still open.
type scanner struct {
	*tree
	root   *os.Root
	device uint64
	files  map[rootfs.Inode]*file
	mounts []string // directories whose contents were left out
}

// scan reads a directory, without the contents of the file systems that are mounted below it.
func scan(ctx context.Context, root *os.Root) (*scanner, error) {
	dir, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	e, inode, err := rootfs.Stat(dir, ".")
	if err != nil {
		return nil, err
	}
	s := &scanner{tree: newTree(), root: root, device: inode.Device, files: make(map[rootfs.Inode]*file)}
	s.top.file = &file{Entry: *e}
	return s, s.scanDir(ctx, dir, ".", s.top)
}

func (s *scanner) scanDir(ctx context.Context, dir *os.File, dirName string, parent *node) error {
	names, err := dir.Readdirnames(0)
	if err != nil {
		return err
	}
	for _, base := range names {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		name := path.Join(dirName, base)
		e, inode, err := rootfs.Stat(dir, base)
		if errors.Is(err, rootfs.ErrSocket) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%.200q: %w", name, err)
		}
		n, err := s.put(parent, base, s.fileOf(name, e, inode))
		switch {
		case err != nil || e.Type != tar.TypeDir:
		case inode.Device != s.device:
			s.mounts = append(s.mounts, name)
		default:
			err = s.descend(ctx, dir, name, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) descend(ctx context.Context, parent *os.File, name string, n *node) error {
	dir, err := rootfs.OpenAt(parent, path.Base(name), os.O_RDONLY|syscall.O_DIRECTORY)
	if err != nil {
		return fmt.Errorf("%.200q: %w", name, err)
	}
	defer dir.Close()
	return s.scanDir(ctx, dir, name, n)
}

// fileOf returns the same file for all names of a hard link.
func (s *scanner) fileOf(name string, e *rootfs.Entry, inode rootfs.Inode) *file {
	if f := s.files[inode]; f != nil && e.Type != tar.TypeDir {
		return f
	}
	f := &file{Entry: *e}
	f.open = func() (io.ReadCloser, error) {
		in, err := s.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			return nil, err
		}
		return readCloser{f.Content(in), in}, nil // a file that grows meanwhile is cut
	}
	s.files[inode] = f
	return f
}
