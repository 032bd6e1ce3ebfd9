package orders

import (
	"context"
	"errors"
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
			return cli.Usagef("--force may be meant for the remote command; put -- before the command")
		}
		if !isOneWord && slices.Contains(strings.Fields(commonFlags), flag.Name) && !mistake.IsForced(ctx) {
			return cli.Usagef("%s is read as a flag of dominion, so the command would run without it; nothing was run; "+
				"put -- before the command, and dominion's own flags before the --", name)
		}
	}
	return nil
}

var errHelpInCommand = errors.New("-h or --help may be meant for the remote command, so nothing was run")

// helpFlag is the flag --help of a command line that can contain a remote command.
type helpFlag struct {
	pflag.Value
	isInCommand func() bool
}

func (h helpFlag) Set(text string) error {
	if h.isInCommand() {
		return errHelpInCommand
	}
	return h.Value.Set(text)
}

// refuseHelpInCommand makes "df -h" without -- an error. Our help would exit with 0, as if the command had run. first
// is the index of the command's first word among the arguments.
func (a *app) refuseHelpInCommand(cmd *cobra.Command, first int) {
	cmd.InitDefaultHelpFlag()
	flags := cmd.Flags()
	help := flags.Lookup("help")
	help.Value = helpFlag{Value: help.Value, isInCommand: func() bool {
		return flags.NArg() > first && (cmd.Name() == "run" || isRunMethod(flags.Arg(1)))
	}}

	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		switch {
		case errors.Is(err, errHelpInCommand):
			return fmt.Errorf("%w; put -- before the command, and dominion's own flags before the --: dominion %s",
				errHelpInCommand, strings.Join(cli.QuoteWords(a.insertDash(flags, first)), " "))
		case cmd.Name() == "run":
			return explainRunFlagError(cmd, err)
		}
		return cmd.Parent().FlagErrorFunc()(cmd, err)
	})
}

// insertDash returns the typed words with -- before the argument first.
func (a *app) insertDash(flags *pflag.FlagSet, first int) []string {
	again := pflag.NewFlagSet("", pflag.ContinueOnError)
	again.AddFlagSet(flags)
	for i := range a.Words {
		_ = again.ParseAll(a.Words[:i+1], func(*pflag.Flag, string) error { return nil }) // A value may be cut off.
		if again.NArg() > first+1 {
			return slices.Insert(slices.Clone(a.Words), i, "--")
		}
	}
	return a.Words
}
