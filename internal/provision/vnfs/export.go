package vnfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"dominion/internal/provision/vnfs/rootfs"
)

// Compression is how Export compresses.
type Compression int

// The compressions.
const (
	Zstd Compression = iota
	Gzip
	Plain
)

// Export writes a capsule as a tar that Import reads.
func (s *Store) Export(ctx context.Context, name string, to io.Writer, c Compression) error {
	return s.export(ctx, name, to, c, func(*node) {})
}

// ExportPerceus writes a capsule as the tar that Perceus compresses with bzip2. It omits vnfs.img if the
// capsule has the rootfs that the image is built from, unless Import has packed that folder: only the images of such a
// capsule have its owners and modes.
func (s *Store) ExportPerceus(ctx context.Context, name string, to io.Writer) error {
	return s.export(ctx, name, to, Plain, func(top *node) {
		if root := top.children[rootFolder]; root != nil && root.children != nil && !hasAny(top, rootfs.ImageName) {
			maps.DeleteFunc(top.children, func(file string, n *node) bool { return n.children == nil && strings.HasPrefix(file, perceusImage) })
		}
	})
}

// export lets prune remove files from the capsule's tree before it is written.
func (s *Store) export(ctx context.Context, name string, to io.Writer, c Compression, prune func(top *node)) (err error) {
	if _, err := s.Get(name); err != nil {
		return err
	}
	var out io.WriteCloser
	switch c {
	case Gzip:
		out = gzip.NewWriter(to)
	case Plain:
		out = plain{to}
	default:
		z, err := zstd.NewWriter(to)
		if err != nil {
			return fmt.Errorf("export capsule %q: %w", name, err)
		}
		out = z
	}
	root, err := s.root.OpenRoot(path.Join(folder, name))
	if err != nil {
		return fmt.Errorf("export capsule %q: %w", name, err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	found, err := scan(ctx, root)
	if err == nil {
		prune(found.top)
		err = writeTar(found.top, cancelable(ctx, out))
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return fmt.Errorf("export capsule %q: %w", name, err)
	}
	return nil
}

func writeTar(top *node, to io.Writer) error {
	w := rootfs.NewWriter(to)
	err := top.walk(func(e *rootfs.Entry, content io.Reader) error {
		_, err := w.Write(e, content)
		return err
	})
	if err != nil {
		return err
	}
	return w.Close()
}

type plain struct{ io.Writer }

func (plain) Close() error { return nil }
