package orders

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/cli/streams"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/wire/stream"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/module"
)

// runFlags are the flags that become the arguments of command.run or command.shell.
type runFlags struct {
	shell   shellFlag
	login   bool
	process streams.ProcessFlags
	stdin   string
	fold    bool
	follow  bool
	raw     bool
	view    jobview.ViewFlags
	script  *scriptFile // if set, it runs in place of a command
}

const runLong = `Run starts a command on machines and shows its output. A machine counts as
failed if the command's exit status is not 0.

A command line in one pair of quotes goes to /bin/sh, as with ssh. Several words
are a program and its arguments, and no shell reads them. A pipe or a file on
standard input is sent along, up to 400 KiB. In a shell loop, function or
wrapper script, that needs --stdin -.

On a terminal, each line appears as soon as it is written, after the machine's
name. If the output is not a terminal, or with --fold, the output is shown when
the job has finished, and machines with identical output are grouped. Control
characters are escaped, except with --raw. You get all of the output, up to
1 GiB from each machine. If some is missing, or binary output was escaped into a
pipe or a file, the exit status is 1.

--follow prints each line at once, even into a pipe. The command is stopped when
the pipe or terminal is closed.

If you run it from a terminal, a command has no timeout, and Ctrl-C stops it on
the machines. From cron or CI it gets one hour. If your connection to the
overlord breaks, the command keeps running.

` + cli.TargetHelp + `

If the target has more than 100 machines, you must confirm their number. (The
key guard in overlord.yaml sets that limit.) Type the number when asked, or give
--max-machines N.

In JSON, the result of a machine is {"exit", "stdout", "stderr"}. Output that is
not UTF-8 is in "stdout_base64".`

func (a *app) runCmd() *cobra.Command {
	var (
		flags jobview.JobFlags
		how   jobview.OrderFlags
		f     runFlags
		tty   ttyFlags
	)
	cmd := &cobra.Command{
		Use: "run TARGET -- COMMAND [ARGUMENT]...", Aliases: []string{"exec"},
		Short: "Run a command on machines",
		Long:  runLong,
		Example: `  # Show the kernel of every machine
  dominion run '*' -- uname -r
  # Use a shell
  dominion run 'web*' -- 'systemctl is-failed nginx || true'
  # Follow a log until Ctrl-C
  dominion run 'web*' --follow -- journalctl -fu nginx
  # Start long work, and print the id of its job
  dominion run db1 --async --wait-for 24h -- /usr/local/bin/migrate
  # Run it tonight
  dominion run 'web*' --at 23:00 -- systemctl restart nginx
  # Save the exact output of one machine
  dominion run db1 --raw -- pg_dump shop > shop.sql
  # Compare a file across a group
  dominion run '@web' --diff -- cat /etc/ssh/sshd_config
  # Send a local file as standard input
  dominion run '@web' -- tee /etc/nginx/conf.d/site.conf < site.conf`,
		Args:              cli.Args(2, -1, "a target, --, and a command"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if n := cmd.ArgsLenAtDash(); n > 1 {
			if _, err := time.ParseDuration(words[1]); err == nil {
				return cli.Usagef("unexpected argument %q before --; for a time limit, use --timeout %[1]s", words[1])
			}
			return cli.Usagef("unexpected argument %q before --; separate multiple targets with commas", words[1])
		} else if n == 0 {
			return cli.Usagef("specify a target before --")
		}
		if err := a.checkCommandFlags(ctx, cmd, 1); err != nil {
			return err
		}
		if err := a.chooseShell(ctx, cmd, &f.shell, words[1:]); err != nil {
			return err
		}
		if tty.on || tty.record {
			return a.runOnTerminal(ctx, cmd, &flags, &how, &f, tty, words)
		}
		if a.InTerm && len(words) == 2 && f.stdin == "" && slices.Contains([]string{"sh", "bash", "dash", "zsh", "ksh", "fish"}, path.Base(words[1])) {
			return cli.Usagef("%s would exit immediately, because it has no terminal; for a terminal, use dominion "+
				"shell or -t; for shell commands, use -- 'a; b'; for a script file, use dominion script",
				words[1])
		}
		return a.run(ctx, cmd, &flags, &how, &f, words)
	})
	f.register(cmd, &flags, &how)
	tty.register(cmd)
	f.shell.register(cmd.Flags(), "")
	a.refuseHelpInCommand(cmd, 1)
	return cmd
}

// explainRunFlagError asks for -- only if the bad flag stands behind the beginning of the command.
func explainRunFlagError(cmd *cobra.Command, err error) error {
	if cmd.Flags().NArg() > 1 {
		return fmt.Errorf("%w; put -- before the command", err)
	}
	return fmt.Errorf("%w%s; see: %s --help", err, cli.SuggestFlag(cmd, err), cmd.CommandPath())
}

// register adds the flags that run and script share.
func (f *runFlags) register(cmd *cobra.Command, flags *jobview.JobFlags, how *jobview.OrderFlags) {
	flags.Register(cmd, "stop the command after `DURATION`; 0: no limit (default 1h; no limit from a terminal, or with --follow, --raw or --at)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	f.view.Register(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.process.Dir, "dir", "", "run in the working directory `DIR` (default: the user's home)")
	fl.StringVar(&f.process.User, "user", "", "run as `USER`, a name or uid (default: the agent's user)")
	fl.BoolVar(&f.login, "login", false,
		"apply the user's limits and /etc/environment, as ssh does; this is always done with -t")
	fl.StringArrayVar(&f.process.Env, "env", nil,
		"set the variable `KEY=VALUE`; KEY alone passes its value from your environment; may be repeated")
	fl.StringVar(&f.stdin, "stdin", "", "send `FILE` as standard input, at most 400 KiB; - is your own standard input")
	fl.BoolVar(&f.fold, "fold", false, "show identical outputs only once, at the end (default when not on a terminal)")
	fl.BoolVarP(&f.follow, "follow", "f", false,
		"print lines as they come, even into a pipe; stop the command when the pipe or terminal is closed")
	fl.BoolVar(&f.raw, "raw", false, "print the exact bytes of the output; only for a single machine")
}

func (a *app) run(ctx context.Context, cmd *cobra.Command, flags *jobview.JobFlags, how *jobview.OrderFlags, f *runFlags, words []string) error {
	opt, err := flags.Options(cmd)
	if err == nil {
		err = how.Set(cmd, &opt)
	}
	if err != nil {
		return err
	}
	if err := f.view.Check(a.App, cmd); err != nil {
		return err
	}
	fold := f.fold || a.Quiet || !cmd.Flags().Changed("fold") && (!a.OutTerm || f.view != jobview.ViewFlags{})
	switch {
	case a.Output != cli.OutText && (f.raw || cmd.Flags().Changed("fold")):
		return cli.Usagef("--fold and --raw cannot be used with -o %s", a.Output)
	case !fold && f.view != jobview.ViewFlags{}:
		return cli.Usagef("--diff and --sort cannot be used with --fold=false")
	case f.raw && f.view != jobview.ViewFlags{}:
		return cli.Usagef("--raw cannot be used with --diff or --sort")
	case f.raw && f.fold:
		return cli.Usagef("--raw cannot be used with --fold")
	case f.raw && how.Async:
		return cli.Usagef("--raw cannot be used with --async")
	case f.raw && opt.Limit == 0:
		opt.Limit = 1 // the bytes of several machines would mix
	case f.raw && opt.Limit > 1:
		return cli.Usagef("--raw requires a single machine, so it cannot be used with --max-machines %d", opt.Limit)
	}
	o := jobview.NewOrdering(a.App, cmd.CommandPath(), how, order.Request{Target: words[0]})
	v := o.View
	v.Body = ui.BareRunLines
	v.Raw = f.raw
	v.Flags = f.view
	if a.Output == cli.OutText && !fold && !f.raw && !how.Async {
		v.Live = jobview.NewLiveWriter(a.Stdout, a.Stderr, a.Painter())
	}
	opt.Stream, opt.Recent, opt.OnScreen = v.Live != nil || v.Raw, v.Live != nil, v.Live != nil && a.OutTerm
	if (opt.Stream || !opt.At.IsZero()) && opt.Timeout == 0 {
		opt.Timeout = -1
	}
	method, arguments, err := f.arguments(ctx, a.Stdin, words[1:])
	if err != nil {
		return err
	}
	o.Request.Method, o.Request.Options, o.InputFlag = method, opt, "--stdin -"
	if f.follow {
		if err := o.PrepareFollow(cmd); err != nil {
			return err
		}
	}
	return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
		o.Request.Arguments = func(module.Schema) ([]byte, error) {
			if how.DryRun {
				return arguments, nil
			}
			return arguments, f.script.send(ctx, o.Sender.Conn)
		}
		return o.Send(ctx)
	})
}

// arguments returns the method and its arguments as JSON.
func (f *runFlags) arguments(ctx context.Context, in io.Reader, command []string) (string, []byte, error) {
	m := map[string]any{"argv": command}
	method := "command.run"
	if f.shell.isOn {
		mistake.Report(ctx, mistake.FindLostQuotes(command)...)
		method = "command.shell"
		m = map[string]any{"script": strings.Join(command, " ")}
	}
	if f.shell.program != "" {
		m["shell"] = f.shell.program
	}
	if f.script != nil {
		method, m = f.script.arguments(command)
	}
	if f.login {
		m["login"] = true
	}
	if err := f.process.AddArguments(m); err != nil {
		return "", nil, err
	}
	if f.stdin != "" {
		b, err := cli.ReadCommandInput(in, f.stdin)
		if err != nil {
			return "", nil, cli.Usagef("--stdin %s: %v", f.stdin, err)
		}
		cli.ReportEmptyInput(ctx, "--stdin", f.stdin, b)
		m["stdin"] = callargs.EncodeBytes(b)
	}
	b, err := callargs.Encode(m)
	if err != nil {
		return "", nil, err
	}
	return method, b, nil
}

// ttyFlags are the flags of dominion run -t.
type ttyFlags struct{ on, record bool }

func (f *ttyFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.on, "tty", "t", false,
		"run COMMAND on a terminal of a single machine, and exit with its exit status")
	cmd.Flags().BoolVar(&f.record, "record", false, "with -t: "+streams.RecordHelp)
}

// ttyCompatible lists the flags of dominion run that go with -t.
const ttyCompatible = "tty record login shell dir user env timeout comment private delegate map " +
	"exclude limit where hosts-from rerun include-unknown repeat force sample seed state overlord context output"

// runOnTerminal is dominion run -t.
func (a *app) runOnTerminal(ctx context.Context, cmd *cobra.Command, flags *jobview.JobFlags, how *jobview.OrderFlags, f *runFlags, tty ttyFlags, words []string) error {
	if !tty.on {
		return cli.Usagef("--record requires a terminal; add -t")
	}
	var err error
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if !slices.Contains(strings.Fields(ttyCompatible), flag.Name) {
			err = cli.Usagef("-t opens an interactive terminal on one machine, and cannot be used with --%s", flag.Name)
		}
	})
	if err != nil {
		return err
	}
	o := streams.Order{Target: words[0], Method: stream.MethodTerminal}
	if o.Options, err = flags.Options(cmd); err == nil {
		err = how.Set(cmd, &o.Options)
	}
	if err != nil {
		return err
	}
	argv := words[1:]
	if f.shell.isOn {
		mistake.Report(ctx, mistake.FindLostQuotes(argv)...)
		argv = []string{cmp.Or(f.shell.program, "/bin/sh"), "-c", strings.Join(argv, " ")}
	}
	return streams.OpenTerminal(ctx, a.App, cmd, o, f.process, argv, tty.record)
}
