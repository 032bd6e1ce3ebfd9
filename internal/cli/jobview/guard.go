package jobview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/module"
)

// JobFlags are the flags of every command that asks something of machines.
type JobFlags struct {
	cli.TargetFlags
	timeout time.Duration
}

// Register adds the flags to cmd.
func (f *JobFlags) Register(cmd *cobra.Command, timeout string) {
	f.TargetFlags.Register(cmd)
	short := "t"
	if strings.HasPrefix(cmd.Use, "run TARGET") { // as with ssh, -t asks for a terminal there
		short = ""
	}
	cmd.Flags().DurationVarP(&f.timeout, "timeout", short, 0, timeout)
}

// Options validates the flags. An explicit --timeout 0 means no limit.
func (f *JobFlags) Options(cmd *cobra.Command) (client.Options, error) {
	o := client.Options{Timeout: f.timeout}
	if f.timeout == 0 && cmd.Flags().Changed("timeout") {
		o.Timeout = -1
	}
	return o, f.Set(cmd, &o)
}

// OrderFlags are the flags of every command that gives an order.
type OrderFlags struct {
	Async    bool
	waitFor  time.Duration
	yesCount int
	DryRun   bool
	delegate cli.DelegateFlags
	Stages   RolloutFlags
	comment  string
	private  bool
	at       string
	askedAt  time.Time // askedAt is the time of --at in a dry run, which itself does not wait.

	duringMaintenance bool
	connected         bool
	takesLimit        bool // takesLimit is View.TakesLimit.
}

// Register adds the flags to cmd.
func (f *OrderFlags) Register(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.BoolVar(&f.Async, "async", false, "print the job's id and return, without waiting for results")
	fl.DurationVar(&f.waitFor, "wait-for", 0,
		"wait up to `DURATION` for machines that are offline, at most 7d (default: do not wait)")
	fl.IntVar(&f.yesCount, "yes-count", 0, "do not ask for confirmation if exactly `N` machines match")
	fl.BoolVar(&f.DryRun, "dry-run", false,
		"show what would change; if the method has no dry run, only list the machines and send nothing")
	fl.StringVar(&f.comment, "comment", "", "record `TEXT` with the order, such as a ticket number")
	fl.BoolVar(&f.private, "private", false, "keep the arguments out of jobs and logs")
	fl.StringVar(&f.at, "at", "", "start at `TIME` in your time zone, at most 6 days ahead: 23:00, '2027-01-05 04:00', +2h; implies --async, unless you give --async=false (default: now)")
	fl.BoolVar(&f.duringMaintenance, "during-maintenance", false, "also change machines that are in maintenance")
	fl.BoolVar(&f.connected, "connected", false, "only machines that are online now")
	f.delegate.Register(cmd)
	cli.QuietFlag(cmd)
	cli.ForceFlag(cmd)
	err := cmd.RegisterFlagCompletionFunc("wait-for", cobra.FixedCompletions([]string{"10m", "1h", "24h", "7d"}, cobra.ShellCompDirectiveNoFileComp))
	if err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

// RegisterForReading adds only the flags that a command needs which reads, and shows the answer at once.
func (f *OrderFlags) RegisterForReading(cmd *cobra.Command) { f.delegate.Register(cmd) }

// Set validates the flags and applies them to o.
func (f *OrderFlags) Set(cmd *cobra.Command, o *client.Options) (err error) {
	given := cmd.Flags().Changed
	switch {
	case given("wait-for") && (f.waitFor < time.Second || f.waitFor > call.MaxLife):
		return cli.Usagef("--wait-for %s: expected a duration from 1s to %s",
			phrase.Duration(f.waitFor), phrase.Duration(call.MaxLife))
	case given("yes-count") && f.yesCount <= 0:
		return cli.Usagef("--yes-count %d: expected a positive number of machines", f.yesCount)
	case f.Async && f.DryRun:
		return cli.Usagef("--async cannot be used with --dry-run")
	}
	o.Wait, o.Confirmed, o.Comment, o.Private = f.waitFor, f.yesCount, f.comment, f.private
	f.takesLimit = cmd.Flags().Lookup("max-machines") != nil
	o.DuringMaintenance, o.Connected = f.duringMaintenance, f.connected
	if given("at") {
		if o.At, err = cli.ParseAt(f.at, time.Now()); err != nil {
			return cli.Usagef("--at %s: %v", f.at, err)
		}
		if f.DryRun {
			f.askedAt, o.At = o.At, time.Time{}
		} else if !given("async") && !given("raw") && !given("follow") && cmd.Name() != "fetch" { // these need a reader
			f.Async = true
		}
	}
	if f.Async {
		o.Approval = client.LeaveRequest
	}
	if err = f.Stages.set(cmd, o, cmp.Or(o.At, f.askedAt)); err != nil {
		return err
	}
	return f.delegate.Set(cmd, o)
}

// Confirm has the user type the number of machines of a guarded order. Without a terminal it fails, and names the flag
// for scripts.
func (v *View) Confirm(ctx context.Context, g client.Guarded) (int, error) {
	n := len(g.Names)
	canAsk := v.App.InTerm && v.App.ErrTerm
	if g.IsBounded && (!canAsk || g.Effect == module.Change) {
		return n, nil
	}

	if g.Doc != "" && g.Effect == module.Destroy && g.Method != client.MethodSteps {
		v.Tell("%s: %s", g.Method, ui.Shorten(g.Doc, 200))
	}
	if !canAsk {
		risk := "can make changes"
		if g.Effect == module.Destroy {
			risk = "is destructive"
		}
		const text = "%s %s and needs confirmation; to run it on %s, add %s %d; nothing was sent"
		return 0, cli.Usagef(text, g.Method, risk, phrase.Plural(n, "machine"), v.nameConsentFlag(), n)
	}
	v.Tell("%s (%s) on %s: %s", g.Method, g.Effect, phrase.Plural(n, "machine"), phrase.ReadableNames(g.Names))
	fmt.Fprint(v.App.Stderr, "Type the number of machines to continue: ")
	line, err := cli.ReadTerminal(ctx, int(v.App.Stdin.Fd()))
	if err != nil {
		return 0, err
	}
	if typed, err := strconv.Atoi(strings.TrimSpace(line)); err != nil || typed != n {
		return 0, errors.New("not confirmed; nothing was sent")
	}
	return n, nil
}

// nameConsentFlag returns the flag with which a script confirms a number of machines.
func (v *View) nameConsentFlag() string {
	if v.TakesLimit {
		return "--max-machines"
	}
	return "--yes-count"
}
