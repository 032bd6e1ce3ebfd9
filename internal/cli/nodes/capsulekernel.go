package nodes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"dominion/internal/provision/boot"
)

// buildForCapsule is vnfs.Import.BuildPair. It gives a capsule the kernel that f names, or else the image's newest.
func (a *app) buildForCapsule(ctx context.Context, f initramfsFlags, statedir, capsule string) error {
	isDemanded := len(f.modules) > 0 || f.version != ""
	if f.version == "" {
		versions, _ := boot.Root(f.root).Versions() // buildPair reports the error.
		f.version = boot.PickNewest(versions)
	}
	f.shared = filepath.Join(statedir, "boot", "initramfs")
	f.busybox = findBusybox()
	hideCopy := strings.NewReplacer(f.root+"/", "/", f.root, "the image").Replace

	pair, built, err := a.buildPair(ctx, &f, true)
	if err == nil {
		a.Note("nodes with this capsule will boot the capsule's own kernel, %s", pair.Version)
		for _, text := range built.Warnings {
			a.Note("warning: %s", hideCopy(text))
		}
		_, err = pair.WriteFiles(ctx, filepath.Join(capsule, "initramfs"), filepath.Join(capsule, "kernel"))
		return err
	}
	if isDemanded || ctx.Err() != nil {
		return err
	}

	reason := hideCopy(err.Error())
	if !mayDoWithoutKernel(ctx, boot.Root(f.root), f.version, filepath.Join(statedir, "boot", "kernel")) {
		return fmt.Errorf("nodes would not be able to boot the image's kernel %s, and there is no shared kernel of "+
			"that version: %s; "+
			"fix that, or choose another kernel with --kernel-version or --shared-kernel", f.version, reason)
	}
	a.Note("warning: the capsule will not have its own kernel, because dominion boot build-initramfs failed for it: %s",
		reason)
	return nil
}

// mayDoWithoutKernel reports whether an import succeeds although it cannot build the pair of an image's kernel. Nodes
// must never boot a shared kernel that does not fit the image's modules.
func mayDoWithoutKernel(ctx context.Context, image boot.Root, version, sharedKernel string) bool {
	if !image.HasModules(version) {
		return true
	}
	_, err := boot.ReadKernel(ctx, sharedKernel, version)
	if errors.Is(err, fs.ErrNotExist) { // The shared pair can still be built from this image.
		_, err = image.Kernel(ctx, version)
	}
	return err == nil
}

// findBusybox returns the static busybox of openSUSE, Debian or RHEL.
func findBusybox() string {
	for _, name := range []string{"/usr/bin/busybox-static", defaultBusybox, "/sbin/busybox"} {
		if _, err := os.Stat(name); err == nil {
			return name
		}
	}
	return defaultBusybox
}
