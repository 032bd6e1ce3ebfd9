package vnfs

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"dominion/internal/provision/vnfs/rootfs"
)

// ArgsName is the file with a capsule's kernel arguments.
const ArgsName = "kernel_args"

// kernelDirs has the directories from which a kernel and its initramfs are built.
const kernelDirs = "boot lib/modules usr/lib/modules lib/firmware usr/lib/firmware etc/alternatives " +
	"etc/modprobe.d lib/modprobe.d usr/lib/modprobe.d usr/local/lib/modprobe.d " +
	"etc/depmod.d lib/depmod.d usr/lib/depmod.d usr/local/lib/depmod.d"

// buildPair calls BuildPair with a temporary copy of kernelDirs.
func (im *importer) buildPair(ctx context.Context, top *node) (err error) {
	hasFiles := func(name string) bool {
		dir, err := top.find(name)
		return err == nil && len(dir.children) > 0
	}
	if im.BuildPair == nil || !hasFiles("lib/modules") && !hasFiles("usr/lib/modules") {
		return nil
	}

	scratch, at := Store{root: im.s.root, isScratch: true}, path.Join(im.at, temp+"root")
	defer func() { err = errors.Join(err, scratch.root.RemoveAll(at)) }()
	// A module may link into /usr/lib, and boot.Root finds such a file below /lib only if that directory exists.
	if err := scratch.root.MkdirAll(path.Join(at, "usr/lib"), 0o700); err != nil {
		return err
	}
	var copied []*node // Often lib is a link to usr/lib.
	for name := range strings.FieldsSeq(kernelDirs) {
		dir, _ := top.find(name)
		if !hasFiles(name) || slices.Contains(copied, dir) {
			continue
		}
		copied = append(copied, dir)
		err := scratch.writeTree(dir, path.Join(at, name), func(_ *rootfs.Entry, content io.Reader) io.Reader {
			return rootfs.Cancelable(ctx, content)
		})
		if err != nil {
			return err
		}
	}
	return im.BuildPair(path.Join(im.s.dir, at), path.Join(im.s.dir, im.at))
}
