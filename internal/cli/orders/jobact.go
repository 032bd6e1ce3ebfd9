package orders

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/admin"
	"dominion/internal/front/order"
)

func (a *app) jobWatchCmd() *cobra.Command {
	return a.viewCmd(client.WatchOptions{}, &cobra.Command{
		Use: "watch ID", Short: "Follow a job until it finishes",
		Long: `Watch shows all results of a job in the same form as "dominion call", including
those that have already arrived. It waits until the job has finished, and exits
with the job's exit status. If commands are still running, their most recent
output and all further output appear on standard error, unless you give -q or
-o. Ctrl-C stops watching, and does not cancel the job.`,
		Example: `  # Follow a job
  dominion job watch 0c52a1
  # Follow it as JSON lines
  dominion job watch 0c52a1 -o jsonl`,
	})
}

func (a *app) jobResultsCmd() *cobra.Command {
	return a.viewCmd(client.WatchOptions{Now: true}, &cobra.Command{
		Use: "results ID", Short: "Show the stored results of a job",
		Long: `Results shows the results that the overlord has stored so far, in the same
formats as "dominion call". If the job is still running, machines without a
result are pending ("awaited" in JSON), and the exit status is 3. For a command
that is still running, its most recent output is shown; in JSON it is under the
key "recent".`,
		Example: `  # Show the results
  dominion job results 0c52a1
  # Print one JSON line for each machine
  dominion job results 0c52a1 -o jsonl
  # Show only how the answers differ
  dominion job results 0c52a1 --diff`,
	})
}

// viewCmd fills in a command that shows an existing job.
func (a *app) viewCmd(opt client.WatchOptions, cmd *cobra.Command) *cobra.Command {
	var view jobview.ViewFlags
	var follow bool
	cmd.Args, cmd.ValidArgsFunction = cli.Args(1, 1, "a job id"), a.CompleteJob
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if err := view.Check(a.App, cmd); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		opt.Now = opt.Now && !follow
		return a.viewJob(ctx, cmd.CommandPath(), words[0], view, opt)
	})
	view.Register(cmd)
	if opt.Now {
		cmd.Flags().BoolVarP(&follow, "follow", "f", false, "wait for the remaining results, as job watch does")
	}
	return cmd
}

// viewJob shows an existing job. The end of ctx does not cancel the job.
func (a *app) viewJob(ctx context.Context, name, word string, view jobview.ViewFlags, opt client.WatchOptions) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	defer conn.Close()
	v := &jobview.View{App: a.App, Name: name, Bar: a.Bar(), Watching: true, Flags: view}
	defer v.Bar.Clear()
	find := conn.AwaitJob
	if opt.Now {
		find = conn.FindJobOrRun
	}
	info, err := find(ctx, word)
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	v.SetMethod(info.Method)
	if v.Results.Late, err = order.LateResults(ctx, conn, &info); err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	opt.Reconnect, opt.Recent = a.Reconnect, info.Open() && v.WantRecent(opt.Now)
	job, err := conn.Watch(ctx, info.ID, opt)
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	defer job.Close()
	err = v.Read(ctx, job)
	if info.Dropped {
		v.Tell("the outputs of this job were removed to free space, or by audit redact")
	}
	return err
}

func (a *app) jobCancelCmd() *cobra.Command {
	var noWait bool
	cmd := &cobra.Command{
		Use: "cancel ID", Short: "Stop a job",
		Long: `Cancel withdraws the calls that have not started, stops the running calls, and
waits until the job has finished. A running call may still succeed before it is
stopped; check with "dominion job results". If the cancellation could not be
delivered to some machines, a line that begins with MAY RUN lists them, and the
exit status is 3. They are told when they connect.

You can also cancel a job that has finished. This stops its command on
machines that lost their connection while the command was running.

In a job with steps, the cleanup steps (those with "always") still run. To stop
them too, cancel the job a second time.`,
		Example: `  # Stop a job and wait until it has stopped
  dominion job cancel 0c52a1
  # Stop it and return at once
  dominion job cancel 0c52a1 --no-wait`,
		Args:              cli.Args(1, 1, "a job id"),
		ValidArgsFunction: a.CompleteJob,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()

		out, err := a.NewActor(conn).CancelJob(ctx, words[0], !noWait)
		if err := a.ShowOutcome(cmd, out.Outcome, err); err != nil || out.Closing == nil {
			return err
		}
		return a.awaitClosing(ctx, conn, cmd, out)
	})
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "do not wait until the job has stopped")
	return cmd
}

// awaitClosing follows a cancelled job until it is closed.
func (a *app) awaitClosing(ctx context.Context, conn *client.Conn, cmd *cobra.Command, c admin.CancelledJob) error {
	job, err := conn.Watch(ctx, c.Closing.Job, client.WatchOptions{Reconnect: a.Reconnect})
	if err != nil {
		return err
	}
	defer job.Close()

	v := &jobview.View{App: a.App, Name: cmd.CommandPath(), Bar: a.Bar()}
	defer v.Bar.Clear()
	if err := v.ShowClosing(ctx, job, c.Starts); err != nil {
		return err
	}
	mayRun := cli.ExitIfMayRun(len(c.Closing.Unreached) > 0 && job.Counts().Unreachable > 0)
	if a.Output == cli.OutText {
		return mayRun
	}
	c.Closing.Counts = new(job.Counts())
	return cmp.Or(a.Document(c.Closing.Document()), mayRun)
}

func (a *app) jobPauseCmd() *cobra.Command {
	return a.steerCmd(&cobra.Command{
		Use: "pause ID", Short: "Pause a rollout before its next stage",
		Long: `Pause lets the current stage of a rollout finish. The next stage does not begin
until you run "dominion job resume". The order still expires 24 hours after it
was given. A job without stages cannot be paused, only cancelled.`,
		Example: `  # Pause a rollout
  dominion job pause 0c52a1`,
	}, admin.Actor.PauseJob)
}

func (a *app) jobResumeCmd() *cobra.Command {
	stage := 0
	cmd := a.steerCmd(&cobra.Command{
		Use: "resume ID", Short: "Continue a paused rollout, or confirm its next stage",
		Long: `Resume continues a rollout that was paused, or that waits for confirmation of
its next stage (--confirm). The remaining stages skip each machine on which they
would undo a newer change.`,
		Example: `  # Continue a rollout
  dominion job resume 0c52a1
  # Confirm stage 2, and no other
  dominion job resume 0c52a1 --stage 2`,
	}, func(actor admin.Actor, ctx context.Context, word string) (admin.Outcome, error) {
		if stage < 0 {
			return admin.Outcome{}, cli.Usagef("--stage %d: expected a stage number", stage)
		}
		return actor.ResumeJob(ctx, word, stage)
	})
	cmd.Flags().IntVar(&stage, "stage", 0, "resume only if stage `N` is the next one")
	return cmd
}

// steerCmd fills in a command that pauses or resumes a rollout.
func (a *app) steerCmd(
	cmd *cobra.Command, steer func(admin.Actor, context.Context, string) (admin.Outcome, error),
) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cli.Args(1, 1, "a job id"), a.CompleteJob
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		out, err := steer(a.NewActor(conn), ctx, words[0])
		return a.ShowOutcome(cmd, out, err)
	})
	return cmd
}
