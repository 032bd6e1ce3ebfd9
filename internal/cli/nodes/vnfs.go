package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/provision/boot"
	"dominion/internal/provision/vnfs"
	"dominion/internal/text/phrase"
)

func (a *app) vnfsCmd() *cobra.Command {
	return cli.ParentCommand("vnfs", "Manage capsules, the images that nodes boot",
		`A VNFS capsule is an image for nodes: a root file system, and optionally a kernel, an
initramfs and node scripts. Each capsule is the directory STATEDIR/vnfs/NAME. Run these
commands on the overlord's host; the overlord need not be running.`,
		`  # Make an image from a chroot
  dominion vnfs import /srv/chroots/debian13
  # List the images
  dominion vnfs list
  # Copy an image
  dominion vnfs clone debian13 debian13-test`,
		a.vnfsImportCmd(), a.vnfsExportCmd(), a.vnfsListCmd(), a.vnfsCloneCmd(), a.vnfsUnpackCmd(), a.vnfsRemoveCmd())
}

// vnfsDo wraps do as a command's RunE and passes it the open store of capsules.
func (a *app) vnfsDo(f *statedirFlag, do func(ctx context.Context, s *vnfs.Store, words []string) error) func(*cobra.Command, []string) error {
	return a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if a.Overlord != "" || a.Context != "" {
			return cli.Usagef("run capsule commands on the overlord's own host, without --overlord and --context")
		}
		dir, err := f.Find(ctx, a.App)
		if err != nil {
			return err
		}
		s, err := openCapsules(dir)
		if err != nil {
			return err
		}
		defer s.Close()
		if err = do(ctx, s, words); errors.Is(err, vnfs.ErrName) {
			return cli.Usagef("%v", err)
		}
		return err
	})
}

// openCapsules opens STATEDIR. If that is missing, the error explains how to create it.
func openCapsules(dir string) (*vnfs.Store, error) {
	s, err := vnfs.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w; to create the directory, start an overlord with provision: {enabled: true} or run "+
			"dominion nodescript install; to use a different one, specify --statedir", err)
	}
	return s, err
}

func (a *app) completeCapsules(f *statedirFlag, most int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, words []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if most > 0 && len(words) >= most {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), cli.CompletionWait)
		defer cancel()
		dir, err := f.Find(ctx, a.App)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		s, err := vnfs.Open(dir)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer s.Close()
		names, _ := s.Names() // an error leaves nothing to offer
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

type capsuleDoc struct {
	Name      string    `json:"name"`
	Kernel    string    `json:"kernel,omitempty"` // paths as getfile takes them
	Initramfs string    `json:"initramfs,omitempty"`
	Image     string    `json:"image,omitempty"`
	Manifest  string    `json:"manifest,omitempty"`
	Scripts   []string  `json:"nodescripts,omitempty"`
	Size      int64     `json:"size"` // bytes
	Made      time.Time `json:"made"`
}

func capsuleDocOf(c vnfs.Capsule) capsuleDoc {
	return capsuleDoc{c.Name, c.Kernel, c.Initramfs, c.Image, c.Manifest, c.Scripts, c.Size, c.Made.UTC().Truncate(time.Second)}
}

// capsuleMade prints a new capsule, with notes on the kernel and initramfs that its nodes will boot.
func (a *app) capsuleMade(c vnfs.Capsule, statedir string) error {
	all := true // the shared kernel and initramfs exist
	for _, name := range []string{"kernel", "initramfs"} {
		_, err := os.Stat(filepath.Join(statedir, "boot", name))
		all = all && err == nil
	}
	switch {
	case c.Kernel == "" && c.Initramfs == "" && !all:
		a.Note("the capsule's nodes have no kernel to boot yet: build the shared kernel and initramfs with dominion " +
			"boot build-initramfs, or give the capsule its own with --kernel and --initramfs")
	case c.Kernel == "" && c.Initramfs == "":
		a.Note("the capsule's nodes will boot the shared kernel and initramfs in STATEDIR/boot/; use --kernel and " +
			"--initramfs to give the capsule its own")
	case c.Initramfs == "":
		a.Note("capsule %s has a kernel and no initramfs: the shared initramfs, STATEDIR/boot/initramfs, "+
			"must contain the modules of this kernel", c.Name)
	case c.Kernel == "":
		a.Note("capsule %s has an initramfs and no kernel: its initramfs must contain the modules of the shared "+
			"kernel, STATEDIR/boot/kernel", c.Name)
	}
	if c.Image == "" {
		a.Note("capsule %s has no root file system image", c.Name)
	}
	if a.Output != cli.OutText {
		return a.Document(capsuleDocOf(c))
	}
	return a.Text("capsule %s: %s, %d node scripts\n", c.Name, phrase.BytesText(c.Size), len(c.Scripts))
}

func (a *app) vnfsImportCmd() *cobra.Command {
	var f statedirFlag
	var in vnfs.Import
	var isShared bool
	var own initramfsFlags
	cmd := &cobra.Command{
		Use: "import SOURCE [NAME]", Short: "Create a capsule from a directory, a tar or a container image",
		Long: `Import creates a capsule from SOURCE: a directory, a tar, or "-" for a tar on
standard input. A tar may be compressed. NAME defaults to the name of SOURCE
without its extension.

SOURCE contains one of these, at its top level or in its only subdirectory:

  a root file system   etc/, and usr/ or bin/. Import keeps owners, hard links, devices,
                       sparse files, capabilities, ACLs and extended attributes. It skips
                       file systems that are mounted below a directory.
  a container image    from podman save or docker save. Import merges its layers.
  a capsule            from vnfs export, or a .vnfs file of Perceus. Import copies it
                       and links its scripts in nodescripts/STATE/ for its nodes.

If a root file system or a container image has kernels, import builds an initramfs for
the newest that is not a debug kernel, and the capsule's nodes boot that kernel. This
initramfs also gets the pin and the modules of the shared one. Nodes of other capsules
boot the shared kernel and initramfs in STATEDIR/boot. Nodes get the kernel argument
panic=30, unless --kernel-args or provision.kernel_args has panic=.

Import skips sockets, /.dockerenv and /run/.containerenv, and never runs the
programs of a .vnfs file. For xz, lz4, lzip or lzop, that program must be installed.`,
		Example: `  # A chroot from debootstrap or mkosi
  dominion vnfs import /srv/chroots/debian13
  # A container image
  podman save rocky9 | dominion vnfs import - rocky9
  # With its own boot files, from dominion boot build-initramfs
  dominion vnfs import debian13.tar.zst test --kernel kernel --initramfs initramfs`,
		Args: cli.Args(1, 2, "a source and an optional capsule name"),
	}
	cmd.RunE = a.vnfsDo(&f, func(ctx context.Context, s *vnfs.Store, words []string) error {
		in.Source = words[0]
		name := capsuleName(in.Source)
		if len(words) == 2 {
			name = words[1]
		} else if in.Source == "-" {
			return cli.Usagef("a capsule from standard input needs a name: dominion vnfs import - NAME")
		}
		in.Stdin, in.Progress, in.Note = a.Stdin, Packing(a.App), a.Note
		if err := boot.CheckArgs(in.KernelArgs); err != nil {
			return cli.Usagef("--kernel-args: %v", err)
		}
		if !isShared && in.Kernel+in.Initramfs == "" {
			in.BuildPair = func(root, capsule string) error {
				own.root = root
				return a.buildForCapsule(ctx, own, s.Dir(), capsule)
			}
		}
		c, err := s.Import(ctx, name, in)
		if err != nil {
			return err
		}
		return a.capsuleMade(c, s.Dir())
	})
	f.on(cmd)
	cmd.Flags().StringVar(&in.Image, "image", "", "tag, platform or ID (`NAME`) of the container image, if SOURCE contains several")
	cmd.Flags().StringVar(&in.Kernel, "kernel", "", "`FILE` with the kernel that the capsule's nodes boot")
	cmd.Flags().StringVar(&in.Initramfs, "initramfs", "", "`FILE` with the initramfs for that kernel")
	cmd.Flags().StringVar(&in.KernelArgs, "kernel-args", "", "additional kernel arguments (`TEXT`) for the capsule's nodes")
	cmd.Flags().StringVar(&own.version, "kernel-version", "", "`VERSION` of the image's kernel (default: the newest)")
	cmd.Flags().StringArrayVar(&own.modules, "module", nil,
		"also pack the module `NAME` into the capsule's initramfs; may be a list")
	cmd.Flags().BoolVar(&isShared, "shared-kernel", false, "boot the capsule's nodes with the shared kernel instead "+
		"of the image's kernel")
	return cmd
}

// Packing returns a callback that shows an import's progress, or nil without a terminal.
func Packing(a *cli.App) func(int64) {
	if !a.ErrTerm {
		return nil
	}
	var last time.Time
	return func(n int64) {
		if now := time.Now(); now.Sub(last) >= time.Second {
			if !last.IsZero() {
				a.Note("%s processed", phrase.BytesText(n))
			}
			last = now
		}
	}
}

// capsuleName derives the default name of a capsule from its source.
func capsuleName(source string) string {
	if abs, err := filepath.Abs(source); err == nil {
		source = abs
	}
	name := filepath.Base(source)
	for _, end := range []string{".zst", ".gz", ".bz2", ".xz", ".lzma", ".lz4", ".lz", ".lzo", ".Z", ".tar", ".tgz", ".tbz", ".tbz2", ".txz", ".tzst", ".vnfs"} {
		name = strings.TrimSuffix(name, end)
	}
	return name
}

func (a *app) vnfsExportCmd() *cobra.Command {
	var f statedirFlag
	cmd := &cobra.Command{
		Use: "export NAME [FILE]", Short: "Write a capsule to a tar",
		Long: `Export writes a capsule to FILE as a tar. FILE defaults to NAME.tar.zst, and "-"
is standard output. The extension of FILE sets the compression: none for .tar,
gzip for .tar.gz and .tgz, and zstd for anything else. Export never overwrites
an existing file.`,
		Example: "  # Write debian13.tar.zst\n  dominion vnfs export debian13\n  # Copy it to another overlord\n  dominion vnfs export debian13 - | ssh other dominion vnfs import - debian13",
		Args:    cli.Args(1, 2, "a capsule and an optional output file"),
	}
	cmd.RunE = a.vnfsDo(&f, func(ctx context.Context, s *vnfs.Store, words []string) error {
		file := words[0] + ".tar.zst"
		if len(words) == 2 {
			file = words[1]
		}
		how := vnfs.Zstd
		switch {
		case strings.HasSuffix(file, ".gz"), strings.HasSuffix(file, ".tgz"):
			how = vnfs.Gzip
		case strings.HasSuffix(file, ".tar"):
			how = vnfs.Plain
		}
		if file == "-" {
			return s.Export(ctx, words[0], a.Stdout, how)
		}
		if _, err := s.Get(words[0]); err != nil { // fail before creating the file
			return err
		}
		size, err := exportTo(file, func(w io.Writer) error { return s.Export(ctx, words[0], w, how) })
		if err != nil {
			return err
		}
		if a.Output != cli.OutText {
			return a.Document(exportDoc{words[0], file, size})
		}
		return a.Text("%s: %s\n", file, phrase.BytesText(size))
	})
	f.on(cmd)
	cmd.ValidArgsFunction = a.completeCapsules(&f, 1)
	return cmd
}

// exportDoc is the JSON output of vnfs export.
type exportDoc struct {
	Name  string `json:"name"`
	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
}

// exportTo writes a new file and returns its size. On failure it removes the file.
func exportTo(file string, write func(io.Writer) error) (size int64, err error) {
	out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	err = write(out)
	if err == nil {
		size, err = out.Seek(0, io.SeekCurrent)
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return 0, errors.Join(err, os.Remove(file))
	}
	return size, nil
}

func (a *app) vnfsListCmd() *cobra.Command {
	var f statedirFlag
	cmd := &cobra.Command{
		Use: "list [NAME]", Aliases: []string{"show"}, Short: "List the capsules",
		Example: "  # List the images\n  dominion vnfs list\n  # For a script\n  dominion vnfs list -o json",
		Args:    cli.Args(0, 1, "at most one capsule name"),
	}
	cmd.RunE = a.vnfsDo(&f, func(_ context.Context, s *vnfs.Store, words []string) error {
		all, err := s.List()
		if err != nil {
			return err
		}
		var docs []capsuleDoc
		for _, c := range all {
			docs = append(docs, capsuleDocOf(c))
		}
		if docs, err = cli.KeepNamed("vnfs", docs, words, func(d capsuleDoc) string { return d.Name }); err != nil {
			return err
		}
		if len(docs) == 0 && a.Output == cli.OutText {
			return a.Text("no capsules; create one with: dominion vnfs import SOURCE\n")
		}
		return cli.List(a.App, "capsules", docs, []string{"NAME", "SIZE", "KERNEL", "INITRAMFS", "IMAGE", "SCRIPTS", "MADE"}, func(d capsuleDoc) []string {
			row := []string{d.Name, phrase.BytesText(d.Size)}
			for _, p := range []string{d.Kernel, d.Initramfs, d.Image} {
				if p = filepath.Base(p); p == "." {
					p = "-"
				}
				row = append(row, p)
			}
			return append(row, fmt.Sprint(len(d.Scripts)), d.Made.Format("2006-01-02 15:04"))
		})
	})
	f.on(cmd)
	return cmd
}

func (a *app) vnfsCloneCmd() *cobra.Command {
	var f statedirFlag
	cmd := &cobra.Command{
		Use: "clone NAME NEW", Short: "Copy a capsule",
		Long:    "Clone copies a capsule with its node scripts, so that a change can be tried on a few nodes.",
		Example: "  # Copy an image\n  dominion vnfs clone debian13 debian13-test",
		Args:    cli.Args(2, 2, "a capsule and a new name"),
	}
	cmd.RunE = a.vnfsDo(&f, func(ctx context.Context, s *vnfs.Store, words []string) error {
		c, err := s.Clone(ctx, words[0], words[1])
		if err != nil {
			return err
		}
		return a.capsuleMade(c, s.Dir())
	})
	f.on(cmd)
	cmd.ValidArgsFunction = a.completeCapsules(&f, 1)
	return cmd
}
