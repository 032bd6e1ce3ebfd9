package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/client"
	"dominion/internal/work/mistake"
)

const forceUsage = "proceed despite a likely mistake, such as an exclusion that matches no machine"

// ForceFlag gives --force to a command whose change is refused after a likely mistake.
func ForceFlag(cmd *cobra.Command) {
	if cmd.Flags().Lookup("force") == nil {
		cmd.Flags().Bool("force", false, forceUsage)
	}
}

// findForceFlag returns the flag of ForceFlag, or nil. Some commands have a --force with another meaning.
func findForceFlag(cmd *cobra.Command) *pflag.Flag {
	if flag := cmd.Flags().Lookup("force"); flag != nil && flag.Usage == forceUsage {
		return flag
	}
	return nil
}

// collectMistakes returns a context whose likely mistakes are printed as warnings. A command without --force is never
// refused, because its user could not insist.
func (a *App) collectMistakes(ctx context.Context, cmd *cobra.Command) context.Context {
	flag, howToForce := findForceFlag(cmd), "add --force"
	if flag == nil { // The options of func come first.
		flag, howToForce = findForceFlag(cmd.Root()), "add --force before the target"
	}
	ctx = mistake.WithCollector(ctx, &mistake.Collector{
		Warn:       func(text string) { a.Note("%s: likely mistake: %s", cmd.CommandPath(), a.AddressHints(text)) },
		Note:       func(text string) { a.Note("%s: %s", cmd.CommandPath(), a.AddressHints(text)) },
		IsForced:   flag == nil || flag.Value.String() == "true",
		HowToForce: howToForce,
	})
	mistake.Report(ctx, a.findEmptyFlags(cmd)...)
	if exclude := cmd.Flags().Lookup("exclude"); exclude != nil && exclude.Changed && exclude.Value.String() == "" {
		mistake.Note(ctx, "--exclude is empty, so it excludes nothing") // A script's list may really be empty.
	}
	return ctx
}

// getCommandWords returns the words of a command without the program's name.
func getCommandWords(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), "dominion ")
}

// findEmptyFlags returns a likely mistake for each empty value that widens or redirects a command.
func (a *App) findEmptyFlags(cmd *cobra.Command) (texts []string) {
	isEmpty := func(name string) bool {
		f := cmd.Flags().Lookup(name)
		return f != nil && f.Changed && (f.Value.String() == "" || f.Value.String() == "[]")
	}

	for _, f := range a.Program.findTraits(getCommandWords(cmd)).EmptyFlags {
		if isEmpty(f.Name) {
			texts = append(texts, "--"+f.Name+" is empty, so "+f.Effect)
		}
	}

	if a.State != "" || a.Overlord != "" || a.Context != "" {
		return texts
	}
	for _, name := range []string{"state", "overlord", "context"} {
		if isEmpty(name) && cmd.InheritedFlags().Lookup(name) != nil {
			texts = append(texts, "--"+name+" is empty, so the command goes to the default overlord, which may "+
				"belong to another fleet; specify a value, or omit the flag")
		}
	}
	return texts
}

// WithStrictConn is WithConn for a change that is refused after an empty flag. It gives cmd --force.
func (a *App) WithStrictConn(
	cmd *cobra.Command, f func(ctx context.Context, conn *client.Conn, words []string) error,
) func(*cobra.Command, []string) error {
	ForceFlag(cmd)
	return a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		if err := mistake.Refuse(ctx); err != nil {
			return err
		}
		return f(ctx, conn, words)
	})
}
