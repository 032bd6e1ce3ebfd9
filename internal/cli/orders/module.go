package orders

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/modules/site"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// maxModule is the largest program that fits into an order, in bytes.
const maxModule = 480 << 10

func (a *app) moduleCmd() *cobra.Command {
	return cli.ParentCommand("module", "Install your own modules on machines",
		`Module installs, removes and lists custom modules. A custom module is a program,
in any language, that provides methods and prints a description of them; see
docs/daily/writing-modules.md. To list all methods that you can call, use
"dominion modules".

A machine accepts push and remove only if its minion.yaml contains the line
  modules_push: true`,
		`  # Install a module on a group
  dominion module push '@web' ./disk_health.py
  # See which custom modules the group has
  dominion module list '@web'
  # Remove one
  dominion module remove web1 disk_health`,
		a.modulePushCmd(), a.moduleRemoveCmd(), a.moduleListCmd())
}

func (a *app) modulePushCmd() *cobra.Command {
	var dir, name string
	cmd := a.moduleOrder(&cobra.Command{
		Use: "push TARGET NAME|FILE", Aliases: []string{"add", "install"},
		Short: "Install or replace a module on machines",
		Long: fmt.Sprintf(`Push sends a module's program to machines. Each machine checks the description
that the program prints, and installs the program only if the description is
valid. You can call the module's methods immediately afterwards.

If the argument contains a slash or a dot, it is the path of a FILE, and the
module is named after the file, without its extension. Otherwise it is the NAME
of a file in the directory that --dir names. The file may have at most %d KiB;
install a larger program with "dominion copy". The file may also be a module
that was written for Func.`, maxModule>>10),
		Example: `  # Install a local file
  dominion module push '*' ./disk_health.py
  # See what a module from --dir would change
  dominion module push '@db' backup_check --dry-run
  # Install a file under another name
  dominion module push web1 /tmp/new.sh --name disk_health`,
		Args: cli.Args(2, 2, "a target, and a module's name or file"),
	}, "module.install", func(words []string) (map[string]any, error) {
		file := words[1]
		if !strings.ContainsAny(file, "/.") {
			file = filepath.Join(dir, file)
		}
		if name == "" {
			name, _, _ = strings.Cut(filepath.Base(file), ".")
		}
		b, err := cli.ReadInput(a.Stdin, file, maxModule)
		if err != nil {
			return nil, cli.Usagef("%s: %v", file, err)
		}
		return map[string]any{"name": name, "content": module.Bytes(b), "digest": site.DigestOf(b)}, nil
	})
	cmd.Flags().StringVar(&dir, "dir", a.HostPath(site.DefaultDir), "local `DIR` that contains NAME")
	cmd.Flags().StringVar(&name, "name", "", "`NAME` of the module (default: the file's name)")
	return cmd
}

func (a *app) moduleRemoveCmd() *cobra.Command {
	return a.moduleOrder(&cobra.Command{
		Use:   "remove TARGET NAME",
		Short: "Remove a module from machines",
		Long: `Remove deletes a module from the machines. You must confirm the number of
machines. Calls to the module that are already running continue.`,
		Example: `  # Remove a module from one machine
  dominion module remove web1 disk_health
  # See where it would be removed
  dominion module remove '*' disk_health --dry-run`,
		Args: cli.Args(2, 2, "a target and a module's name"),
	}, "module.remove", func(words []string) (map[string]any, error) { return map[string]any{"name": words[1]}, nil })
}

func (a *app) moduleListCmd() *cobra.Command {
	return a.moduleOrder(&cobra.Command{
		Use: "list TARGET", Aliases: []string{"show"},
		Short: "List the custom modules of machines",
		Long: `List shows the custom modules of each machine, with versions and digests. It
gives the reason if a module is disabled.`,
		Example: `  # List them on all machines
  dominion module list '*'
  # Print those of one machine as JSON
  dominion module list web1 -o json`,
		Args: cli.Args(1, 1, "a target"),
	}, "module.list", func([]string) (map[string]any, error) { return map[string]any{}, nil })
}

// moduleOrder fills in a command that orders one method for the target in its first word.
func (a *app) moduleOrder(cmd *cobra.Command, method string, arguments func(words []string) (map[string]any, error)) *cobra.Command {
	var (
		flags jobview.JobFlags
		how   jobview.OrderFlags
	)
	cmd.ValidArgsFunction = a.CompleteTarget
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err == nil {
			err = how.Set(cmd, &opt)
		}
		if err != nil {
			return err
		}
		in, err := arguments(words)
		if err != nil {
			return err
		}
		raw, err := callargs.Encode(in)
		if err != nil {
			return err
		}
		if len(raw) > call.MaxArgs {
			return cli.Usagef("%s: the order is too large: %d bytes (the limit is %d)",
				words[len(words)-1], len(raw), call.MaxArgs)
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, order.Request{
			Target: words[0], Method: method, Options: opt,
			Arguments: func(module.Schema) ([]byte, error) { return raw, nil },
		})
		return o.Follow(ctx, o.Send)
	})
	flags.Register(cmd, "give up on a machine after `DURATION`; 0: no limit (default 1m)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	return cmd
}
