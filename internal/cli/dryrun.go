package cli

import (
	"github.com/spf13/cobra"
)

// noteDryRun ends the output of every dry run that has got as far as results, because they look like real ones.
func (a *App) noteDryRun(cmd *cobra.Command, outcome error) {
	flagged, _ := cmd.Flags().GetBool("dry-run") // most commands have no such flag
	exit := exitErrorOf(outcome)
	if (flagged || a.SentDryRun) && (outcome == nil || exit != nil && exit.Code != ExitUsage) {
		a.Note("dry run: nothing was done")
	}
}
