package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/consent"
	"dominion/internal/order"
	"dominion/internal/phrase"
	"dominion/internal/schedules"
	"dominion/module"
)

func (a *App) jobWatchCmd() *cobra.Command {
	return a.viewCmd(client.WatchOptions{}, &cobra.Command{
		Use: "watch ID", Short: "Follow a job to its end",
		Long: `Watch shows a job as call does, from its first result on, and ends with the
job's exit status. While commands run, their last lines and those that follow
appear on standard error, unless you give -q or -o. Ctrl-C does not cancel the
job.`,
		Example: `  # Follow a job
  dominion job watch 0c52a1
  # Follow it as JSON lines
  dominion job watch 0c52a1 -o jsonl`,
	})
}

func (a *App) jobResultsCmd() *cobra.Command {
	return a.viewCmd(client.WatchOptions{Now: true}, &cobra.Command{
		Use: "results ID", Short: "Show the stored results of a job",
		Long: `Results shows the results that are stored now, in the formats of call. If the
job is open, machines without a result have the status "awaited", and the exit
status is 3. A command that still runs shows its last lines; JSON has them under
the key "recent".`,
		Example: `  # Show the results
  dominion job results 0c52a1
  # Print one JSON line for each machine
  dominion job results 0c52a1 -o jsonl
  # Show only how the answers differ
  dominion job results 0c52a1 --diff`,
	})
}

// viewCmd fills in a command that shows an existing job.
func (a *App) viewCmd(opt client.WatchOptions, cmd *cobra.Command) *cobra.Command {
	var view viewFlags
	var follow bool
	cmd.Args, cmd.ValidArgsFunction = Args(1, 1, "a job's id"), a.completeJob
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if err := view.check(a, cmd); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		opt.Now = opt.Now && !follow
		return a.viewJob(ctx, cmd.CommandPath(), words[0], view, opt)
	})
	view.register(cmd)
	if opt.Now {
		cmd.Flags().BoolVarP(&follow, "follow", "f", false, "wait for the remaining results, as job watch does")
	}
	return cmd
}

// viewJob shows an existing job. The end of ctx does not cancel the job.
func (a *App) viewJob(ctx context.Context, name, word string, view viewFlags, opt client.WatchOptions) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return InterruptedOr(ctx, err)
	}
	defer conn.Close()
	v := &JobView{App: a, Name: name, Bar: a.Bar(), watching: true, view: view}
	defer v.Bar.Clear()
	find := conn.AwaitJob
	if opt.Now {
		find = conn.FindJob
	}
	info, err := find(ctx, word)
	if err != nil {
		return InterruptedOr(ctx, err)
	}
	v.setMethod(info.Method)
	if v.results.Late, err = order.LateResults(ctx, conn, &info); err != nil {
		return InterruptedOr(ctx, err)
	}
	opt.Reconnect, opt.Recent = a.Reconnect, info.Open() && v.wantRecent(opt.Now)
	job, err := conn.Watch(ctx, info.ID, opt)
	if err != nil {
		return InterruptedOr(ctx, err)
	}
	defer job.Close()
	err = v.read(ctx, job)
	if info.Dropped {
		v.Tell("the outputs of this job were removed to free space, or by audit redact")
	}
	return err
}

func (a *App) jobCancelCmd() *cobra.Command {
	var noWait bool
	cmd := &cobra.Command{
		Use: "cancel ID", Short: "Stop a job",
		Long: `Cancel withdraws the calls that have not started, stops the running ones, and
waits until the job is closed. A running call may still succeed; see dominion
job results. A line with MAY RUN names the machines that could not be told.

A closed job can be cancelled too, on machines whose session was lost while its
command ran. Steps with always still run, unless you cancel the job again.`,
		Example: `  # Stop a job and wait for its end
  dominion job cancel 0c52a1
  # Stop it and return at once
  dominion job cancel 0c52a1 --no-wait`,
		Args:              Args(1, 1, "a job's id"),
		ValidArgsFunction: a.completeJob,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		v := &JobView{App: a, Name: cmd.CommandPath(), Bar: a.Bar()}
		defer v.Bar.Clear()
		info, err := conn.FindJob(ctx, words[0])
		if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
			return a.reportRequest(conn.Reject(ctx, waiting.ID, ""))
		} else if err != nil {
			return err
		}
		return a.cancelJob(ctx, conn, v, &info, noWait)
	})
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "do not wait until the job is closed")
	return cmd
}

// cancelJob cancels the job, reports the effect and, unless noWait is set, waits for the job to close.
func (a *App) cancelJob(ctx context.Context, conn *client.Conn, v *JobView, info *client.JobInfo, noWait bool) error {
	c, err := order.Cancel(ctx, conn, info)
	if err != nil {
		return err
	}
	if a.Output == OutText {
		if err := v.showCancelled(c); err != nil {
			return err
		}
	}
	if c.StaysOpen {
		v.Tell("the job closes when the overlord carries out jobs again; see: dominion status")
	} else if info.Open() && !noWait {
		if info.Method == client.MethodSteps && info.Cancelled.IsZero() {
			v.Tell("steps with always still run; to end them too, cancel the job again")
		}
		job, err := conn.Watch(ctx, info.ID, client.WatchOptions{Reconnect: a.Reconnect})
		if err != nil {
			return err
		}
		defer job.Close()
		if err := v.showClosing(ctx, job, info.Starts); err != nil {
			return err
		}
		c.Counts = new(job.Counts())
	}
	if a.Output == OutText {
		return nil
	}
	return a.Document(c.Document())
}

// showClosing shows the counts of a cancelled job until it is closed. starts is the time of a timed order.
func (v *JobView) showClosing(ctx context.Context, job *client.Job, starts time.Time) error {
	_, err := order.Follow(job, func(e client.Event) error {
		if _, ok := e.(*client.Group); ok {
			v.Bar.Show(job.Counts(), "")
			return nil
		}
		return v.event(job, e)
	})
	if err != nil {
		return v.explainBreak(ctx, job, err)
	}
	v.Bar.Clear()
	if v.App.Output != OutText {
		return nil
	}
	if time.Now().Before(starts) && job.Counts().Unreachable > 0 {
		const text = "a machine that is away and has the order still starts it, unless it connects before %s"
		v.Tell(text, phrase.LocalStamp(starts))
	}
	return v.App.Text("closed; %s\n", phrase.Counts(job.Counts()))
}

func (v *JobView) showCancelled(c *order.Cancellation) error {
	if err := v.App.Text("cancelled job %s\n", c.Job); err != nil {
		return err
	}
	for _, k := range []struct {
		names []string
		what  string
	}{{c.Skipped, "never starts on"}, {c.Running, "told to end on"}} {
		if len(k.names) > 0 {
			if err := v.App.Text("%s %s: %s\n", k.what, phrase.Plural(len(k.names), "machine"), v.App.fold(k.names)); err != nil {
				return err
			}
		}
	}
	for _, u := range c.Unreached {
		if err := v.App.Text("MAY RUN %s\n", unreachedLine(u)); err != nil {
			return err
		}
	}
	return v.App.Flush()
}

func (a *App) jobRerunCmd() *cobra.Command {
	var (
		how     orderFlags
		timeout time.Duration
		r       = rerun{app: a}
	)
	cmd := &cobra.Command{
		Use: "rerun ID [VALUE | name=value]... [-- COMMAND...]", Short: "Repeat a job where it did not succeed",
		Long: `Rerun orders the method of a closed job again, for the machines that failed,
were unreachable or were skipped.

A closed job keeps its arguments only as masked text, which job show prints.
Give them again as for call, or give the command of a run after --. Give its
stages again too. The new order uses the map if the job did; give --map FILE
again if the job had one.

With a roster, a command gets a shell only if you give --shell. --from-failed
then shows the steps that it leaves out, and asks.`,
		Example: `  # Repeat a job that had no arguments
  dominion job rerun 0c52a1
  # Repeat a call, and wait for machines that are away
  dominion job rerun 0c52a1 name=chronyd --wait-for 24h
  # Repeat a command
  dominion job rerun 0c52a1 -- systemctl restart chronyd
  # Repeat steps, from the one that failed
  dominion job rerun 0c52a1 --steps patch.yaml --from-failed`,
		Args:              Args(1, -1, "a job's id"),
		ValidArgsFunction: a.completeRerun,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt := client.Options{Timeout: timeout}
		if err := how.set(cmd, &opt); err != nil {
			return err
		}
		if cmd.ArgsLenAtDash() == 0 {
			return Usagef("give a job's id before --")
		}
		if r.raw != "" && len(words) > 1 {
			return Usagef("--args gives all arguments; leave out %q", words[1])
		}
		if timeout == 0 && cmd.Flags().Changed("timeout") {
			opt.Timeout = -1
		}
		dash := cmd.ArgsLenAtDash()
		r.words, r.command, r.mixed = words[1:], dash == 1, dash > 1
		o := a.newOrdering(cmd.CommandPath(), &how, order.Request{Options: opt, Arguments: r.arguments})
		return o.follow(ctx, func(ctx context.Context) (order.Outcome, error) { return r.send(ctx, o, words[0]) })
	})
	cmd.Flags().DurationVarP(&timeout, "timeout", "t", 0,
		"stop the method after `DURATION`; 0: no limit (default: the job's; steps have their own)")
	cmd.Flags().StringVar(&r.steps, "steps", "", "repeat a job of steps with this `FILE`")
	cmd.Flags().BoolVar(&r.fromFailed, "from-failed", false, "with --steps: each machine begins at the step that failed")
	cmd.Flags().BoolVar(&r.yes, "yes", false, "with --from-failed and a roster: do not ask")
	cmd.Flags().BoolVar(&r.shell, "shell", false, "run COMMAND with /bin/sh (default: as the job did)")
	cmd.Flags().StringVar(&r.raw, "args", "", "give all arguments as `JSON`, as @FILE, or as - for standard input")
	how.register(cmd)
	how.stages.register(cmd)
	return cmd
}

// rerun holds the arguments that job rerun was given.
type rerun struct {
	app     *App
	words   []string // the arguments
	command bool     // words came after --
	mixed   bool     // only some of them did
	raw     string   // --args
	shell   bool     // --shell

	steps      string
	fromFailed bool
	yes        bool
	isPersonal bool            // The order gets a personal signature.
	job        *client.JobInfo // check sets it.
}

// send orders the job with the id word again. With a roster, the typed words alone decide the method.
func (r *rerun) send(ctx context.Context, o *ordering, word string) (out order.Outcome, err error) {
	if r.isPersonal, err = o.sender.Conn.SignsPersonally(ctx); err != nil {
		return out, err
	}
	if !r.isPersonal {
		ctx = consent.WithholdSignature(ctx)
	}
	if r.shell {
		o.request.Method = "command.shell"
	}
	if r.steps != "" {
		o.request.Arguments = func(module.Schema) ([]byte, error) {
			args, err := r.prepareSteps(ctx, &o.sender)
			if err == nil && r.isPersonal {
				err = r.confirmStarts(ctx, o.view, args)
			}
			return args, err
		}
	}

	out, err = o.sender.Rerun(ctx, word, o.request, r.check)
	o.view.setMethod(out.Request.Method)
	return out, err
}

// check refuses a rerun whose arguments are missing, or whose method the overlord would choose for a roster's person.
func (r *rerun) check(info *client.JobInfo) error {
	shell := strings.HasPrefix(info.Method, "command.")
	isRun := info.Method == "command.run" || info.Method == "command.shell"
	switch r.job = info; {
	case schedules.IsRun(info.ID) && r.steps == "":
		return Usagef("job %s is a run of a schedule; give --steps FILE, or order it with dominion run or call", info.ID)
	case info.Method == client.MethodSteps && (r.steps == "" || len(r.words) > 0 || r.raw != ""):
		return Usagef("the steps of a job are not kept; give only their file: dominion job rerun %s --steps FILE", info.ID)
	case r.shell && (!isRun || !r.command):
		return Usagef("--shell is for the job of a run, and needs the command after --")
	case info.Method == client.MethodSteps:
	case r.steps != "" || r.fromFailed:
		return Usagef("job %s has no steps; leave out --steps and --from-failed", info.ID)
	case transferCommands[info.Method] != "" && (r.isPersonal || len(r.words) == 0 && r.raw == ""):
		return Usagef("the files of a job must be named again: %s%s", transferCommands[info.Method], info.ID)
	case r.isPersonal && (!isRun || !r.command && (len(r.words) > 0 || r.raw != "")):
		return Usagef("with a roster the overlord must not choose the method; name it: dominion call '*' METHOD --rerun %s",
			info.ID)
	case r.isPersonal && info.Method == "command.shell" && !r.shell:
		return Usagef("the overlord says that the job had a shell, and with a roster only you can ask for one; "+
			"if it had: dominion job rerun %s --shell -- COMMAND", info.ID)
	case len(r.words) == 0 && r.raw == "" && (!info.Bare || r.isPersonal) && shell:
		return Usagef("the command of a job is not kept; give it again: dominion job rerun %s -- COMMAND", info.ID)
	case len(r.words) == 0 && r.raw == "" && !info.Bare:
		return Usagef("the arguments of a job are not kept; give them again: dominion job rerun %s name=value ...; dominion job show %[1]s has them as text", info.ID)
	case r.mixed:
		return Usagef("unexpected argument %q before --", r.words[0])
	case r.command && !shell:
		return Usagef("%s is not a command; leave out --", info.Method)
	}
	return nil
}

func (r *rerun) arguments(s module.Schema) ([]byte, error) {
	switch {
	case r.raw != "":
		return r.app.readArgs(r.raw)
	case r.command && (s.Name == "command.run" || s.Name == "command.shell"):
		f := runFlags{shell: s.Name == "command.shell"}
		_, b, err := f.arguments(r.app.Stdin, r.words)
		return b, err
	}
	return parseWords(r.app.Stdin, []module.Schema{s}, r.words)
}
