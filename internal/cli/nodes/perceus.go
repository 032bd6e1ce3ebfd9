package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
)

const perceusName = "perceus"

// perceus is one run of a Perceus command. Its output matches Perceus' byte for byte. Where Perceus had no
// fixed order, the output is sorted by name.
type perceus struct {
	a *app

	nodeID, yes, no, quiet, verbose, debug, embedded bool

	conn *client.Conn // dialled on first use
}

// perceusVerb is the word after node, group, vnfs or info.
type perceusVerb struct {
	name, doc string
	run       func(ctx context.Context, words []string) error
	names     bool // its words name nodes
}

// perceusRoot builds the command tree for the program name perceus.
func (a *app) perceusRoot() *cobra.Command {
	cmd := a.perceusCmd()
	cmd.Hidden, cmd.Version = false, a.Program.Version
	cmd.SetVersionTemplate("Version={{.Version}}\nBuild=dominion\n")
	cmd.CompletionOptions.HiddenDefaultCmd = true
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetHelpCommand(&cobra.Command{Use: "no-help", Hidden: true})
	cmd.SetIn(a.Stdin)
	cmd.SetOut(a.Stdout)
	cmd.SetErr(a.Stderr)
	a.Output = cli.OutText
	a.EndpointFlags(cmd)
	return cmd
}

func (a *app) perceusCmd() *cobra.Command {
	p := &perceus{a: a}
	cmd := &cobra.Command{
		Use: perceusName, Short: "The commands of Perceus", Hidden: true,
		Long: `This command offers the Perceus commands node, group, vnfs and info, with their
options and columns. They act on an overlord's nodes, and have the exit statuses
of dominion. After you run dominion links, you can also call it as perceus.`,
		Example: "  perceus node status\n  perceus -y node set vnfs debian13 'n[0000-0015]'",
		Args:    cobra.ArbitraryArgs,
	}
	cmd.RunE = p.do(func(_ context.Context, words []string) error {
		switch {
		case len(words) == 0 || words[0] == "about":
			return p.about()
		case words[0] == "help":
			return p.usage(cmd, nil)
		}
		p.fail("Unrecognized command '%s', type 'perceus help' for usage summary.", words[0])
		return cli.QuietExit(cli.ExitUsage)
	})
	fl := cmd.PersistentFlags()
	fl.BoolVarP(&p.nodeID, "nodeid", "i", false, "Reference nodes by their NodeID rather than hostname")
	fl.BoolVarP(&p.yes, "yes", "y", false, "Assume 'yes' to all questions")
	fl.BoolVarP(&p.no, "no", "n", false, "Assume 'no' to all questions")
	fl.BoolVarP(&p.quiet, "quiet", "q", false, "Be quiet, only show prints and errors")
	fl.BoolVarP(&p.verbose, "verbose", "v", false, "Be more verbose and print whats going on")
	fl.BoolVarP(&p.debug, "debug", "d", false, "The same as -v here")
	fl.BoolVarP(&p.embedded, "embeded", "e", false, "Useful if calling via a script (similar to -yq)") //nolint:misspell // Perceus' spelling
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _, _ = io.WriteString(a.Stdout, p.summary(cmd, nil)) })
	cmd.AddCommand(
		p.command("node", "View and/or manipulate node attributes", "perceus node status", "Node", "iynqvde", p.nodeVerbs()),
		p.command("group", "View and/or manipulate node attributes by group", "perceus group list", "Group", "ynqvde", p.groupVerbs()),
		p.command("vnfs", "Manage VNFS images and attributes", "perceus vnfs list", "VNFS", "ynqvde", p.vnfsVerbs()),
		p.command("info", "Show Perceus related information", "perceus info config statedir", "Info", "qvde", p.infoVerbs()),
		p.replaced("module", "Replaced by node scripts", moduleReplaced),
		p.replaced("configure", "Replaced by overlord.yaml and dominion boot", configureReplaced, "config"),
		p.replaced("init", "Replaced by dominion nodescript install", initReplaced),
		p.replaced("contact", "Dropped", "this command has been removed, because Dominion needs no registration"),
	)
	return cmd
}

// command builds a command that takes a verb.
func (p *perceus) command(use, short, example, title, options string, verbs []perceusVerb) *cobra.Command {
	cmd := &cobra.Command{
		Use: use + " VERB [WORDS]", Short: short, Example: "  " + example, Args: cobra.ArbitraryArgs,
		Annotations: map[string]string{"title": title, "options": options},
	}
	var long strings.Builder // for the man page; summary lays out --help
	fmt.Fprintf(&long, "%s. The verbs:\n\n", short)
	for _, v := range verbs {
		fmt.Fprintf(&long, "    %-10s %s\n", v.name, v.doc)
	}
	cmd.Long = long.String()
	cmd.RunE = p.do(func(ctx context.Context, words []string) error {
		if len(words) > 0 {
			for _, v := range verbs {
				if v.name == words[0] {
					return p.runVerb(ctx, cmd, v, words[1:])
				}
			}
		}
		return p.usage(cmd, verbs)
	})
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _, _ = io.WriteString(p.a.Stdout, p.summary(cmd, verbs)) })
	cmd.ValidArgsFunction = func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(words) == 0 {
			var out []string
			for _, v := range verbs {
				out = append(out, v.name+"\t"+v.doc)
			}
			return out, cobra.ShellCompDirectiveNoFileComp
		}
		for _, v := range verbs {
			if v.name == words[0] && v.names {
				return p.a.completeNode(cmd, nil, word)
			}
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
	return cmd
}

// Messages for the commands that have been replaced.
const (
	moduleReplaced = `node scripts replace modules: put a script into
STATEDIR/nodescripts/STATE/{all,group/NAME,vnfs/NAME,node/NAME}/, make it executable,
and check which scripts a node gets with: dominion nodescript explain NODE STATE`
	configureReplaced = `this command is not needed: configure provisioning in the provision: section of
overlord.yaml, and print the settings for DHCP, TFTP and PXE with:
dominion boot dhcp-config`
	initReplaced = `no initialisation is needed: set provision: {enabled: true} in overlord.yaml,
start the overlord, and install the standard node scripts with: dominion nodescript install`
)

// replaced builds a command that only names its replacement.
func (p *perceus) replaced(use, short, text string, aliases ...string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: "  perceus " + use, Aliases: aliases, Args: cobra.ArbitraryArgs,
		RunE: p.do(func(context.Context, []string) error {
			p.fail("perceus %s: %s", use, text)
			return cli.QuietExit(cli.ExitUsage)
		}),
	}
}

// do wraps f as a command's RunE. It prints errors in Perceus' format.
func (p *perceus) do(f func(ctx context.Context, words []string) error) func(*cobra.Command, []string) error {
	return p.a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if p.embedded {
			p.yes, p.quiet = true, true
		}
		defer func() {
			if p.conn != nil {
				p.conn.Close()
			}
		}()
		err := f(ctx, words)
		if err == nil || ctx.Err() != nil {
			return err
		}
		code, text := cli.Verdict(cli.Ran(err))
		if text != "" {
			p.fail("%s", text)
		}
		return cli.QuietExit(code)
	})
}

// info prints a message, unless the run is quiet.
func (p *perceus) info(format string, words ...any) error {
	switch text := fmt.Sprintf(format, words...); {
	case p.verbose || p.debug:
		return p.a.Text("INFO: %s\n", text)
	case p.quiet:
		return nil
	default:
		return p.a.Text("%s\n", text)
	}
}

func (p *perceus) warn(format string, words ...any) {
	switch text := fmt.Sprintf(format, words...); {
	case p.verbose || p.debug:
		p.a.Note("WARN: %s", text)
	case !p.quiet:
		p.a.Note("WARNING: %s", text)
	}
}

func (p *perceus) fail(format string, words ...any) {
	p.a.Note("ERROR: %s", fmt.Sprintf(format, words...))
}

// failedf returns a failure with a message in Perceus' words.
func failedf(format string, words ...any) error {
	return cli.ExitWith(cli.ExitFailed, fmt.Sprintf(format, words...))
}

// usage prints the verbs and returns a usage error.
func (p *perceus) usage(cmd *cobra.Command, verbs []perceusVerb) error {
	p.a.Note("%s", strings.TrimSuffix(p.summary(cmd, verbs), "\n"))
	return cli.QuietExit(cli.ExitUsage)
}

// perceusOption is an option's line in the help.
type perceusOption struct{ flag, doc string }

// perceusOptions returns the options whose letters are given, in the order of Perceus' help.
func perceusOptions(letters string) []perceusOption {
	var out []perceusOption
	for _, o := range []perceusOption{
		{"-i, --nodeid", "Reference nodes by their NodeID rather than hostname"},
		{"-y, --yes", "Assume 'yes' to all questions"},
		{"-n, --no", "Assume 'no' to all questions"},
		{"-h, --help", "Show this help screen"},
		{"-q, --quiet", "Be quiet, only show prints and errors"},
		{"-v, --verbose", "Be more verbose and print whats going on"},
		{"-d, --debug", "The same as -v here"},
		{"-e, --embeded", "Useful if calling via a script (similar to -yq)"}, //nolint:misspell // Perceus' spelling
	} {
		if strings.Contains(letters, o.flag[1:2]) {
			out = append(out, o)
		}
	}
	return out
}

// summary returns a command's help in Perceus' layout.
func (p *perceus) summary(cmd *cobra.Command, verbs []perceusVerb) string {
	var b strings.Builder
	line := func(format string, words ...any) { fmt.Fprintf(&b, format+"\n", words...) }
	line("Usage summary for: %s\n", cmd.CommandPath())
	if verbs != nil {
		width := 10
		if cmd.Name() == "node" {
			width = 13
		}
		line("%s Commands:", cmd.Annotations["title"])
		for _, v := range verbs {
			line("   %-*s %s", width, v.name, v.doc)
		}
		line("\nCommand Specific Options:")
		for _, o := range perceusOptions(cmd.Annotations["options"]) {
			line("   %-13s %s", o.flag, o.doc)
		}
		return b.String() + "\n"
	}
	line("Perceus Commands:")
	for _, name := range []string{"node", "group", "vnfs", "module", "info", "init", "configure"} {
		for _, c := range cmd.Commands() { // cobra sorts them; Perceus did not
			if c.Name() == name {
				line("   %-13s %s", name, c.Short)
			}
		}
	}
	line("\nGeneral Options:")
	for _, o := range append(perceusOptions("ynhqvde"), perceusOption{"    --version", "Show the version"}, perceusOption{"    --state", "The overlord's state directory on this host"}) {
		line("   %-13s %s", o.flag, o.doc)
	}
	line("\nTo get further information on any of the Perceus commands type:\n   # perceus [command] help")
	return b.String() + "\n"
}

// confirm shows a list and asks a yes/no question. The end of the input is a usage error.
func (p *perceus) confirm(ctx context.Context, question string, rows []string) (bool, error) {
	var b strings.Builder
	for _, r := range rows {
		fmt.Fprintf(&b, "   %s\n", ui.EscapeLine(r))
	}
	fmt.Fprintf(&b, "\n%s\n", ui.EscapeText(question))
	if err := p.a.Write([]byte(b.String())); err != nil || p.yes || p.no {
		return p.yes, err
	}
	for {
		err := p.a.Text("Please Confirm [yes/no]> ")
		if err == nil {
			err = p.a.Flush()
		}
		if err != nil {
			return false, err
		}
		answer, err := cli.ReadTyped(ctx, int(p.a.Stdin.Fd()), cli.MaxTyped)
		switch {
		case answer == "yes" || answer == "y":
			return true, nil
		case answer == "no" || answer == "n":
			return false, nil
		case errors.Is(err, io.EOF):
			return false, cli.Usagef("no answer on standard input; use -y for yes or -n for no; nothing was changed")
		case err != nil:
			return false, err
		}
	}
}

// connect dials the overlord, unless it has done so.
func (p *perceus) connect(ctx context.Context) (err error) {
	if p.conn == nil {
		p.conn, err = p.a.Dial(ctx)
	}
	return err
}

// nodes fetches all nodes and the provisioning settings from the overlord.
func (p *perceus) nodes(ctx context.Context) (*apipb.NodesResponse, error) {
	if err := p.connect(ctx); err != nil {
		return nil, err
	}
	resp, err := p.conn.Nodes.Nodes(ctx, &apipb.NodesRequest{})
	if err != nil {
		return nil, err
	}
	return resp, nil
}
