package orders

import (
	"context"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
)

func (a *app) schedulePauseCmd() (cmd *cobra.Command) {
	var reason string
	cmd = &cobra.Command{
		Use: "pause NAME", Short: "Pause a schedule until it is resumed",
		Long: `Pause stops machines from starting runs of a schedule, but keeps the schedule
and its steps. A run that has already begun finishes. Runs that fall into the
pause are not made up later, and do not count as missed. "dominion status" lists
the schedule until you resume or remove it.

If some machines could not be reached, they may still run the schedule; a line
that begins with MAY RUN lists them. To pause another operator's schedule, you
need the right overlord.schedules.`,
		Example: `  # Pause a schedule during a migration
  dominion schedule pause trim --reason 'new storage'`,
		SuggestFor: []string{"disable", "suspend", "hold"},
		Args:       cli.Args(1, 1, "a schedule name"), ValidArgsFunction: a.completeSchedule,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			out, err := a.NewActor(conn).PauseSchedule(ctx, words[0], reason)
			return a.ShowOutcome(cmd, out, err)
		}),
	}
	cmd.Flags().StringVar(&reason, "reason", "", "record `TEXT` as the reason, which dominion status shows")
	return cmd
}

func (a *app) scheduleResumeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "resume NAME", Short: "Let a paused schedule run again",
		Long: `Resume lets machines run a paused schedule again, starting at its next scheduled
time. To resume another operator's schedule, you need the right
overlord.schedules, and the right to call each step's method on the schedule's
machines.`,
		Example: `  # Resume a schedule
  dominion schedule resume trim`,
		SuggestFor: []string{"enable", "unpause", "continue"},
		Args:       cli.Args(1, 1, "a schedule name"), ValidArgsFunction: a.completeSchedule,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			s, err := a.NewActor(conn).ResumeSchedule(ctx, words[0])
			if err != nil {
				return err
			}
			s.Runs = nil
			return a.showSchedule(s)
		}),
	}
}
