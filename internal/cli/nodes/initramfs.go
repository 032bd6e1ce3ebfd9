package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/boot"
	"dominion/internal/text/phrase"
)

// initramfsFlags choose the contents of an initramfs.
type initramfsFlags struct {
	statedir                                                    statedirFlag
	root, version, kernel, busybox, provisiond, pin, kernelCopy string
	modules, omit                                               []string

	shared string // shared is the initramfs that the new one inherits from, or empty.
}

const defaultBusybox = "/bin/busybox"

func (a *app) bootInitramfsCmd() *cobra.Command {
	var f initramfsFlags
	cmd := &cobra.Command{
		Use:   "build-initramfs [FILE]",
		Short: "Build the kernel and initramfs that provision nodes",
		Long: `Build-initramfs packs busybox, provisiond, and a kernel's Ethernet drivers with
their firmware. It takes the drivers from --root: an installed system, a chroot,
or a directory with unpacked packages. Drivers from DKMS and vendors are included.
It warns of every driver and firmware file that it cannot pack.

Without FILE it replaces STATEDIR/boot/kernel and STATEDIR/boot/initramfs, which
nodes boot unless their capsule has its own. It replaces both files or neither,
so it is safe to run while nodes boot.

The system may be Debian, Ubuntu, RHEL, Fedora, openSUSE or Alpine. For ARM64
nodes, give ARM64 programs with --busybox and --provisiond. A node script must
load the modules for file systems with modprobe.`,
		Example: `  # Let nodes boot the kernel of this host
  dominion boot build-initramfs --kernel-version "$(uname -r)"
  # Unpack packages without installing them
  for p in linux-image-*.deb firmware-bnx2x_*.deb; do dpkg-deb -x "$p" kernel; done
  # Build from them
  dominion boot build-initramfs --root kernel
  # Add disk drivers for a node script that installs to disk
  dominion boot build-initramfs --root kernel --module nvme,ahci,sd_mod,ext4
  # Write both files for one capsule, with the fleet's pin inside
  dominion boot build-initramfs initramfs --copy-kernel vmlinuz --root /srv/chroots/rocky9 \
    --pin "$(dominion pin)"`,
		Args: cli.Args(0, 1, "at most one file to write"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if len(words) == 1 {
			return a.buildFiles(ctx, words[0], &f)
		}
		return a.buildForAll(ctx, &f)
	})
	f.statedir.on(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.root, "root", "/", "`DIR` with the kernel, its modules and firmware")
	fl.StringVar(&f.version, "kernel-version", "", "`VERSION` of the kernel, if --root has several")
	fl.StringVar(&f.kernel, "kernel", "", "`FILE` with the kernel image (default: found in --root)")
	fl.StringVar(&f.busybox, "busybox", defaultBusybox, "`FILE` with a static busybox (Debian: busybox-static)")
	fl.StringVar(&f.provisiond, "provisiond", "", "`FILE` with provisiond (default: the one beside this program, or this program)")
	fl.StringArrayVar(&f.modules, "module", nil, "also pack the module `NAME`; may be a list, or repeated")
	fl.StringArrayVar(&f.omit, "omit-module", nil, "omit the module `NAME` and its firmware; may be a list, or repeated")
	fl.StringVar(&f.pin, "pin", "",
		"store the fleet's `PIN` (sha256:…) in the initramfs; it overrides the pin on the kernel command line")
	fl.StringVar(&f.kernelCopy, "copy-kernel", "", "copy the kernel to `FILE`")
	if err := errors.Join(cmd.RegisterFlagCompletionFunc("kernel-version", f.completeVersion), cmd.MarkFlagDirname("root")); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	return cmd
}

func (f *initramfsFlags) completeVersion(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	versions, _ := boot.Root(f.root).Versions() // no versions, no completions
	return versions, cobra.ShellCompDirectiveNoFileComp
}

// buildForAll replaces the kernel and the initramfs that all nodes share.
func (a *app) buildForAll(ctx context.Context, f *initramfsFlags) error {
	dir, err := f.statedir.findForChange(ctx, a.App)
	if err != nil {
		return err
	}
	s, err := openCapsules(dir) // checks that the directory exists
	if err != nil {
		return err
	}
	defer s.Close()
	pair, built, err := a.buildPair(ctx, f, true)
	if err != nil {
		return err
	}
	notes, err := pair.Install(ctx, dir, f.kernelCopy)
	if err != nil {
		return err
	}
	if own, _ := fs.Glob(os.DirFS(dir), "vnfs/*/initramfs"); len(own) > 0 { // The pattern is valid.
		a.Note("capsules that have their own initramfs are not changed: %s", strings.Join(own, ", "))
	}
	return a.showBuilt(filepath.Join(dir, "boot", "initramfs"), pair, built, notes)
}

// buildFiles writes the initramfs to a file, and the kernel if --copy-kernel is given.
func (a *app) buildFiles(ctx context.Context, out string, f *initramfsFlags) error {
	pair, built, err := a.buildPair(ctx, f, f.kernelCopy != "")
	if err != nil {
		return err
	}
	notes, err := pair.WriteFiles(ctx, out, f.kernelCopy)
	if err != nil {
		return err
	}
	return a.showBuilt(out, pair, built, notes)
}

// buildPair builds and checks both files in memory.
func (a *app) buildPair(ctx context.Context, f *initramfsFlags, withKernel bool) (pair boot.Pair, built boot.Built, err error) {
	i, err := f.parts()
	if err == nil && f.shared != "" {
		err = i.Inherit(f.shared)
	}
	if err != nil {
		return pair, built, err
	}
	pair.Version = i.Version
	switch {
	case f.kernel != "":
		pair.Kernel, err = boot.ReadKernel(ctx, f.kernel, i.Version)
	case withKernel:
		pair.Kernel, err = i.Root.Kernel(ctx, i.Version)
	}
	if err != nil {
		return pair, built, err
	}
	if a.ErrTerm {
		a.Note("packing the drivers of kernel %s", i.Version)
	}
	var b bytes.Buffer
	built, err = i.Write(ctx, &b)
	pair.Initramfs = b.Bytes()
	return pair, built, err
}

// initramfsDoc is the JSON output of boot build-initramfs.
type initramfsDoc struct {
	File            string              `json:"file"`
	Kernel          string              `json:"kernel_version"`
	Bytes           int                 `json:"bytes"`
	Modules         []string            `json:"modules"`
	Firmware        []string            `json:"firmware,omitempty"`
	MissingFirmware map[string][]string `json:"missing_firmware,omitempty"` // by driver
	Warnings        []string            `json:"warnings,omitempty"`
}

func (a *app) showBuilt(file string, pair boot.Pair, built boot.Built, notes []string) error {
	doc := initramfsDoc{file, pair.Version, len(pair.Initramfs), built.Modules, built.Firmware, built.MissingFirmware, append(built.Warnings, notes...)}
	for _, text := range doc.Warnings {
		a.Note("warning: %s", text)
	}
	if a.Output != cli.OutText {
		return a.Document(doc)
	}
	return a.Text("%s: kernel %s, %s, %s, %.1f MB\n", file, doc.Kernel,
		phrase.Plural(len(doc.Modules), "module"), phrase.Plural(len(doc.Firmware), "firmware file"), float64(doc.Bytes)/1e6)
}

// parts finds the kernel's version and reads the programs.
func (f *initramfsFlags) parts() (boot.Initramfs, error) {
	root, err := filepath.Abs(f.root)
	if err != nil {
		return boot.Initramfs{}, fmt.Errorf("find the kernel: %w", err)
	}
	i := boot.Initramfs{Root: boot.Root(root), Extra: f.modules, Omit: f.omit, Pin: f.pin}
	if i.Version, err = chooseKernel(i.Root, f.version); err != nil {
		return i, err
	}
	if i.Busybox, err = os.ReadFile(f.busybox); err != nil {
		return i, fmt.Errorf("read busybox: %w; install busybox-static, or specify a static busybox with --busybox",
			err)
	}
	i.Provisiond, err = f.program()
	return i, err
}

// chooseKernel returns the version that the flag names, or else the only one in the root.
func chooseKernel(root boot.Root, wanted string) (string, error) {
	versions, err := root.Versions()
	switch {
	case err != nil:
		return "", err
	case root.HasVersion(wanted):
		return wanted, nil
	case len(versions) == 0:
		return "", cli.Usagef("no kernel found in %s; unpack a kernel package there, or specify a different --root",
			root)
	case wanted != "":
		return "", cli.Usagef("kernel %q not found in %s (available: %s)", wanted, root, strings.Join(versions, ", "))
	case len(versions) > 1:
		return "", cli.Usagef("found several kernels in %s; choose one with --kernel-version %s",
			root, strings.Join(versions, "|"))
	}
	return versions[0], nil
}

// program reads provisiond. This program can stand in for it, but is larger.
func (f *initramfsFlags) program() ([]byte, error) {
	self, err := os.Executable()
	if err != nil && f.provisiond == "" {
		return nil, fmt.Errorf("find provisiond: %w", err)
	}
	name := f.provisiond
	if name == "" {
		name = filepath.Join(filepath.Dir(self), "provisiond")
		if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
			name = self
		}
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("read provisiond: %w", err)
	}
	return b, nil
}
