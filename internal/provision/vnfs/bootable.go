package vnfs

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path"

	"dominion/internal/provision/vnfs/rootfs"
	"dominion/internal/sys/fileop"
)

// initPaths are those of boot/initramfs/init, in its order.
var initPaths = []string{"/sbin/init", "/usr/lib/systemd/systemd", "/init"}

const squashfsMagic = "hsqs"

// checkInit refuses a root file system that the initramfs cannot start. That takes the first of initPaths that is
// executable or a symbolic link.
func checkInit(top *node) error {
	above := top.parent // Absolute links begin at top, which may be a folder of the source.
	top.parent = nil
	defer func() { top.parent = above }()

	for _, name := range initPaths {
		dir, err := top.find("." + path.Dir(name))
		if err != nil {
			continue
		}
		entry := dir.children[path.Base(name)]
		if entry == nil {
			continue
		}
		if program, err := dir.find(path.Base(name)); err == nil && program.isProgram() {
			return nil
		}
		if entry.Type == tar.TypeSymlink {
			return fmt.Errorf("%w: %s is a link to %.200q, which is not a program in the image; install an init "+
				"system in it, such as systemd", ErrUnbootable, name, entry.Link)
		}
	}
	return fmt.Errorf("%w: none of %q is a program; install an init system in it, such as systemd",
		ErrUnbootable, initPaths)
}

func (f *file) isProgram() bool { return f.Type == tar.TypeReg && f.Size > 0 && f.Mode&0o111 != 0 }

// checkBootable checks each image of a copied capsule.
func (im *importer) checkBootable(ctx context.Context, top *node) error {
	for _, name := range imageNames {
		if top.children[name] == nil {
			continue
		}
		if err := im.checkImageFile(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (im *importer) checkImageFile(ctx context.Context, name string) error {
	f, err := im.s.root.Open(path.Join(im.at, name))
	if err != nil {
		return fmt.Errorf("%w: nodes cannot fetch it: %v", ErrUnbootable, fileop.Cause(err))
	}
	defer f.Close()

	in := bufio.NewReader(rootfs.Cancelable(ctx, f))
	magic, err := in.Peek(len(squashfsMagic))
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case len(magic) == 0:
		return fmt.Errorf("%w: the file is empty; build it again", ErrUnbootable)
	case name == perceusImage: // Only the capsule's own scripts know its format.
		return nil
	case name != squashfsImage:
		return checkTar(ctx, in)
	case string(magic) != squashfsMagic:
		return fmt.Errorf("%w: the file is not a SquashFS; build it again", ErrUnbootable)
	}
	return nil
}

// checkTar is checkInit for a tar, of which it keeps only the names.
func checkTar(ctx context.Context, in io.Reader) error {
	plain, err := decompress(ctx, in)
	if errors.Is(err, exec.ErrNotFound) { // It has the right magic number, and only the nodes need the program.
		return nil
	}
	if err != nil {
		return err
	}
	defer plain.Close()

	t, r := newTree(), rootfs.NewReader(plain)
	for {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			return checkInit(t.top)
		}
		if err == nil {
			err = t.add(&file{Entry: *e})
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnbootable, err)
		}
	}
}
