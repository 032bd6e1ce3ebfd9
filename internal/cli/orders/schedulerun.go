package orders

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
)

const scheduleRunLong = `Run sends a schedule's steps to its machines now, as one order signed by you,
like "dominion steps". With TARGET, only those of the schedule's machines that
match get the order. This also works while the schedule is paused. It does not
change the schedule's times, and does not open or close the schedule's events.

If the schedule was set with --drift, this run is a dry run too. If it was set
with --spread and the run has more than one machine, you must give stages, such
as --batch 1. Machines below sub-overlords are reached only if they are in the
map.

You need the right to call each step's method. For another operator's schedule
you also need the right overlord.schedules. If the fleet has a roster, you can
run only your own schedules, and the command asks for confirmation as
"dominion schedule sign" does.`

func (a *app) scheduleRunCmd() *cobra.Command {
	var (
		flags           jobview.JobFlags
		how             jobview.OrderFlags
		view            jobview.ViewFlags
		yes, mayOverlap bool
	)
	cmd := &cobra.Command{
		Use: "run NAME [TARGET]", Short: "Run a schedule once, now", Long: scheduleRunLong,
		Example: `  # Try a new schedule on one machine
  dominion schedule run trim db1
  # Run it on all its machines, one after the other
  dominion schedule run trim --batch 1`,
		SuggestFor: []string{"start", "trigger", "now", "exec"},
		Args:       cli.Args(1, 2, "a schedule name, and at most one target"),
		ValidArgsFunction: func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(words) == 0 {
				return a.completeSchedule(cmd, words, word)
			}
			return a.CompleteTarget(cmd, words[1:], word)
		},
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err = cmp.Or(err, how.Set(cmd, &opt), view.Check(a.App, cmd)); err != nil {
			return err
		}
		a.prepareRenewal(&opt, words[0], "Run these steps now?", yes)

		r := order.Request{Method: client.MethodSteps, Options: opt}
		if len(words) == 2 {
			if r.Target = words[1]; r.Target == "" {
				return cli.Usagef("the target is empty; omit it to run on all of the schedule's machines")
			}
		}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		o.View.Flags = view
		o.View.SetMethod(r.Method)
		return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
			return o.Sender.RunSchedule(ctx, words[0], o.Request, mayOverlap)
		})
	})

	flags.Register(cmd,
		"limit the total time of all steps on a machine to `DURATION` (default: only each step's own timeout)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	view.Register(cmd)
	cmd.Flags().Lookup("dry-run").Usage = "show what each step would change, and mark the steps that have no dry run"
	cmd.Flags().BoolVar(&yes, "yes", false, yesUsage)
	cmd.Flags().BoolVar(&mayOverlap, "overlap", false, "also start on machines where the previous run has not finished")
	return cmd
}
