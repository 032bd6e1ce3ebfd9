package streams

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/wire/stream"
	"dominion/internal/work/callargs"
)

// exitNoTerminal is the exit status for a terminal that did not open or was cut, as with ssh. The lower
// ones belong to the program on the machine.
const exitNoTerminal = 255

// RecordHelp describes --record.
const RecordHelp = "record the output on the machine, for dominion job replay"

func (a *app) shellCmd() *cobra.Command {
	var (
		flags  streamFlags
		f      ProcessFlags
		record bool
	)
	cmd := &cobra.Command{
		Use: "shell MACHINE", Short: "Open a login shell on a machine",
		Long: `Shell opens a login shell on MACHINE, as the agent's user unless you give
--user. The machine needs no sshd and no open port. The overlord cannot read
what you type or see.

Type exit to leave. If the terminal hangs, press Enter, then ~ and a dot, as in
ssh. If the connection is lost, the shell is stopped, so use tmux on the machine
for work that must continue.

The exit status is that of the shell, or 255 if the terminal could not be opened
or was disconnected. The policy must allow you the method terminal.open. To run
a single program on a terminal, use "dominion run -t".

The directory and the program are checked with the user's permissions, so homes
on NFS with root_squash work. If the user cannot enter the home, the shell
starts in /. A limit that the kernel refuses causes only a warning.`,
		Example: `  # Log in as root
  dominion shell web1
  # As another user, recorded, with a reason for the audit log
  dominion shell db1 --user postgres --record --comment 'ticket 123'
  # A machine below a sub-overlord
  dominion shell web7 --delegate`,
		Args: func(cmd *cobra.Command, words []string) error {
			if len(words) > 1 {
				return errors.New("too many arguments: specify only a machine; to run a program, use: dominion run " +
					"-t MACHINE -- COMMAND")
			}
			return cli.Args(1, 1, "a machine")(cmd, words)
		},
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		machine, err := parseMachine(words[0])
		if err != nil {
			return err
		}
		o, err := flags.order(cmd, machine, stream.MethodTerminal)
		if err != nil {
			return err
		}
		return OpenTerminal(ctx, a.App, cmd, o, f, nil, record)
	})
	flags.register(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.User, "user", "", "log in as `USER`")
	fl.StringVar(&f.Dir, "dir", "", "start in `DIRECTORY` (default: the user's home)")
	fl.StringArrayVar(&f.Env, "env", nil,
		"set an environment variable, `KEY=VALUE`, or KEY alone to pass its value from your environment; may be "+
			"repeated")
	fl.BoolVar(&record, "record", false, RecordHelp)
	return cmd
}

var termName = lazyregexp.New(`^[A-Za-z0-9._+-]{1,128}$`)

// terminalArguments returns the arguments of terminal.open. It shares most of them with command.run.
func terminalArguments(a *cli.App, f ProcessFlags, argv []string, record bool) (map[string]any, error) {
	shared := map[string]any{"argv": argv}
	if err := f.AddArguments(shared); err != nil {
		return nil, err
	}
	raw, err := callargs.Encode(shared)
	if err != nil {
		return nil, err
	}
	var args map[string]any
	if err := json.Unmarshal(raw, &args); err != nil {
		return nil, err
	}
	if len(argv) == 0 {
		delete(args, "argv")
	}
	if name := a.Getenv("TERM"); termName().MatchString(name) {
		args["term"] = name
	}
	if record {
		args["record"] = true
	}
	return args, nil
}

// OpenTerminal runs a program on a terminal of the machine. Without argv it is the login shell.
func OpenTerminal(ctx context.Context, a *cli.App, cmd *cobra.Command, o Order, f ProcessFlags, argv []string, record bool) error {
	if err := textOnly(a, cmd); err != nil {
		return err
	}
	args, err := terminalArguments(a, f, argv, record)
	if err != nil {
		return err
	}
	status, err := runTerminal(ctx, a, cmd, o, args)
	if err == nil && status != 0 {
		return cli.QuietExit(status)
	}
	if err == nil {
		return nil
	}
	code, text := cli.Verdict(cli.Ran(err))
	switch {
	case call.CodeOf(err) == call.TooMany:
		return cli.Usagef("a terminal requires a single machine: %s", text)
	case code == cli.ExitUsage:
		return err
	}
	return cli.ExitWith(exitNoTerminal, text)
}

// ProcessFlags say how a program starts on a machine, with or without a terminal.
type ProcessFlags struct {
	Dir  string
	User string
	Env  []string
}

// AddArguments adds the flags that are set to the arguments of a method.
func (f *ProcessFlags) AddArguments(m map[string]any) error {
	if f.Dir != "" {
		m["dir"] = f.Dir
	}
	if f.User != "" {
		m["user"] = f.User
	}
	if len(f.Env) > 0 {
		env := make(map[string]string, len(f.Env))
		for _, kv := range f.Env {
			k, v, ok := strings.Cut(kv, "=")
			if !ok {
				v, ok = os.LookupEnv(k)
			}
			if !ok || k == "" || strings.ContainsFunc(k, unicode.IsSpace) {
				return cli.Usagef("--env %q: expected KEY=VALUE, or the name of an exported variable", kv)
			}
			env[k] = v
		}
		m["env"] = env
	}
	return nil
}

// ListEmptyProcessFlags returns the [cli.Traits.EmptyFlags] of a command that runs a program on machines.
func ListEmptyProcessFlags() []cli.EmptyFlag {
	return []cli.EmptyFlag{
		{Name: "user", Effect: "the command runs as the agent's user, usually root; specify a user"},
		{Name: "dir", Effect: "the command runs in the default directory; specify a directory"},
		{Name: "stdin", Effect: "the command gets no input; specify a file, or /dev/null"},
	}
}
