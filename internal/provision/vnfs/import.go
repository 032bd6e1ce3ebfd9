package vnfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision/boot"
	"dominion/internal/provision/vnfs/rootfs"
)

// Import holds the inputs of Store.Import.
type Import struct {
	// Source is a directory, or a tar that may be compressed. It holds a root file system, a saved container
	// image or a capsule. Required.
	Source string
	// Stdin, if not nil, is read when Source is "-".
	Stdin io.Reader
	// Image chooses among several container images in Source, by tag, platform or ID.
	Image string
	// Kernel and Initramfs, if set, name files that replace the source's own for the provisioning boot.
	Kernel, Initramfs string
	// KernelArgs, if set, replace the source's own. Unless those are kept, boot.PanicLine is added.
	KernelArgs string
	// BuildPair, if not nil, is called for a root file system that has kernel modules. The directory root has its
	// kernels, modules and firmware. BuildPair may write a kernel and an initramfs into the directory capsule.
	BuildPair func(root, capsule string) error
	// Progress, if not nil, is called often with the bytes processed so far.
	Progress func(bytes int64)
	// Note, if not nil, is told what the user should know about the result.
	Note func(format string, args ...any)
}

// Import creates a capsule, which stays invisible until it is complete. Errors wrap ErrName, ErrExists,
// ErrSource or ErrUnbootable, or come from reading and writing.
func (s *Store) Import(ctx context.Context, name string, in Import) (Capsule, error) {
	at, end, err := s.claim(name)
	if err != nil {
		return Capsule{}, err
	}
	if err := s.build(ctx, at, in); err != nil {
		return Capsule{}, errors.Join(fmt.Errorf("import %s: %w", in.Source, err), end(false))
	}
	return s.finish(name, end)
}

// An importer fills one directory with a capsule.
type importer struct {
	Import
	s         *Store
	at        string
	spool     *os.File // holds the contents of a tar until all its entries are known
	spooled   int64
	processed int64
	accounts  map[account]uint32
}

// build fills a directory with a capsule.
func (s *Store) build(ctx context.Context, at string, in Import) (err error) {
	im := &importer{Import: in, s: s, at: at, accounts: make(map[account]uint32)}
	if im.Note == nil {
		im.Note = func(string, ...any) {}
	}
	spool := path.Join(at, temp+"spool")
	if im.spool, err = s.root.OpenFile(spool, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return err
	}
	defer im.spool.Close()
	if err := s.root.Remove(spool); err != nil { // its space is freed even if the import is killed
		return err
	}
	if err := im.importSource(ctx); err != nil {
		return err
	}
	for _, given := range []struct{ from, name string }{{in.Kernel, kernelName}, {in.Initramfs, initramfsName}} {
		if given.from == "" {
			continue
		}
		if err := s.takeFile(given.from, path.Join(at, given.name)); err != nil {
			return err
		}
	}
	args := path.Join(at, ArgsName)
	if _, err := s.root.Lstat(args); err == nil && in.KernelArgs == "" {
		return nil
	}
	return s.replaceFile(args, strings.NewReader(in.KernelArgs+boot.PanicLine))
}

// takeFile copies an outside file into STATEDIR, replacing any of that name.
func (s *Store) takeFile(from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	return s.replaceFile(to, f)
}

func (s *Store) replaceFile(to string, content io.Reader) error {
	if err := s.root.Remove(to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.writeFile(to, content, 0o644, time.Time{})
}

func (im *importer) importSource(ctx context.Context) error {
	in := im.Stdin
	if im.Source != "-" || in == nil {
		f, err := os.Open(im.Source)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return im.importDir(ctx)
		}
		in = f
	}
	t, err := im.readTar(ctx, in)
	if err != nil {
		return err
	}
	return im.importTree(ctx, t)
}

func (im *importer) importDir(ctx context.Context) error {
	root, err := os.OpenRoot(im.Source)
	if err != nil {
		return err
	}
	defer root.Close()
	found, err := scan(ctx, root)
	if err != nil {
		return err
	}
	slices.Sort(found.mounts)
	for _, name := range found.mounts {
		if !slices.Contains([]string{"dev", "proc", "run", "sys"}, name) {
			im.Note("skipping the files in %q, because it is a different file system", name)
		}
	}
	return im.importTree(ctx, found.tree)
}

func (im *importer) importTree(ctx context.Context, t *tree) (err error) {
	top := im.unwrap(t.top)
	if isContainer(top) {
		if t, err = im.flatten(ctx, top); err != nil {
			return err
		}
		top = t.top
	} else if im.Image != "" {
		return errors.New("--image selects a saved container image, but the source contains none")
	}
	switch {
	case isRoot(top):
		if err := checkInit(top); err != nil {
			return err
		}
		if err := im.buildPair(ctx, top); err != nil {
			return err
		}
		return im.packImage(ctx, top)
	case !isCapsule(top):
		return fmt.Errorf("%w: the top level contains %s; a root file system must contain etc, and usr or bin",
			ErrSource, shown(top.names()))
	case t.twice != "":
		return fmt.Errorf("the capsule contains the file %.200q twice", t.twice)
	}
	return im.importCapsule(ctx, top)
}

// unwrap returns the folder that holds the source's content: the top, its only folder, or rootfs as in an image of LXC.
func (im *importer) unwrap(top *node) *node {
	for n, name := top, ""; n != nil; {
		if isRoot(n) || isCapsule(n) || isContainer(n) {
			if n != top {
				im.Note("importing the directory %q of the source", name)
			}
			return n
		}
		next := rootFolder
		if len(n.children) == 1 {
			next = n.names()[0]
		}
		n, name = n.children[next], path.Join(name, next)
	}
	return top
}

func isRoot(top *node) bool {
	return top.children["etc"] != nil && (top.children["usr"] != nil || top.children["bin"] != nil)
}

func isCapsule(top *node) bool { return !isRoot(top) && hasAny(top, ListParts()...) }

func hasAny(dir *node, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return dir.children[name] != nil })
}

// shown lists names for a message.
func shown(names []string) string {
	const most = 8
	if len(names) == 0 {
		return "no files"
	}
	if len(names) > most {
		return fmt.Sprintf("%q and %d more", names[:most], len(names)-most)
	}
	return fmt.Sprintf("%q", names)
}

// counted reports the bytes of a reader as progress.
func (im *importer) counted(r io.Reader) io.Reader {
	if im.Progress == nil {
		return r
	}
	return io.TeeReader(r, writerFunc(func(p []byte) (int, error) {
		im.processed += int64(len(p))
		im.Progress(im.processed)
		return len(p), nil
	}))
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// cancelable returns a writer that fails once ctx has ended.
func cancelable(ctx context.Context, w io.Writer) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return w.Write(p)
	})
}

// importCapsule copies a capsule, and makes sure that nodes can unpack and start its root file system.
func (im *importer) importCapsule(ctx context.Context, top *node) error {
	for name := range top.children {
		if strings.HasPrefix(name, temp) {
			delete(top.children, name)
		}
	}
	root, lacksImage := top.children[rootFolder], lacksPerceusImage(top)
	if lacksImage {
		delete(top.children, perceusImage)
	}
	hasRoot, hasImage := root != nil && isRoot(root), hasAny(top, imageNames...)
	if lacksImage && !hasRoot && !hasImage {
		return fmt.Errorf("the capsule's %s is empty or missing, and it has no root file system in %s/ to build it "+
			"from; import the root file system instead: dominion vnfs import DIR NAME", perceusImage, rootFolder)
	}
	pack := hasRoot && !hasImage
	if pack || hasRoot && lacksImage {
		if err := checkInit(root); err != nil {
			return fmt.Errorf("%s: %w", rootFolder, err)
		}
	}
	if pack {
		delete(top.children, rootfs.ManifestName)
	}
	err := im.s.writeTree(top, im.at, func(e *rootfs.Entry, content io.Reader) io.Reader {
		e.Mode = e.Mode&0o755 | 0o400
		return rootfs.Cancelable(ctx, im.counted(content))
	})
	if err == nil && lacksImage && hasRoot {
		err = im.packPerceusImage(ctx, root)
	}
	switch {
	case err != nil:
		return err
	case pack: // the copy has lost owners, devices and attributes
		im.Note("packing the directory %q of the capsule into %s", rootFolder, rootfs.ImageName)
		return im.packImage(ctx, root)
	}
	if err := im.checkBootable(ctx, top); err != nil || top.children[rootfs.ImageName] == nil {
		return err
	}
	return im.checkImage(ctx)
}
