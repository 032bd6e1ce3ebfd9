package orders

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/work/callargs"
)

// inlineScript is the largest script that travels inside its order, in bytes.
const inlineScript = 64 << 10

func (a *app) scriptCmd() *cobra.Command {
	var (
		flags       jobview.JobFlags
		how         jobview.OrderFlags
		f           runFlags
		interpreter string
	)
	cmd := &cobra.Command{
		Use:   "script FILE TARGET [-- ARGUMENT...]",
		Short: "Run a local script on machines",
		Long: `Script runs the local FILE on machines, and shows its output as "dominion run"
does. Give - as FILE to read the script from standard input. Each machine
deletes its copy afterwards.

The script's #! line names its interpreter. If there is no such line, the
extensions .py, .pl, .rb and .bash select the interpreter, and any other file
runs with /bin/sh. DOS line endings are converted, and a byte-order mark is
removed. A script may have at most 16 MiB. The logs record the script's name,
arguments and digest.`,
		Example: `  # Run a script with arguments
  dominion script cleanup.sh 'web*' -- --days 30
  # Run one as another user
  dominion script report.py '@db' --user postgres -t 10m`,
		Args:              cli.Args(2, -1, "a file and a target"),
		ValidArgsFunction: a.completeFileAndTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if n := cmd.ArgsLenAtDash(); n != 2 && (n >= 0 || len(words) > 2) {
			return cli.Usagef("specify a file and one target, then -- and the script's arguments")
		}
		content, err := cli.ReadVerbatim(a.Stdin, words[0], callargs.MaxScript)
		if err != nil {
			return cli.Usagef("read the script: %v", err)
		}
		script, err := callargs.PrepareScript(words[0], content, interpreter)
		if f.script = (*scriptFile)(script); err != nil {
			return cli.Usagef("%s %v", words[0], err)
		}
		return a.run(ctx, cmd, &flags, &how, &f, words[1:])
	})
	f.register(cmd, &flags, &how)
	cmd.Flags().StringVar(&interpreter, "interpreter", "", "run the script with `PROGRAM`, such as 'bash -e' (default: by #! or the extension)")
	return cmd
}

// scriptFile is a local script, prepared for sending to machines.
type scriptFile callargs.ScriptIn

func (s *scriptFile) arguments(words []string) (method string, m map[string]any) {
	m = map[string]any{"name": s.Name, "interpreter": s.Interpreter, "digest": s.Digest, "size": s.Size}
	if len(words) > 0 {
		m["args"] = words
	}
	if s.Size <= inlineScript {
		m["content"] = callargs.EncodeBytes(s.Content)
	}
	return callargs.MethodScript, m
}

// send uploads the script to the overlord if it is too large to travel in the order.
func (s *scriptFile) send(ctx context.Context, conn *client.Conn) error {
	if s == nil || s.Size <= inlineScript {
		return nil
	}
	return conn.SendContent(ctx, s.Content)
}
