package orders

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/cli"
	"dominion/internal/work/mistake"
)

// commonFlags are those of ours that many other programs have too, by their long or short form.
const commonFlags = "comment diff dir env exclude login quiet raw shell sort stdin timeout tty user"

// checkCommandFlags finds our flags inside a remote command that has no -- before it. The command would run without
// them. first is the index of the command's first word among the arguments.
func (a *app) checkCommandFlags(ctx context.Context, cmd *cobra.Command, first int) error {
	if cmd.ArgsLenAtDash() >= 0 {
		return nil
	}

	var taken []*pflag.Flag
	again := pflag.NewFlagSet("", pflag.ContinueOnError)
	again.AddFlagSet(cmd.Flags())
	_ = again.ParseAll(a.Words, func(flag *pflag.Flag, _ string) error { // The first parse has accepted them.
		if again.NArg() > first+1 { // The name of our own command is an argument here.
			taken = append(taken, flag)
		}
		return nil
	})

	isOneWord := cmd.Flags().NArg() == first+1 // People do write "uptime -x web2", and flags after a quoted script.
	for _, flag := range taken {
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + " or " + name
		}
		if flag.Name == "force" { // It would also override the refusal.
			return cli.Usagef("--force may be meant for the command; write -- before the command")
		}
		if !isOneWord && slices.Contains(strings.Fields(commonFlags), flag.Name) {
			mistake.Report(ctx, fmt.Sprintf("%s is read as a flag of dominion, so the command runs without it; "+
				"write -- before the command, and dominion's own flags before the --", name))
		}
	}
	return nil
}
