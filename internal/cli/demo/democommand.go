package demo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/text/shellword"
)

// demoCommand is a command of the tour.
type demoCommand struct {
	why   string   // why is printed above the command. It may be empty.
	words []string // words begins with one of this program's names.
	fails bool     // fails reports that some machines are meant to fail.
}

// command prepares a command for the demo's overlord. The first word is one of this program's names.
func (d *demo) command(ctx context.Context, words ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, d.exe) //nolint:gosec // this very program
	cmd.Args, cmd.Dir = words, d.dir
	cmd.Env = append(slices.Clone(d.env), "DOMINION_STATE="+d.state())
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = demoGrace
	return cmd
}

// runQuietly runs commands of dominion, and shows the output only of one that fails.
func (d *demo) runQuietly(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		words := append([]string{"dominion"}, args...)
		if out, err := d.command(ctx, words...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", shellLine(words), err, out)
		}
	}
	return nil
}

// show runs commands as the user would.
func (d *demo) show(ctx context.Context, commands ...demoCommand) error {
	for _, c := range commands {
		comment := ""
		if c.why != "" {
			comment = "\n# " + c.why + "\n"
		}
		if err := d.say("%s$ %s\n", comment, shellLine(c.words)); err != nil {
			return err
		}

		cmd := d.command(ctx, c.words...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		err := cmd.Run()
		if c.fails && cmd.ProcessState.ExitCode() == cli.ExitIncomplete {
			err = d.say("(exit status %d: incomplete)\n", cli.ExitIncomplete)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", shellLine(c.words), err)
		}
	}
	return nil
}

// shellLine joins args, quoted for a shell.
func shellLine(args []string) string {
	out := make([]string, len(args))
	for i, a := range args {
		out[i] = a
		if strings.ContainsAny(a, "*?[]@! '\"$&;|<>(){}\\") || a == "" {
			out[i] = shellword.Enclose(a)
		}
	}
	return strings.Join(out, " ")
}
