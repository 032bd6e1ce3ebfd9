package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/guess"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/internal/work/schedules"
)

const scheduleSetLong = `Set adds or replaces a schedule. Say what to run in one of three ways: a command
after --, a method with its arguments as for "dominion call", or a file of steps
with --steps, as for "dominion steps".

A pattern in TARGET, such as 'db*', also covers machines that enrol later,
including machines below sub-overlords. A group or --where, in contrast, is
expanded once, when you sign: machines that match later do not run the schedule.
"dominion status" names them until you run "dominion schedule sign". On a
machine that no longer matches, the schedule pauses until it matches again.

When daylight saving time skips a scheduled time, the run starts after the
clocks have changed. When it repeats a scheduled time, the run happens only
once. A machine that was switched off makes up the most recent run that it
missed, unless that run is more than --within overdue.

With --drift, each run is a dry run: it changes nothing, and raises an event if
it would change something. To preview the command itself, use --dry-run.

If you have already signed an equal schedule, and it is in force, the command
changes nothing. The expiry must be equal too, so give --until a fixed date.

The command fails if the roster or a policy refuses the schedule on every
machine that matches.`

// scheduleFlags are the flags of schedule set.
type scheduleFlags struct {
	cli.TargetFlags
	times       client.ScheduleTimes
	until, file string
	timeout     time.Duration
	drift       bool
	isPreview   bool
	command     runFlags
	options     client.Options
}

func (a *app) scheduleSetCmd() *cobra.Command {
	var f scheduleFlags
	cmd := &cobra.Command{
		Use: "set NAME TARGET [MODULE.METHOD [VALUE]... | -- COMMAND...]", Aliases: []string{"add"},
		Short: "Add or replace a schedule",
		Long:  scheduleSetLong,
		Example: `  # Trim the disks each Sunday between 3:00 and 3:30
  dominion schedule set trim 'db*' --cron '0 3 * * 0' --spread 30m -- fstrim -a
  # Install security updates each night
  dominion schedule set up '*' --cron @daily \
    package.upgrade security=true
  # Raise an event when machines drift from a file of steps
  dominion schedule set drift '*' --every 1h --drift --steps base.yaml`,
		Args: cli.Args(2, -1, "a name, a target and what to run"),
		ValidArgsFunction: func(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(words) == 0 {
				return a.completeSchedule(cmd, words, word)
			}
			return a.CompleteCall(cmd, words[1:], word)
		},
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		return a.setSchedule(ctx, conn, cmd, &f, words)
	})
	f.Register(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.times.Cron, "cron", "", "run at the `TIMES` of a crontab, such as '0 3 * * sun' or @daily")
	fl.StringVar(&f.times.Zone, "zone", "",
		"time `ZONE` of --cron, such as Europe/Berlin (default: the local zone)")
	fl.DurationVar(&f.times.Every, "every", 0, "run every `DURATION`, at least 10s; an alternative to --cron (default: none)")
	fl.DurationVar(&f.times.Spread, "spread", 0,
		"spread the load over `DURATION`; each machine has its own fixed delay (default: none)")
	fl.DurationVar(&f.times.Within, "within", 0, "skip a run that is more than `DURATION` late (default: 1h with --cron or reboot.now, and none for package upgrades)")
	fl.StringVar(&f.file, "steps", "", "run the steps of `FILE`")
	fl.BoolVar(&f.drift, "drift", false, "make each run a dry run; an event says if it would change something")
	cli.PreviewFlag(cmd, &f.isPreview)
	fl.DurationVarP(&f.timeout, "timeout", "t", 0,
		"stop the command or method after `DURATION` (default: 1h for a command, or the method's own timeout)")
	f.command.shell.register(fl, "")
	fl.StringVar(&f.command.process.User, "user", "", "run the command as `USER` (default: the agent's user)")
	fl.StringVar(&f.command.process.Dir, "dir", "", "run the command in the directory `DIR` (default: the user's home)")
	fl.StringArrayVar(&f.command.process.Env, "env", nil,
		"set the variable `KEY=VALUE`; KEY alone passes its value from your environment; may be repeated")
	fl.BoolVar(&f.command.login, "login", false, "apply the user's limits and /etc/environment; cron does too")
	fl.StringVar(&f.command.stdin, "stdin", "", "give `FILE` to each run as standard input; it is read now")
	fl.StringVar(&f.options.Comment, "comment", "", "record `TEXT` with each run")
	fl.BoolVar(&f.options.Private, "private", false, "keep the arguments out of jobs and logs")
	f.registerSigning(cmd, "5y, or 1y with a roster")
	cli.ForceFlag(cmd)
	return cmd
}

func (f *scheduleFlags) registerSigning(cmd *cobra.Command, end string) {
	cmd.Flags().StringVar(&f.until, "until", "",
		"let the schedule expire at `TIME`, or after a duration such as 90d, at most 5y (default: "+end+")")
	cmd.Flags().IntVar(&f.options.Confirmed, "yes-count", 0, "do not ask for confirmation if exactly `N` machines match")
}

// prepareSigning applies the flags of registerSigning, and returns the view that asks and tells.
func (f *scheduleFlags) prepareSigning(a *app, cmd *cobra.Command) (v *jobview.View, err error) {
	v = &jobview.View{App: a.App, Name: cmd.CommandPath(), Bar: a.Bar()}
	v.TakesLimit = cmd.Flags().Lookup("max-machines") != nil
	f.options.Confirm = v.Confirm
	number, inYears := strings.CutSuffix(f.until, "y")
	years, noNumber := strconv.ParseUint(strings.TrimPrefix(number, "+"), 10, 8)
	switch d, noSpan := input.DurationWithUnit(f.until); {
	case f.until == "":
	case inYears && noNumber == nil:
		f.times.Until = time.Now().AddDate(int(years), 0, 0)
	case noSpan == nil:
		f.times.Until = time.Now().Add(d)
	default:
		if f.times.Until, err = cli.ParseMoment(f.until, time.Now(), 1); err != nil {
			return v, cli.Usagef("--until %s: %v; a duration such as 90d or 1y is also accepted", f.until, err)
		}
	}
	return v, nil
}

func (a *app) setSchedule(
	ctx context.Context, conn *client.Conn, cmd *cobra.Command, f *scheduleFlags, words []string,
) error {
	v, err := f.prepareSigning(a, cmd)
	if err = cmp.Or(err, f.Set(cmd, &f.options)); err != nil {
		return err
	}
	if f.isPreview && a.InTerm && a.ErrTerm { // The real command would ask, and not refuse.
		f.options.Confirm = func(_ context.Context, g client.Guarded) (int, error) { return len(g.Names), nil }
	}
	if f.times.Cron != "" && f.times.Zone == "" {
		if f.times.Zone = findOwnZone(); f.times.Zone == "" {
			return cli.Usagef("cannot determine your time zone; specify --zone, such as Europe/Berlin")
		}
	}
	list, err := f.readWork(ctx, a, conn, cmd, words[2:])
	if err != nil {
		return err
	}
	list.DryRun = f.drift
	var named client.Resolved
	f.options.OnResolve = func(r client.Resolved) {
		r = order.WithoutUndecided(r) // The client refuses them.
		r.Hints = nil
		if len(r.Conflicts) > 0 && !r.UsesGroups { // The overlord chooses the machines of a pattern later.
			v.Tell("machines with different keys share the name: %s; to see where the schedule runs: "+
				"dominion schedule show %s", phrase.ReadableNames(r.Conflicts), words[0])
			r.Conflicts = nil
		}
		(&order.Sender{Face: v}).TellMissed(r, &f.options)
		named = r
		if len(r.Unknown) > 0 {
			v.Tell("no machine is named %s yet", phrase.ReadableNames(r.Unknown))
		}
	}
	c, err := conn.Target(words[1], f.options)
	if err != nil {
		return err
	}
	old, err := conn.Schedule(ctx, words[0])
	if err != nil && call.CodeOf(err) != call.NotFound {
		return err
	}
	isInUse := err == nil && old.State != "stopped" && old.State != "ended"
	if isInUse && cli.WantsNew(cmd) {
		return fmt.Errorf("the schedule %s already exists; to replace it, use set instead of %s",
			old.Name, cmd.CalledAs())
	}
	if isInUse && old.DryRun && !list.DryRun && !cmd.Flags().Changed("drift") {
		mistake.Report(ctx, "the schedule "+old.Name+" only reports drift, but would now change the machines; add "+
			"--drift to keep it that way, or --drift=false to confirm")
	}

	if cmd.ArgsLenAtDash() == 2 && words[len(words)-1] == "--diff" && !f.isPreview {
		mistake.Report(ctx, "--diff after -- is an argument of the command, so the schedule would really be set; "+
			"for a preview, put --dry-run before --")
	}

	setting := cli.Setting{Kind: "schedule", Name: words[0]}
	if f.isPreview {
		p, err := c.PreviewSchedule(ctx, words[0], f.times, list)
		if d := p.GetDifferences(); len(d) == 1 && d[0].GetField() == "until" {
			p.Notes = append(p.Notes, "only the expiry differs; with a fixed date in --until, a repeated command "+
				"changes nothing")
		}
		return a.ShowPreview(setting, p, err)
	}

	s, err := c.SetSchedule(ctx, words[0], f.times, list)
	if err != nil {
		return err
	}
	if s.Unchanged {
		a.NoteUnchanged(setting)
	}
	if named.UsesGroups && !s.Unchanged {
		v.Tell("the schedule is limited to the %s currently matching; %s", phrase.Plural(len(named.Names), "machine"),
			describeUpkeep(s))
	}
	wasLive := old.State == "active" || old.State == schedules.Paused || old.State == schedules.Blocked
	if wasLive && !s.Unchanged {
		v.Tell("replaced the schedule that %s had signed", old.Signer)
	}
	return a.showSigned(ctx, conn, cmd, s)
}

// describeUpkeep says what to do when the machines of a schedule's groups or condition change.
func describeUpkeep(s client.Schedule) string {
	if s.TypedTarget == "" {
		return "set it again when the matching machines change"
	}
	return "dominion status reports when the matching machines change"
}

// readWork returns the steps for the words after the target.
func (f *scheduleFlags) readWork(
	ctx context.Context, a *app, conn *client.Conn, cmd *cobra.Command, words []string,
) (*client.Steps, error) {
	dash := cmd.ArgsLenAtDash()
	if len(words) == 0 { // Programs put -- before the name.
		dash = -1
	}
	c := &f.command
	hasCommandFlag := c.shell.isOn || c.login || c.process.User != "" || c.process.Dir != "" ||
		c.stdin != "" || len(c.process.Env) > 0

	switch {
	case (f.file == "") == (len(words) == 0), dash >= 0 && dash != 2:
		return nil, cli.Usagef("specify a name, one target, the times in a flag such as --cron, and then "+
			"-- COMMAND, a method or --steps FILE; %s", guess.Form("schedule set"))
	case dash < 0 && hasCommandFlag:
		return nil, cli.Usagef("--shell, --user, --dir, --env, --login and --stdin require a command after --")
	case cmd.Flags().Changed("timeout") && (f.file != "" || f.timeout <= 0):
		return nil, cli.Usagef("--timeout: expected a duration of at most 24h; with --steps, set the key timeout of " +
			"each step in the file instead")
	case f.file != "":
		return a.readSteps(ctx, conn, f.file)
	case dash == 2:
		if err := a.chooseShell(ctx, cmd, &c.shell, words); err != nil {
			return nil, err
		}
		method, args, err := f.command.arguments(ctx, a.Stdin, words)
		if err != nil {
			return nil, err
		}
		if args, err = new(jobview.PipedInput).Add(ctx, a.App, method, args, "--stdin -"); err != nil {
			return nil, err
		}
		return conn.OneStep(ctx, method, json.RawMessage(args), f.timeout)
	}
	method := input.Lower(words[0])
	versions, err := conn.Versions(ctx, method)
	if err != nil {
		return nil, cli.Usagef("%s; put -- before a command, and --steps before a file of steps", call.DetailOf(err))
	}
	args, err := cli.ParseWords(ctx, a.Stdin, versions, words[1:])
	if err != nil {
		return nil, err
	}
	return conn.OneStep(ctx, method, json.RawMessage(args), f.timeout)
}

// findOwnZone returns the name of the operator's time zone, or "".
func findOwnZone() string {
	link, _ := os.Readlink("/etc/localtime") // It may be a copy.
	name := strings.TrimPrefix(cmp.Or(os.Getenv("TZ"), link), ":")
	if _, below, ok := strings.Cut(name, "zoneinfo/"); ok {
		name = below
	}
	if short, _ := time.Now().Zone(); short == "UTC" && os.Getenv("TZ") == "" { // Go takes UTC for an unknown TZ.
		return short
	}
	if _, err := time.LoadLocation(name); err != nil {
		return ""
	}
	return name
}
