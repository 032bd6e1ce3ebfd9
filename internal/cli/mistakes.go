package cli

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/internal/mistake"
)

// ForceFlag gives --force to a command whose change strict_orders can refuse.
func ForceFlag(cmd *cobra.Command) {
	if cmd.Flags().Lookup("force") == nil {
		cmd.Flags().Bool("force", false, "go ahead despite a likely mistake, which strict_orders would refuse")
	}
}

// collectMistakes returns a context whose likely mistakes are printed as warnings. A command without --force is never
// refused, because its user could not insist.
func (a *App) collectMistakes(ctx context.Context, cmd *cobra.Command) context.Context {
	isForced, lacksFlag := cmd.Flags().GetBool("force")
	return mistake.WithCollector(ctx, &mistake.Collector{
		Warn:       func(text string) { a.Note("%s: likely mistake: %s", cmd.CommandPath(), text) },
		IsForced:   isForced || lacksFlag != nil,
		HowToForce: "add --force",
	})
}
