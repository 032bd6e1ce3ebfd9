package nodes

import (
	"bytes"
	"cmp"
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
)

func (a *app) bootCmd() *cobra.Command {
	return cli.ParentCommand("boot", "Make what machines boot with",
		`Machines boot by iPXE: the DHCP server of the site names the overlord's script,
which loads a kernel and an initramfs, whose provisiond asks for the node's
script. These commands make the initramfs, without an overlord, and the
configuration of the DHCP server.`,
		`  dominion boot build-initramfs initramfs --root /srv/kernel --copy-kernel kernel
  dominion boot dhcp-config --network 192.0.2.0/24 --range 192.0.2.100-192.0.2.199 --files 192.0.2.1:51237`,
		a.bootInitramfsCmd(), a.bootDHCPCmd())
}

// initramfsFlags choose the contents of an initramfs.
type initramfsFlags struct {
	root, version, busybox, provisiond, pin, kernel string
	modules                                         []string
}

func (a *app) bootInitramfsCmd() *cobra.Command {
	var f initramfsFlags
	var statedir StatedirFlag
	cmd := &cobra.Command{
		Use:   "build-initramfs [FILE]",
		Short: "Build the initial file system that provisions a machine",
		Long: `Build-initramfs writes FILE: busybox, provisiond, and the modules of network
cards that a stock Debian kernel has. --root is where that kernel is, "/" or a
folder into which its package was unpacked:

  apt-get download linux-image-… && dpkg-deb -x linux-image-*.deb DIR

Without FILE it is what all nodes boot, STATEDIR/boot/initramfs, and the kernel is
copied beside it, to STATEDIR/boot/kernel. The two belong together.

With --pin the root's pin is in the initramfs, and the kernel's command line
cannot say another.`,
		Example: `  dominion boot build-initramfs --root DIR
  dominion boot build-initramfs initramfs --root DIR --copy-kernel kernel --pin "$(dominion pin)"
  dominion boot build-initramfs --root DIR --module bnxt_en --module nvme`,
		Args: cli.Args(0, 1, "the file to write, at most"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if len(words) == 1 {
			return a.buildInitramfs(ctx, words[0], &f)
		}
		return a.buildForAll(ctx, &statedir, &f)
	})
	statedir.on(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.root, "root", "/", "`DIR` with lib/modules/VERSION and boot/vmlinuz-VERSION")
	fl.StringVar(&f.version, "kernel-version", "", "`VERSION` of the kernel, when there are several below --root")
	fl.StringVar(&f.busybox, "busybox", "/bin/busybox", "static busybox `FILE` (Debian: busybox-static)")
	fl.StringVar(&f.provisiond, "provisiond", "", "provisiond's `FILE` (default: beside this program; else this program, which is larger)")
	fl.StringArrayVar(&f.modules, "module", nil, "one `NAME` more of a module; may be repeated")
	fl.StringVar(&f.pin, "pin", "", "`PIN` of the fleet's root, sha256:…")
	fl.StringVar(&f.kernel, "copy-kernel", "", "copy the kernel to `FILE`")
	return cmd
}

// buildForAll writes the initramfs and the kernel that all nodes share.
func (a *app) buildForAll(ctx context.Context, statedir *StatedirFlag, f *initramfsFlags) error {
	dir, err := statedir.Find(ctx, a.App)
	if err != nil {
		return err
	}
	s, err := OpenCapsules(a.App, dir) // checks that the directory exists
	if err != nil {
		return err
	}
	defer s.Close()
	dir = filepath.Join(dir, "boot")
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) { //nolint:gosec // nodes may read all of it
		return fmt.Errorf("make the folder of what nodes boot: %w", err)
	}
	f.kernel = cmp.Or(f.kernel, filepath.Join(dir, "kernel"))
	return a.buildInitramfs(ctx, filepath.Join(dir, "initramfs"), f)
}

func (a *app) buildInitramfs(ctx context.Context, out string, f *initramfsFlags) error {
	version, err := f.kernelVersion()
	if err != nil {
		return err
	}
	i := boot.Initramfs{Version: version, Extra: f.modules, Pin: f.pin, Modules: os.DirFS(filepath.Join(f.root, "lib/modules", version))}
	if i.Busybox, err = os.ReadFile(f.busybox); err != nil {
		return fmt.Errorf("read busybox: %w; Debian has it in busybox-static", err)
	}
	if i.Provisiond, err = f.program(); err != nil {
		return err
	}
	var b bytes.Buffer
	built, err := i.Write(ctx, &b)
	if err != nil {
		return err
	}
	if err := cli.ReplaceFile(out, b.Bytes()); err != nil {
		return err
	}
	if f.kernel != "" {
		kernel, err := os.ReadFile(filepath.Join(f.root, "boot", "vmlinuz-"+version))
		if err == nil {
			err = cli.ReplaceFile(f.kernel, kernel)
		}
		if err != nil {
			return fmt.Errorf("copy the kernel: %w", err)
		}
	}
	if a.Output != cli.OutText {
		return a.Document(struct {
			File    string   `json:"file"`
			Kernel  string   `json:"kernel_version"`
			Bytes   int      `json:"bytes"`
			Modules []string `json:"modules"`
		}{out, version, b.Len(), built.Modules})
	}
	return a.Text("%s: kernel %s, %d modules, %.1f MB\n", out, version, len(built.Modules), float64(b.Len())/1e6)
}

// kernelVersion returns the version that the flag names, or else the only one below the root.
func (f *initramfsFlags) kernelVersion() (string, error) {
	dir := filepath.Join(f.root, "lib/modules")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("find the kernel: %w", err)
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() && (f.version == "" || e.Name() == f.version) {
			names = append(names, e.Name())
		}
	}
	switch {
	case len(names) == 0:
		return "", cli.Usagef("there is no kernel %q in %s", f.version, dir)
	case len(names) > 1:
		return "", cli.Usagef("there are several kernels in %s; name one: --kernel-version %s", dir, strings.Join(names, "|"))
	}
	return names[0], nil
}

func (f *initramfsFlags) program() ([]byte, error) {
	names := []string{f.provisiond}
	if f.provisiond == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find provisiond: %w", err)
		}
		names = []string{filepath.Join(filepath.Dir(self), "provisiond"), self}
	}
	for i, name := range names {
		b, err := os.ReadFile(name)
		if err == nil {
			return b, nil
		}
		if i == len(names)-1 || !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read provisiond: %w", err)
		}
	}
	return nil, errors.New("find provisiond: it is nowhere")
}
