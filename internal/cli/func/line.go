package funccmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/funccall"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const funcName = "func"

// funcLine is one command line of Func: func [options] TARGET COMMAND [options] [words].
type funcLine struct {
	byMap bool // byMap is --delegate before the target, where it works for every command.

	a *app

	target   string
	exclude  exclusions
	down     hostsDown
	seconds  float64 // timeout of a call; 0 means the method's own
	conf     string  // overlord.conf, which is not read
	yesCount int
	upTo     int

	way   cli.DelegateFlags // of copyfile and getfile
	reach client.Options    // reach has what the flags of way say.
}

// funcLineRoot builds the command tree for the program name func.
func (a *app) funcLineRoot() *cobra.Command {
	l := &funcLine{a: a}
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcName + " [options] TARGET COMMAND",
		Short: "The commands of Func",
		Long: `This command has the arguments, options and output of Func's func command, and
acts on the machines of a Dominion overlord. Options come before the words that
they apply to.

TARGET names machines: 'web*', 'web1;db1', '@group', '@group:web*'. Members of
the group ` + hostsDownGroup + ` are not called.

The exit statuses are those of dominion; see: dominion help statuses

` + funcGuardHelp,
		Example: `  # Check which machines answer
  func '*' ping
  # Run a command
  func 'web*' call command run uptime
  # Get JSON from a group, except one machine
  func -e web3 '@web' call -j service status nginx`,
		Args:             cobra.ArbitraryArgs,
		TraverseChildren: true, // subcommands reuse the letters of the root's options
		RunE: func(cmd *cobra.Command, words []string) error {
			switch {
			case l.target == "" && len(words) == 0:
				return cli.Usagef("specify a target and a command, such as: func '*' ping; see: func --help")
			case len(words) == 0:
				return cli.Usagef("specify a command for %s; see: func --help", l.target)
			}
			return cli.Usagef("unknown command %q; see: func --help", words[0])
		},
	})
	cmd.DisableFlagsInUseLine = true
	a.EndpointFlags(cmd)
	l.register(cmd)
	for _, c := range []*cobra.Command{
		l.callCmd(), l.pingCmd(), l.listCmd(), l.showCmd(), l.copyfileCmd(), l.getfileCmd(), l.grepCmd(), a.funcGroupCmd("group"), l.checkCmd(), l.dumpCmd(),
	} {
		c.Flags().SetInterspersed(false)
		c.DisableFlagsInUseLine = true
		cmd.AddCommand(c)
	}
	return cmd
}

// register adds the options that come before the target.
func (l *funcLine) register(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.SetInterspersed(false)
	fl.StringVar(&l.target, "target", "", "the machines")
	fl.Float64VarP(&l.seconds, "timeout", "t", 0, "give up on a machine after `SECONDS` (default: the method's own timeout)")
	fl.VarP(&l.exclude, "exclude", "e", "exclude the machines that match `TARGET`; may be repeated")
	fl.StringVarP(&l.conf, "conf", "c", "", "ignored: `FILE` is not read; use --state or --context to select the overlord")
	fl.BoolVar(&l.byMap, "delegate", false, delegateUsage)
	fl.Bool("version", false, "print the version") // keeps cobra from adding -v
	fl.IntVar(&l.yesCount, "yes-count", 0, "do not ask for confirmation if exactly `N` machines match")
	fl.IntVar(&l.upTo, "up-to", 0, "do not ask for confirmation if at most `N` machines match (or "+funcUpTo+")")
	cli.ForceFlag(cmd)
	if err := fl.MarkHidden("target"); err != nil {
		panic(err) // a bug: the flag does not exist
	}
	for _, flag := range []string{"target", "exclude"} {
		if err := cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return l.a.CompleteTarget(cmd, nil, word)
		}); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

// funcWords rewrites the target, Func's first argument, as --target=TARGET for cobra.
func funcWords(root *cobra.Command, words []string) []string {
	if len(words) > 1 && strings.HasPrefix(words[0], cobra.ShellCompRequestCmd) {
		return funcComplete(root, words)
	}
	before, rest := funcSplit(root, words)
	if len(rest) == 0 || rest[0] == "help" || len(rest) == 1 && slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return c.Name() == rest[0] }) {
		return words
	}
	return slices.Concat(before, []string{"--target=" + rest[0]}, rest[1:])
}

// funcSplit splits words after the options that precede the target. If those options are invalid, rest is
// empty; cobra reports the error when it parses them again.
func funcSplit(root *cobra.Command, words []string) (before, rest []string) {
	root.InitDefaultHelpFlag()
	root.InitDefaultVersionFlag()
	if err := root.ParseFlags(words); err != nil {
		return words, nil
	}
	rest = root.Flags().Args()
	before = words[:len(words)-len(rest)]
	if n := len(before); n > 0 && before[n-1] == "--" {
		before = before[:n-1]
	}
	return before, rest
}

// funcComplete is funcWords for a shell's completion request.
func funcComplete(root *cobra.Command, words []string) []string {
	given, word := words[1:len(words)-1], words[len(words)-1]
	before, rest := funcSplit(root, given)
	switch {
	case len(rest) > 0:
		return slices.Concat(words[:1], before, []string{"--target=" + rest[0]}, rest[1:], []string{word})
	case root.ParseFlags(given) != nil || strings.HasPrefix(word, "-"):
		return words // an option, or its value
	}
	return slices.Concat(words[:1], given, []string{"--target=" + word})
}

// do wraps f as a command's RunE, with a connection. Ctrl-C ends it.
func (l *funcLine) do(f func(ctx context.Context, conn *client.Conn, words []string) error) func(*cobra.Command, []string) error {
	return l.a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		if err := l.check(); err != nil {
			return err
		}
		return f(ctx, conn, words)
	})
}

// order is do for commands that send an order. Ctrl-C cancels unstarted calls; a second one exits.
func (l *funcLine) order(f func(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, words []string) error) func(*cobra.Command, []string) error {
	return l.a.RawAction(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if err := l.check(); err != nil {
			return err
		}
		conn, err := l.a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx, in := jobview.WatchInterrupts(ctx, jobview.Teller(l.a.App, funcName, l.a.Bar()))
		defer in.Stop()
		return in.Verdict(cli.InterruptedOr(ctx, f(ctx, conn, in, words)), false)
	})
}

// follow starts a call and makes it the job that Ctrl-C cancels.
func (l *funcLine) follow(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, opt funccall.Options, method string, args ...any) (*funccall.Job, error) {
	job, err := funccall.Start(ctx, conn, l.target, opt, method, args...)
	if err != nil {
		return nil, err
	}
	if job.Job != nil {
		in.Follow(job.Job)
	}
	return job, nil
}

// values calls a method and waits for the value of each machine.
func (l *funcLine) values(ctx context.Context, conn *client.Conn, in *jobview.Interrupts, mapped bool, method string, args ...any) (map[string]any, error) {
	opt, err := l.options(ctx, conn, mapped)
	if err != nil {
		return nil, err
	}
	job, err := l.follow(ctx, conn, in, funccall.Options{Options: opt}, method, args...)
	if err != nil {
		return nil, err
	}
	defer job.Close()
	return job.Values()
}

// check validates the options that come before the target.
func (l *funcLine) check() error {
	l.target = trimTarget(l.target)
	switch {
	case l.target == "":
		return cli.Usagef("specify the target before the command, such as: func '*' ping")
	case l.seconds < 0 || l.seconds > 1e8:
		return cli.Usagef("-t %g: expected a number of seconds", l.seconds)
	case l.yesCount < 0 || l.upTo < 0:
		return cli.Usagef("--yes-count and --up-to must not be negative")
	}
	return nil
}

// options returns the options of a command's order. mapped forces routing by the map.
func (l *funcLine) options(ctx context.Context, conn *client.Conn, mapped bool) (client.Options, error) {
	mapped = mapped || l.byMap || l.reach.Delegate
	o := client.Options{
		Exclude: l.exclude.String(), Timeout: time.Duration(l.seconds * float64(time.Second)), Reconnect: l.a.Reconnect,
		Direct: l.reach.Direct && !mapped, Delegate: mapped, MapFile: l.way.File,
		Confirmed: l.yesCount, Confirm: l.confirm,
		OnResolve: func(r client.Resolved) {
			for _, hint := range l.a.selectNewHints(r) {
				// At the end of the line, the flag would be an argument of the method.
				l.tell("%s", strings.Replace(hint, "add --delegate", "add --delegate before the target", 1))
			}
			if len(r.Silent) > 0 {
				l.tell("%s did not report the members of its groups: machines may be missing", target.Fold(r.Silent))
			}
		},
	}
	if err := conn.DecideReach(ctx, &o); err != nil {
		return o, err
	}
	err := l.down.exclude(ctx, conn, l.target, &o, l.tell)
	return o, err
}

func (l *funcLine) tell(format string, words ...any) {
	l.a.Note("%s: %s", funcName, ui.EscapeLine(fmt.Sprintf(format, words...))) // a machine's text must not begin a line
}

func (l *funcLine) print(f funccall.Format, v any) error {
	text, err := f.Text(v)
	if err != nil {
		return err
	}
	if err := l.a.Write([]byte(text + "\n")); err != nil {
		return err
	}
	return l.a.Flush()
}

// funcErrors returns the machines whose values are errors.
func funcErrors(values map[string]any) []string {
	var failed []string
	for name, v := range values {
		if funccall.IsError(v) {
			failed = append(failed, name)
		}
	}
	return failed
}

// funcVerdict returns the command's error if any machine failed. The failures have been shown already.
func funcVerdict(failed []string, all int) error {
	if len(failed) == 0 {
		return nil
	}
	return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf("%d of %s returned an error: %s",
		len(failed), phrase.Plural(all, "machine"), target.Fold(failed)))
}
