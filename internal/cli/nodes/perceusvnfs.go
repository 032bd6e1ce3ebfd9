package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/provision/vnfs"
	"dominion/internal/sys/fileop"
	"dominion/internal/text/lazyregexp"
)

func (p *perceus) vnfsVerbs() []perceusVerb {
	on := func(name, doc string, run func(ctx context.Context, s *vnfs.Store, words []string) error) perceusVerb {
		return perceusVerb{name, doc, func(ctx context.Context, words []string) error { return p.capsules(ctx, words, run) }, false}
	}
	gone := func(name string) perceusVerb {
		return perceusVerb{name, "Not supported: see dominion vnfs --help", func(context.Context, []string) error {
			p.fail("perceus vnfs %s: not supported, because Dominion does not run a capsule's programs;\nchange the "+
				"original root file system,\n"+
				"import it under a new name with dominion vnfs import, and assign it to the nodes", name)
			return cli.QuietExit(cli.ExitUsage)
		}, false}
	}
	return []perceusVerb{
		on("clone", "Make a copy of an imported VNFS capsule", p.vnfsClone),
		gone("close"),
		gone("configure"),
		on("delete", "Delete/remove an installed VNFS capsule", p.vnfsDelete),
		on("import", "Import a new VNFS capsule into Perceus", p.vnfsImport),
		on("export", "Export an existing VNFS to a file (capsule)", p.vnfsExport),
		on("list", "List configured VNFS capsules", p.vnfsList),
		gone("livesync"),
		gone("mount"),
		gone("rebuild"),
		gone("umount"),
	}
}

// capsules opens this host's capsules and runs a verb on them.
func (p *perceus) capsules(ctx context.Context, words []string, run func(ctx context.Context, s *vnfs.Store, words []string) error) error {
	dir, err := new(statedirFlag).Find(ctx, p.a.App)
	if err != nil {
		return err
	}
	s, err := openCapsules(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	return run(ctx, s, words)
}

// vnfsName checks that name is valid and that its capsule exists.
func vnfsName(s *vnfs.Store, name string) error {
	switch _, err := s.Get(name); {
	case errors.Is(err, vnfs.ErrName):
		return cli.Usagef("VNFS name contains illegal characters!")
	case errors.Is(err, vnfs.ErrNone):
		return failedf("VNFS '%s' does not exist!", name)
	default:
		return err
	}
}

func (p *perceus) vnfsList(_ context.Context, s *vnfs.Store, words []string) error {
	names, err := s.Names()
	if err != nil {
		return err
	}
	for _, name := range names {
		shown := len(words) == 0
		for _, pattern := range words {
			like, err := path.Match(pattern, name)
			if err != nil {
				return cli.Usagef("%q is not a valid pattern", pattern)
			}
			shown = shown || like
		}
		if !shown {
			continue
		}
		if err := p.a.Text("%s\n", name); err != nil {
			return err
		}
	}
	return nil
}

func (p *perceus) vnfsClone(ctx context.Context, s *vnfs.Store, words []string) error {
	if len(words) != 2 {
		return cli.Usagef("USAGE: perceus vnfs clone [source name] [copy name]")
	}
	if err := vnfsName(s, words[0]); err != nil {
		return err
	}
	if vnfs.CheckName(words[1]) != nil {
		return cli.Usagef("VNFS clone name contains illegal characters!")
	}
	if _, err := s.Get(words[1]); err == nil {
		return failedf("Can not overwrite an existing VNFS ('%s')", words[1])
	}
	if err := p.info("Creating a working VNFS copy '%s' to '%s'...", words[0], words[1]); err != nil {
		return err
	}
	_, err := s.Clone(ctx, words[0], words[1])
	return err
}

func (p *perceus) vnfsDelete(ctx context.Context, s *vnfs.Store, words []string) error {
	if len(words) != 1 {
		return cli.Usagef("USAGE: perceus vnfs delete [vnfs name]")
	}
	name := words[0]
	if err := vnfsName(s, name); err != nil {
		return err
	}
	if err := checkUnused(ctx, p.a.App, s, words); err != nil {
		return fmt.Errorf("%w; to remove it anyway, run: dominion vnfs remove --force %s", err, name)
	}
	yes, err := p.confirm(ctx, "Are you sure you wish to delete VNFS '"+name+"'?", words)
	if err != nil || !yes {
		return err
	}
	stays, err := s.Delete(name)
	for _, file := range stays {
		p.warn("Not unlinking nodescript: %s", filepath.Join(s.Dir(), file))
	}
	if err != nil {
		return err
	}
	return p.info("VNFS '%s' has been successfully deleted.", name)
}

func (p *perceus) vnfsImport(ctx context.Context, s *vnfs.Store, words []string) error {
	if len(words) != 1 {
		return cli.Usagef("USAGE: perceus vnfs import [path to VNFS file]")
	}
	if info, err := os.Stat(words[0]); err != nil || !info.Mode().IsRegular() {
		return cli.Usagef("USAGE: perceus vnfs import [path to VNFS file]")
	}
	name, ok := strings.CutSuffix(filepath.Base(words[0]), ".vnfs")
	if !ok {
		return cli.Usagef("%s is not a valid Perceus VNFS capsule (*.vnfs)", words[0])
	}
	if err := p.info("Importing '%s'", name); err != nil {
		return err
	}
	if _, err := s.Get(name); err == nil {
		return failedf("VNFS '%s' is already installed!", name)
	}
	c, err := s.Import(ctx, name, vnfs.Import{Source: words[0], Progress: Packing(p.a.App), Note: p.a.Note})
	if err != nil {
		return errors.Join(err, p.info("There was an error importing the VNFS '%s'!", name))
	}
	if c.Image == "" {
		p.warn("VNFS '%s' has no root file system image, and Dominion does not run the capsule's programs that "+
			"would build one", name)
	}
	return p.info("VNFS '%s' has been successfully imported.", name)
}

// plainFile matches the file names that Perceus accepted.
var plainFile = lazyregexp.New(`^[a-zA-Z0-9_./-]+$`)

func (p *perceus) vnfsExport(ctx context.Context, s *vnfs.Store, words []string) error {
	if len(words) == 0 || len(words) > 2 {
		return cli.Usagef("USAGE: perceus vnfs export [vnfs name] (exported file name)")
	}
	name := words[0]
	if err := vnfsName(s, name); err != nil {
		return err
	}
	file := filepath.Join(p.a.Getenv("HOME"), "vnfs-exports", name+".vnfs")
	if len(words) == 2 {
		file = words[1]
	}
	if !plainFile().MatchString(file) {
		return cli.Usagef("VNFS file name contains illegal characters!")
	}
	if err := errors.Join(p.info("Exporting: %s", name), p.info("Creating:  %s", file)); err != nil {
		return err
	}
	err := os.MkdirAll(filepath.Dir(file), 0o750)
	if err == nil {
		err = bzip2To(ctx, file, func(w io.Writer) error { return s.ExportPerceus(ctx, name, w) })
	}
	if err != nil {
		return errors.Join(err, p.info("There was an error exporting the VNFS '%s'!", name))
	}
	return p.info("VNFS '%s' has been successfully exported.", name)
}

// bzip2To atomically replaces file with the output of write, compressed with bzip2.
func bzip2To(ctx context.Context, file string, write func(io.Writer) error) error {
	program, err := exec.LookPath("bzip2")
	if err != nil {
		return fmt.Errorf("compress: %w; install the package bzip2, or use dominion vnfs export, which does not "+
			"need it", err)
	}
	return fileop.File{Name: file, Mode: 0o600}.Stream(func(out *os.File) error {
		cmd := exec.CommandContext(ctx, program, "-c")
		var said strings.Builder
		cmd.Env, cmd.Stdout, cmd.Stderr = []string{"LC_ALL=C"}, out, &said
		in, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return fmt.Errorf("compress: %w", err)
		}
		err = errors.Join(write(in), in.Close())
		if werr := cmd.Wait(); werr != nil {
			return fmt.Errorf("compress: %w: %s", werr, strings.TrimSpace(said.String()))
		}
		return err
	})
}

func (p *perceus) infoVerbs() []perceusVerb {
	return []perceusVerb{
		{"about", "Print information about this program", func(context.Context, []string) error { return p.about() }, false},
		{"config", "Return various configuration parameters", p.config, false},
		{"system", "Print system information (useful for troubleshooting)", p.system, false},
	}
}

func (p *perceus) about() error {
	return p.a.Text(`
This is Dominion %s. It has the commands of Perceus for the nodes that it provisions,
and many more of its own: dominion --help.

`, p.a.Program.Version)
}

// config prints one of the settings that Perceus' scripts query.
func (p *perceus) config(ctx context.Context, words []string) error {
	if len(words) != 1 {
		return cli.Usagef("USAGE: perceus info config [key]")
	}
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	how := all.GetProvision()
	var value string
	switch words[0] {
	case "statedir":
		value = filepath.Clean(how.GetStatedir()) + "/" // as $STATEDIR: scripts append a name
	case "sysconfdir":
		value = "/etc"
	case "vnfs transfer method":
		value = cmp.Or(how.GetMethod(), "http")
	case "vnfs transfer prefix":
		value = how.GetPrefix()
	case "vnfs transfer master":
		host, _, _ := net.SplitHostPort(how.GetBootAddress()) // on an error host is empty, which is skipped
		if ip, err := netip.ParseAddr(host); err == nil && !ip.IsUnspecified() {
			value = host
		}
		value = cmp.Or(how.GetMaster(), value)
	}
	if value == "" {
		p.warn("That configuration key does not exist")
		return cli.QuietExit(cli.ExitFailed)
	}
	return p.a.Text("%s\n", value)
}

func (p *perceus) system(ctx context.Context, _ []string) error {
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	how := all.GetProvision()
	var b strings.Builder
	line := func(format string, words ...any) { fmt.Fprintf(&b, format+"\n", words...) }
	line("Dominion %s\n", p.a.Program.Version)
	for _, f := range [][2]string{
		{"statedir:", filepath.Clean(how.GetStatedir())},
		{"rules of node scripts:", how.GetRules()},
		{"states:", strings.Join(how.GetStates(), ", ")},
		{"vnfs transfer method:", cmp.Or(how.GetMethod(), "http")},
		{"vnfs transfer master:", how.GetMaster()},
		{"vnfs transfer prefix:", how.GetPrefix()},
		{"boot files:", how.GetBootAddress()},
	} {
		line("%s", strings.TrimRight(fmt.Sprintf("     %-25s %s", f[0], f[1]), " "))
	}
	line("\nPerceus Status:\n\n   Nodes configured:           %d\n   Imported VNFS capsules:", len(all.GetNodes()))
	for _, c := range how.GetCapsules() {
		line("      %s", c)
	}
	line("   Module Summary:\n")
	return p.a.Text("%s", b.String())
}
