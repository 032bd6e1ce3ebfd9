package orders

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/module"
	"dominion/target"
)

const stepsLong = `Steps sends machines a list of calls as one order. Each machine runs the steps
one after the other by itself, and continues across a reboot and while the
overlord is unreachable. If a step fails, the remaining steps are skipped,
except for the cleanup steps: those with "always: true". You need the right to
call each step's method.

FILE is a YAML list of at most 100 steps. Give - to read standard input. For
example:

  - {run: [/usr/local/bin/drain]}
  - {id: up, call: package.upgrade, with: {security: true}}
  - {run: [systemctl, restart, nginx], if: steps.up.changed}
  - {call: reboot.now, with: {if_wanted: true, wait: true}}
  - {script: check.sh, timeout: 5m}
  - {copy: motd, to: /etc/motd}
  - {run: [/usr/local/bin/undrain], always: true}

With "template: true" or "per_machine: true", a copy step gives each machine its
own files, as the flags of dominion copy do.

A step may also have the keys "until" (a condition that its result must meet),
"retry" (for how long to repeat a read-only step that fails) and "may_fail"
(continue if the step fails). A string after "run" stops at its first failing
command, as with set -e, except in a cleanup step. A command is stopped after
1 hour, unless its step sets another timeout.

Ctrl-C cancels the job, but the cleanup steps still run. To stop them too,
cancel the job again with "dominion job cancel".

` + jobview.RolloutHelp

func (a *app) stepsCmd() *cobra.Command {
	var (
		flags jobview.JobFlags
		how   jobview.OrderFlags
		view  jobview.ViewFlags
		own   templateFlags
	)
	cmd := &cobra.Command{
		Use:   "steps FILE TARGET",
		Short: "Run several steps on each machine, such as drain, patch and reboot",
		Long:  stepsLong,
		Example: `  # See what would change
  dominion steps patch.yaml '@web' --dry-run
  # Patch one machine, then a tenth, then all
  dominion steps patch.yaml '@web' --canary 1,10%,100% --max-failures 1
  # Continue a job from the step that failed
  dominion job rerun 0c52a1 --steps patch.yaml --from-failed`,
		Args:              cli.Args(2, 2, "a file and a target"),
		ValidArgsFunction: a.completeFileAndTarget,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err = cmp.Or(err, how.Set(cmd, &opt), view.Check(a.App, cmd)); err != nil {
			return err
		}
		r := order.Request{Target: words[1], Method: client.MethodSteps, Options: opt}
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, r)
		o.View.Flags = view
		o.View.SetMethod(r.Method)
		return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
			list, err := a.readSteps(ctx, o.Sender.Conn, words[0])
			if err == nil {
				err = own.setVars(cmd, list)
			}
			if err != nil {
				return order.Outcome{}, err
			}
			if own.render != "" {
				return renderSteps(ctx, o, &own, list)
			}
			if err := o.Sender.UploadOwnFiles(ctx, o.Request, list); err != nil {
				return order.Outcome{}, err
			}
			o.Request.Arguments = func(module.Schema) ([]byte, error) { return o.Sender.UploadSteps(ctx, list) }
			return o.Send(ctx)
		})
	})
	flags.Register(cmd,
		"limit the total time of all steps on a machine to `DURATION` (default: only each step's own timeout)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	view.Register(cmd)
	own.register(cmd)
	cmd.Flags().Lookup("dry-run").Usage = "show what each step would change, and mark the steps that have no dry run"
	return cmd
}

func renderSteps(
	ctx context.Context, o *jobview.Ordering, flags *templateFlags, list *client.Steps,
) (order.Outcome, error) {
	if !list.HasOwnFiles() {
		return order.Outcome{}, cli.Usagef("--render requires a copy step with template or per_machine")
	}
	return flags.renderLocally(ctx, o, func(c *client.Client) ([]string, error) {
		return c.RenderSteps(ctx, list, flags.render)
	})
}

func (a *app) completeFileAndTarget(
	cmd *cobra.Command, words []string, word string,
) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return a.CompleteTarget(cmd, words[1:], word)
}

func (a *app) readSteps(ctx context.Context, conn *client.Conn, file string) (*client.Steps, error) {
	if file == "-" {
		return conn.ParseSteps(ctx, "standard input", a.Stdin)
	}
	return conn.ReadSteps(ctx, file)
}

// prepareSteps returns the arguments for the rerun of a job with steps.
func (r *rerun) prepareSteps(ctx context.Context, o *jobview.Ordering) ([]byte, error) {
	sender := &o.Sender
	list, err := r.app.readSteps(ctx, sender.Conn, r.steps)
	if err != nil {
		return nil, err
	}
	if err := r.templates.setVars(r.cmd, list); err != nil {
		return nil, err
	}
	if err := r.uploadOwnFiles(ctx, o, list); err != nil {
		return nil, err
	}
	if args, err := sender.UploadSteps(ctx, list); err != nil || !r.fromFailed {
		return args, err
	}
	if err := sender.StartAtFailures(ctx, r.job, list, o.Request.Options); err != nil {
		return nil, err
	}
	return sender.UploadSteps(ctx, list) // The overlord has the files by now.
}

// uploadOwnFiles makes the files of the machines that the rerun takes.
func (r *rerun) uploadOwnFiles(ctx context.Context, o *jobview.Ordering, list *client.Steps) error {
	if !list.HasOwnFiles() {
		return nil
	}
	left, err := order.PlanRerun(ctx, o.Sender.Conn, r.job, o.Request.Options)
	if err != nil {
		return err
	}

	again := order.Request{Target: target.Fold(left.Names), Method: client.MethodSteps, Options: o.Request.Options}
	again.Options.Continues = r.job.ID
	again.Options.Private = again.Options.Private || order.TermsOf(r.job).Private
	if !again.Options.IsReachDecided() {
		again.Options.SetDelegate(r.job.Delegate)
	}
	return o.Sender.UploadOwnFiles(ctx, again, list)
}
