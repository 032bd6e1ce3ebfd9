package orders

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/modules/copy"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/work/callargs"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/module"
)

func (a *app) jobRerunCmd() *cobra.Command {
	var (
		how     jobview.OrderFlags
		timeout time.Duration
		r       = rerun{app: a}
	)
	cmd := &cobra.Command{
		Use: "rerun ID [VALUE | name=value]... [-- COMMAND...]", Short: "Repeat a job where it did not succeed",
		Long: `Rerun repeats a finished job on the machines where the call failed or did not
run, also because of a maintenance. It leaves out and names the machines where
the call may have run, unless you give --include-unknown.

Where the call succeeded, but the health check failed or was not made, rerun
makes that check first. It stops if the check fails, and runs the call there
again only with --repeat.

You must give the arguments again, because the overlord keeps those of a
finished job only as text with secrets masked ("dominion job show" prints it).
For a job of "dominion call", write the arguments as you did there. For a job of
"dominion run", give flags such as --user again, and the command after --.

You may change the value of an argument. But if you leave out an argument that
the job had, nothing is sent, and the error message shows the complete command
to use. --as-given turns this check off. The check is impossible for a private
or redacted job, whose arguments are unknown. For such a job you must give
--as-given on a terminal; in a script, the command only prints a warning.

The new order inherits the job's stages, its timeout, and its --dry-run and
--private flags. If you give any flag for stages, it replaces all of the job's
settings for stages, except --healthy-for. To repeat a dry run as a real run,
give --dry-run=false. If the job used --delegate, so does the new order; if it
used --map FILE, give that flag again.

If the fleet has a roster (the signed list of people that machines obey), the
command does not rely on what the overlord says about the job. A command then
runs in a shell only if you give --shell. And --from-failed shows the steps that
it would skip, and asks for confirmation.`,
		Example: `  # Repeat a job that had no arguments
  dominion job rerun 0c52a1
  # Repeat a call, and wait for machines that are offline
  dominion job rerun 0c52a1 name=chronyd --wait-for 24h
  # Repeat a command
  dominion job rerun 0c52a1 -- systemctl restart chronyd
  # Repeat a command that ran as another user
  dominion job rerun 0c52a1 --user postgres -- vacuumdb --all
  # Repeat steps, from the one that failed
  dominion job rerun 0c52a1 --steps patch.yaml --from-failed`,
		Args:              cli.Args(1, -1, "a job id"),
		ValidArgsFunction: a.CompleteRerun,
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt := client.Options{Timeout: timeout, IncludeUnknown: r.widens.IncludeUnknown, Repeat: r.widens.Repeat}
		if err := how.Set(cmd, &opt); err != nil {
			return err
		}
		if cmd.ArgsLenAtDash() == 0 {
			return cli.Usagef("specify a job id before --")
		}
		if r.raw != "" && len(words) > 1 {
			return cli.Usagef("unexpected argument %q: --args cannot be combined with other arguments", words[1])
		}
		if timeout == 0 && cmd.Flags().Changed("timeout") {
			opt.Timeout = -1
		}
		r.cmd, r.terms.Check, r.terms.IsScript = cmd, r.check, !a.InTerm
		r.terms.ForReal = !how.DryRun && cmd.Flags().Changed("dry-run")
		if r.terms.NoStages && (opt.Rollout.On() || opt.Rollout.HasLimits()) {
			return cli.Usagef("--no-stages cannot be used with rollout flags such as --batch")
		}
		dash := cmd.ArgsLenAtDash()
		r.words, r.command, r.mixed = words[1:], dash == 1, dash > 1
		o := jobview.NewOrdering(a.App, cmd.CommandPath(), &how, order.Request{Options: opt})
		o.InputFlag = "--stdin -"
		return o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) { return r.send(ctx, o, words[0]) })
	})
	cmd.Flags().DurationVarP(&timeout, "timeout", "t", 0,
		"stop the method after `DURATION`; 0: no limit (default: the job's timeout; steps have their own timeouts)")
	cmd.Flags().StringVar(&r.steps, "steps", "", "repeat a job of dominion steps, with the steps in `FILE`")
	cmd.Flags().BoolVar(&r.fromFailed, "from-failed", false, "with --steps: each machine begins at the step that failed")
	cmd.Flags().BoolVar(&r.yes, "yes", false,
		"with --from-failed, if the fleet has a roster: do not ask for confirmation")
	r.run.shell.register(cmd.Flags(), " (default: as in the original job; with a roster, only with this flag)")
	cmd.Flags().StringVar(&r.run.process.User, "user", "", "run COMMAND as `USER`, a name or uid")
	cmd.Flags().StringVar(&r.run.process.Dir, "dir", "", "run COMMAND in the working directory `DIR`")
	cmd.Flags().BoolVar(&r.run.login, "login", false, "apply the user's limits and /etc/environment to COMMAND")
	cmd.Flags().StringArrayVar(&r.run.process.Env, "env", nil,
		"set the variable `KEY=VALUE` for COMMAND; KEY alone passes its value from your environment; may be repeated")
	cmd.Flags().StringVar(&r.run.stdin, "stdin", "",
		"send `FILE` as standard input of COMMAND; - sends your own standard input")
	cmd.Flags().BoolVar(&r.terms.AsGiven, "as-given", false,
		"send the arguments as given, even if the original job had more")
	cmd.Flags().BoolVar(&r.terms.NoStages, "no-stages", false,
		"run on all machines at once, even if the job had stages")
	r.templates.registerVars(cmd)
	cli.RerunFlags(cmd.Flags(), &r.widens)
	cmd.Flags().StringVar(&r.raw, "args", "", "pass all arguments as `JSON`, as @FILE, or as - for standard input")
	how.Register(cmd)
	how.Stages.Register(cmd)
	how.Stages.HasJobStages = true
	cmd.Flags().Lookup("dry-run").Usage += " (default: as in the original job)"
	return cmd
}

// rerun holds the arguments that job rerun was given.
type rerun struct {
	app     *app
	words   []string // the arguments
	command bool     // words came after --
	mixed   bool     // only some of them did
	raw     string   // --args
	run     runFlags
	terms   order.RerunOptions
	cmd     *cobra.Command

	widens client.RerunOptions

	steps      string
	templates  templateFlags
	fromFailed bool
	yes        bool
	isPersonal bool            // The order gets a personal signature.
	job        *client.JobInfo // check sets it.
}

// send orders the job with the id word again. With a roster, the typed words alone decide the method.
func (r *rerun) send(ctx context.Context, o *jobview.Ordering, word string) (out order.Outcome, err error) {
	if r.isPersonal, err = o.Sender.Conn.SignsPersonally(ctx); err != nil {
		return out, err
	}
	if !r.isPersonal {
		ctx = consent.WithholdSignature(ctx)
	}
	if r.run.shell.isOn {
		o.Request.Method = "command.shell"
	} else if r.cmd.Flags().Changed("shell") && r.command {
		o.Request.Method = "command.run"
	}
	o.Request.Arguments = func(s module.Schema) ([]byte, error) { return r.arguments(ctx, s) }
	if r.steps != "" {
		o.Request.Arguments = func(module.Schema) ([]byte, error) {
			args, err := r.prepareSteps(ctx, o)
			if err == nil && r.isPersonal {
				err = r.confirmStarts(ctx, o.View, args)
			}
			return args, err
		}
	}

	out, err = o.Sender.Rerun(ctx, word, o.CompleteRequest(ctx), r.terms)
	if missing, ok := errors.AsType[*order.MissingError](err); ok {
		return out, r.explainMissing(missing)
	}
	o.View.SetMethod(out.Request.Method)
	return out, err
}

// isRunMethod reports whether dominion run orders the method.
func isRunMethod(method string) bool { return method == "command.run" || method == "command.shell" }

// check refuses words that do not fit the job, and a method that the overlord would choose for a roster's person.
func (r *rerun) check(info *client.JobInfo) error {
	r.job = info
	given, hint := r.cmd.Flags().Changed, newRerunHint(r.cmd, info)
	isRun, hasWords := isRunMethod(info.Method), len(r.words) > 0 || r.raw != ""
	if hasWords {
		hint.hideValues() // The typed words may correct them.
	}
	switch {
	case schedules.IsRun(info.ID) && r.steps == "":
		return cli.Usagef("job %s is a scheduled run; specify its steps with --steps FILE, or repeat it with "+
			"dominion run or call", info.ID)
	case info.Method == client.MethodSteps && (r.steps == "" || hasWords):
		return cli.Usagef("the steps of a job are not stored; specify the steps file, and no other arguments: %s", hint)
	case info.Method == callargs.MethodScript && (r.isPersonal || r.command || !hasWords):
		return cli.Usagef("the script of a job is not stored; specify it again: %s", hint)
	case r.run.shell.isOn && !isRun || given("shell") && isRun && hasWords && !r.command:
		return cli.Usagef("--shell applies only to jobs started by dominion run, and requires the command after --")
	case slices.ContainsFunc(runFields, given) && (!isRun || hasWords && !r.command):
		return cli.Usagef("--user, --dir, --env, --login and --stdin apply only to jobs started by dominion run, " +
			"and require the command after --")
	case info.Method == client.MethodSteps:
	case given("var") || given("vars"):
		return cli.Usagef("--var and --vars apply only to a job with steps; otherwise repeat your command with "+
			"--rerun %s", info.ID)
	case r.steps != "" || r.fromFailed:
		return cli.Usagef("job %s has no steps; omit --steps and --from-failed", info.ID)
	case transferCommands[info.Method] != "" && (r.isPersonal || !hasWords):
		return cli.Usagef("the files must be specified again: %s", hint)
	case r.isPersonal && (!isRun || !r.command && hasWords):
		return cli.Usagef("the fleet has a roster, so you must specify the method yourself: %s", hint.asCall())
	case r.isPersonal && info.Method == "command.shell" && !given("shell"):
		return cli.Usagef("the overlord says that the job used a shell, but with a roster you must ask for a shell "+
			"yourself; if that is right, run: %s", hint)
	case !hasWords && isRun:
		return cli.Usagef("the overlord does not keep the exact command of a job; specify it again: %s", hint)
	case !hasWords && len(hint.terms.Arguments) > 0 && !r.terms.AsGiven:
		return cli.Usagef("the arguments of a job are not stored; specify them again: %s", hint)
	case r.mixed:
		return cli.Usagef("unexpected argument %q before --", r.words[0])
	case r.command && !strings.HasPrefix(info.Method, "command."):
		return cli.Usagef("the method %s does not run a command; remove the --", info.Method)
	}
	return r.refusePlaceholders()
}

// refusePlaceholders refuses a suggestion that was pasted without filling it in.
func (r *rerun) refusePlaceholders() error {
	named := r.words
	if r.command {
		named = append([]string{"--user=" + r.run.process.User, "--dir=" + r.run.process.Dir}, r.run.process.Env...)
	}
	if r.command && slices.Equal(r.words, []string{commandPlaceholder}) {
		return cli.Usagef("replace %s with the actual command; dominion job show %s prints the original",
			r.words[0], r.job.ID)
	}
	for _, word := range named {
		if name, found := strings.CutSuffix(word, "="+valuePlaceholder); found && !r.terms.AsGiven {
			const text = "specify the actual value of %s instead of the placeholder %s; if that really is the " +
				"value, add --as-given"
			return cli.Usagef(text, name, valuePlaceholder)
		}
	}
	return nil
}

// explainMissing returns the error for arguments that lack, or may lack, some of the job's.
func (r *rerun) explainMissing(e *order.MissingError) error {
	if len(e.Missing) == 0 {
		return cli.Usagef("%v; nothing was sent; if you have specified all of the job's arguments, add --as-given", e)
	}
	hint := newRerunHint(r.cmd, r.job)
	hint.method, hint.terms.DryRun = e.Method, hint.terms.DryRun || e.Given.DryRun
	hint.terms.Arguments, hint.showsCommand = slices.Concat(e.Given.Arguments, e.Missing), true
	const text = "%v; nothing was sent; add --as-given to run without that, or keep it with: %s"
	if r.isPersonal && !hint.fitsRun() {
		return cli.Usagef(text, e, hint.asCall())
	}
	return cli.Usagef(text, e, hint)
}

func (r *rerun) arguments(ctx context.Context, s module.Schema) ([]byte, error) {
	switch {
	case r.raw != "":
		return r.app.readArgs(r.raw)
	case r.command && isRunMethod(s.Name):
		f := r.run
		f.shell.isOn = s.Name == "command.shell"
		_, b, err := f.arguments(ctx, r.app.Stdin, r.words)
		return b, err
	}
	return cli.ParseWords(ctx, r.app.Stdin, []module.Schema{s}, r.words)
}

// transferCommands repeat the jobs whose arguments nobody can type.
var transferCommands = map[string]string{callargs.MethodPut: "copy", copy.MethodGet: "fetch"}

// confirmStarts shows the steps that --from-failed leaves out, and asks. Their outcomes are the overlord's word, and
// the order signs them: a false one would skip a backup, or decide the condition of a later step.
func (r *rerun) confirmStarts(ctx context.Context, v *jobview.View, args []byte) error {
	list, err := steps.Parse(args)
	if err != nil || len(list.Starts) == 0 {
		return err
	}
	for _, start := range list.Starts {
		v.Tell("the overlord says that %s can skip these steps:", phrase.CountedNames(start.Machines))
		for i, before := range start.Before {
			outcome := string(before.Status)
			if len(before.Result) > len("{}") {
				outcome += fmt.Sprintf(", and conditions will see the result %s", before.Result)
			}
			v.Tell("  step %d, %s: %s", i+1, list.Steps[i].Call, outcome)
		}
	}
	if r.yes {
		return nil
	}
	return r.app.AskYes(ctx, "Sign the order without these steps?", "add --yes, or omit --from-failed")
}
