package vnfs

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"dominion/internal/provision/vnfs/rootfs"
)

// A listing is the part of a manifest that comes from the files.
type listing struct {
	lines   bytes.Buffer
	entries int
	data    int64
	special int // files with holes or extended attributes, which busybox does not restore
}

// list writes a tree as an uncompressed image.
func (im *importer) list(ctx context.Context, top *node, to io.Writer) (*listing, error) {
	l, w := new(listing), rootfs.NewWriter(cancelable(ctx, to))
	err := top.walk(func(e *rootfs.Entry, content io.Reader) error {
		line, err := w.Write(e, im.counted(content))
		l.lines.WriteString(line)
		l.entries++
		if e.Sparse || len(e.Attrs) > 0 {
			l.special++
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	l.data = w.Data
	return l, w.Close()
}

// packImage writes the image of a root file system, and its manifest.
func (im *importer) packImage(ctx context.Context, top *node) error {
	im.dropContainerMarks(top)
	if err := im.resolveACLs(top); err != nil {
		return err
	}
	var l *listing
	sum := rootfs.NewImageSum()
	err := im.s.createFile(path.Join(im.at, rootfs.ImageName), 0o600, time.Time{}, func(f *os.File) (err error) { // it holds secrets
		out := bufio.NewWriterSize(io.MultiWriter(f, sum), 256<<10)
		z := gzip.NewWriter(out) // busybox can unpack gzip
		if l, err = im.list(ctx, top, z); err != nil {
			return err
		}
		return errors.Join(z.Close(), out.Flush())
	})
	if err != nil {
		return err
	}
	return im.writeManifest(sum, l)
}

func (im *importer) writeManifest(sum *rootfs.ImageSum, l *listing) error {
	if l.special > 0 {
		for _, script := range im.s.tarScripts() {
			im.Note("the node script %q unpacks with tar, which loses this image's sparse file holes and extended "+
				"attributes (files affected: %d); use vnfs-unpack, as the example 20-capsule does", script, l.special)
		}
	}
	summary := sum.Summary()
	summary.Entries, summary.Data = l.entries, l.data
	text := io.MultiReader(strings.NewReader(summary.String()), &l.lines)
	return im.s.writeFile(path.Join(im.at, rootfs.ManifestName), text, 0o600, time.Time{})
}

// checkImage compares the image of a copied capsule with its manifest, or writes the manifest if there is none.
func (im *importer) checkImage(ctx context.Context) error {
	image, err := im.s.root.Open(path.Join(im.at, rootfs.ImageName))
	if err != nil {
		return err
	}
	defer image.Close()
	manifest, err := im.s.root.Open(path.Join(im.at, rootfs.ManifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return im.addManifest(ctx, image)
	}
	if err != nil {
		return err
	}
	defer manifest.Close()
	summary, err := rootfs.ReadSummary(bufio.NewReader(manifest))
	if err != nil {
		return err
	}
	sum := rootfs.NewImageSum()
	if _, err := io.Copy(sum, rootfs.Cancelable(ctx, image)); err != nil {
		return err
	}
	return sum.Check(summary)
}

// addManifest describes an image that somebody else has packed, and leaves its bytes as they are.
func (im *importer) addManifest(ctx context.Context, image io.Reader) error {
	sum := rootfs.NewImageSum()
	in := bufio.NewReader(io.TeeReader(image, sum))
	if magic, _ := in.Peek(len(gzipMagic)); string(magic) != gzipMagic { // the capsule's own scripts may know better
		im.Note("%s is not compressed with gzip, so vnfs-unpack cannot unpack it", rootfs.ImageName)
		return nil
	}
	t, err := im.readTar(ctx, in)
	if err == nil {
		err = t.top.each(".", func(_ string, f *file) error { return f.ResolveACLs(nil) })
	}
	if errors.Is(err, rootfs.ErrUnknownName) {
		im.Note("cannot create a manifest for %s: %v; import that file by itself to keep its ACLs",
			rootfs.ImageName, err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", rootfs.ImageName, err)
	}
	l, err := im.list(ctx, t.top, io.Discard)
	if err != nil {
		return err
	}
	return im.writeManifest(sum, l)
}

// tarScripts returns the node scripts that unpack an image with tar alone.
func (s *Store) tarScripts() (names []string) {
	_ = s.walk(scripts, func(name string, info fs.FileInfo) error { // this is only advice
		if info.Mode().IsRegular() && info.Size() < 1<<20 {
			b, _ := s.root.ReadFile(name)
			if bytes.Contains(b, []byte(rootfs.ImageName)) && bytes.Contains(b, []byte("tar -x")) && !bytes.Contains(b, []byte("vnfs-unpack")) {
				names = append(names, name)
			}
		}
		return nil
	})
	return names
}

// Unpack unpacks and verifies the root file system of a capsule as a node does. dir must be empty or missing.
func (s *Store) Unpack(ctx context.Context, name, dir string) (rootfs.Installed, error) {
	c, err := s.Get(name)
	if err != nil {
		return rootfs.Installed{}, err
	}
	if path.Base(c.Image) != rootfs.ImageName {
		return rootfs.Installed{}, fmt.Errorf("capsule %q has no %s", name, rootfs.ImageName)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // it becomes the root of a system
		return rootfs.Installed{}, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return rootfs.Installed{}, err
	}
	if len(entries) > 1 || len(entries) == 1 && entries[0].Name() != "lost+found" {
		return rootfs.Installed{}, fmt.Errorf("%s is not empty; specify a new directory", dir)
	}
	done, err := rootfs.Install(ctx, func(file string) (io.ReadCloser, error) { return s.root.Open(path.Join(folder, name, file)) }, dir)
	if err != nil {
		return done, fmt.Errorf("capsule %q: %w", name, err)
	}
	return done, nil
}
