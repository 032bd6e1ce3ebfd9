package funccmd

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
)

const funcCommand = "func-command"

const notFound = 127 // the exit status of a shell that does not find a command

// commandTool is one run of func-command.
type commandTool struct {
	codes, oneLine bool
	dir            string
}

func (a *app) funcCommandRoot() *cobra.Command {
	var c commandTool
	cmd, t := a.funcToolRoot(&cobra.Command{
		Use:   funcCommand + " COMMAND...",
		Short: "Run a command on machines",
		Long: `Run a command with a shell on machines, and print its output by machine. Options
may follow the command, so quote a command that has its own options.` + toolHelp + `
It is also 3 if the command is not found. To see the command's own exit status
on each machine, add --returncodes.

` + funcGuardHelp,
		Example: `  # Run a command on all machines
  func-command uptime
  # Print one line for each, with the exit status
  func-command --host '@web' -1 --returncodes 'systemctl is-active nginx'`,
		Args: cli.Args(1, -1, "a command"),
	}, 300, func(ctx context.Context, t *funcTool, words []string) error {
		return c.run(ctx, t, strings.Join(words, " "))
	})
	t.confirms(cmd)
	fl := cmd.Flags()
	fl.BoolVar(&c.codes, "returncodes", false, "print exit statuses, too")
	fl.BoolVarP(&c.oneLine, "oneline", "1", false, "print one line for each machine")
	fl.StringVarP(&c.dir, "output-to-dir", "o", "", "write each machine's output to `DIR`/HOST.output")
	return cmd
}

func (c *commandTool) run(ctx context.Context, t *funcTool, command string) error {
	var dir *os.Root
	if c.dir != "" { // fail before running anything if the output cannot be stored
		err := os.MkdirAll(c.dir, 0o700)
		if err == nil {
			dir, err = os.OpenRoot(c.dir)
		}
		if err != nil {
			return fmt.Errorf("open the output directory: %w", err)
		}
		defer dir.Close()
	}
	if err := t.a.Text("%s\n", command); err != nil {
		return err
	}
	values, err := t.call(ctx, "command.run", command)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		r := commandOf(values[name])
		if r.code == notFound {
			t.wrong(name, "", r.errors)
			continue
		}
		if dir != nil {
			err = dir.WriteFile(name+".output", []byte(command+"\n"+c.shown(name, r)), 0o600)
		} else {
			err = t.a.Text("%s", c.shown(name, r))
		}
		if err != nil {
			return fmt.Errorf("write the output of %s: %w", name, err)
		}
	}
	if dir == nil {
		return nil
	}
	return t.a.Text("output written to %s\n", c.dir)
}

// shown formats one machine's result.
func (c *commandTool) shown(name string, r commandResult) string {
	if c.oneLine {
		text := strings.ReplaceAll(strings.TrimSpace(r.out), "\n", " ")
		if c.codes {
			text = fmt.Sprintf("%d:%s", r.code, text)
		}
		return name + ":" + text + "\n"
	}
	text := name + ":\n"
	for _, part := range []string{r.out, r.errors} {
		if part = strings.TrimSuffix(part, "\n"); part != "" {
			text += part + "\n"
		}
	}
	if c.codes {
		text += fmt.Sprintf("return code:%d\n", r.code)
	}
	return text
}
