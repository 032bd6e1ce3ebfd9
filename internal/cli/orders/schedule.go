package orders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

func (a *app) scheduleCmd() *cobra.Command {
	return cli.ParentCommand("schedule", "Run a command, a method or steps on a schedule, like cron",
		`You sign a schedule once. Each machine then runs it by its own clock, even while
the overlord is unreachable. Each run becomes a job. If a run fails or is missed
on a machine, an event stays open for that machine until its next successful
run.

A schedule stops permanently if its signer is revoked. On a machine where the
policy no longer allows the signer one of the steps, the schedule is paused
until the policy allows that step again.`,
		`  # Trim the disks each Sunday night
  dominion schedule set trim 'db*' --cron '0 3 * * 0' -- fstrim -a
  # See the next and the last runs
  dominion schedule list`,
		a.scheduleSetCmd(), a.scheduleListCmd(), a.scheduleShowCmd(), a.scheduleRunCmd(), a.schedulePauseCmd(),
		a.scheduleResumeCmd(), a.scheduleStopCmd(), a.scheduleSignCmd())
}

func (a *app) completeSchedule(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) (names []string, _ error) {
		list, err := conn.Schedules(ctx)
		for _, s := range list {
			names = append(names, s.Name)
		}
		return names, err
	})
}

func (a *app) scheduleListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the schedules with their next and last runs",
		Long: `List shows each schedule with its state, signer, target, and next and last run.

MISSED is the number of runs that at least one machine has missed since the
schedule was last signed. MODE marks the schedules that only report drift, and
change nothing. If a schedule was set with a group or --where, TYPED AS shows
what was typed, and TARGET shows the machines that matched when it was signed.`,
		Example: `  # List all schedules
  dominion schedule list`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithOwnStore(func(ctx context.Context, conn *client.Conn, _ []string) error {
			list, err := conn.Schedules(ctx)
			if err != nil {
				return err
			}
			rows := make([]document.Schedule, len(list))
			for i, s := range list {
				rows[i] = document.ScheduleOf(s)
			}
			defer a.noteStoppedSchedules(rows)
			return a.listSchedules(rows)
		}),
	}
}

// listSchedules adds the last two columns only if they say something, because scripts count columns.
func (a *app) listSchedules(rows []document.Schedule) error {
	head := []string{"NAME", "STATE", "SIGNER", "TARGET", "NEXT", "MISSED", "LAST RUN"}
	hasMode := slices.ContainsFunc(rows, func(d document.Schedule) bool { return d.DryRun })
	if hasMode {
		head = append(head, "MODE")
	}
	if slices.ContainsFunc(rows, func(d document.Schedule) bool { return d.TypedTarget != "" }) {
		head = append(head, "TYPED AS")
	}

	return cli.List(a.App, "schedules", rows, head, func(d document.Schedule) []string {
		var last, mode string
		if len(d.Runs) > 0 {
			last = phrase.StampOf(d.Runs[0].Slot) + ": " + d.DescribeRun(d.Runs[0], a.Wording())
		}
		if d.DryRun {
			mode = "drift only"
		}

		machines := cli.ShortTarget(describeTargetOf(d))
		cells := []string{d.Name, d.State, d.Signer, machines, phrase.StampOf(d.Next), strconv.Itoa(d.Missed), last}
		if hasMode {
			cells = append(cells, mode)
		}
		return append(cells, cli.ShortTarget(d.TypedTarget))[:len(head)]
	})
}

// noteStoppedSchedules says where and why schedules do not run, since the table has no room for that.
func (a *app) noteStoppedSchedules(rows []document.Schedule) {
	if a.Output != cli.OutText {
		return
	}
	for _, d := range rows {
		for _, u := range d.Unable {
			a.Note("%s on %s: %s", d.Name, u.Machines, ui.EscapeLine(a.AddressHints(u.Reason)))
		}
		for _, text := range d.DescribeDifferences() {
			a.Note("%s %s", d.Name, ui.EscapeLine(a.AddressHints(text)))
		}
	}
}

func (a *app) scheduleShowCmd() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a schedule's steps, machines and last runs",
		Example: `  # Find the job of last night's run
  dominion schedule show trim`,
		Args: cli.Args(1, 1, "a schedule name"), ValidArgsFunction: a.completeSchedule,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			s, err := conn.Schedule(ctx, words[0])
			if err != nil {
				return err
			}
			return a.showSchedule(s)
		}),
	}
}

func (a *app) scheduleStopCmd() (cmd *cobra.Command) {
	var isPreview bool
	cmd = &cobra.Command{
		Use: "remove NAME", Aliases: []string{"stop"}, Short: "Remove a schedule, and cancel its runs",
		Long: `Remove takes a schedule off its machines, cancels its runs and deletes its
steps. To keep the steps, use "dominion schedule pause" instead.

If some machines could not be reached, they may still run the schedule; a line
that begins with MAY RUN lists them. To remove another operator's schedule, you
need the right overlord.schedules.`,
		Example: `  # Remove a schedule
  dominion schedule remove trim`,
		SuggestFor: []string{"cancel"},
		Args:       cli.Args(1, 1, "a schedule name"), ValidArgsFunction: a.completeSchedule,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			if isPreview {
				p, err := a.NewActor(conn).PreviewScheduleRemoval(ctx, words[0])
				return a.ShowPreview(cli.Setting{Kind: "schedule", Name: words[0]}, p, err)
			}

			out, err := a.NewActor(conn).RemoveSchedule(ctx, words[0])
			return a.ShowOutcome(cmd, out, err)
		}),
	}
	cli.PreviewFlag(cmd, &isPreview)
	return cmd
}

func describeTargetOf(d document.Schedule) string {
	return strings.TrimSuffix(d.Target+" -x "+d.Exclude, " -x ")
}

func (a *app) showSchedule(s client.Schedule) error {
	d := document.ScheduleOf(s)
	if a.Output != cli.OutText {
		return a.Document(d)
	}
	var t ui.Table
	add := func(shown bool, name, value string) {
		if shown && value != "" {
			t = append(t, []string{name, value})
		}
	}
	add(true, "schedule", d.Name+", "+d.State+", signed by "+d.Signer)
	if p := d.Pause; p != nil {
		add(true, "paused", strings.TrimSuffix(phrase.LocalStamp(s.PausedAt)+" by "+p.By+": "+p.Reason, ": "))
	}
	add(true, "approved", d.DescribeApprovals())
	add(true, "comment", d.Comment)
	add(true, "target", describeTargetOf(d))
	add(true, "typed as", d.TypedTarget)
	for _, text := range d.DescribeDifferences() {
		add(true, "outdated", a.AddressHints(text))
	}
	add(d.Undecided != "", "unknown", d.Undecided+": cannot tell whether the original target matches, because facts "+
		"or a sub-overlord's response are missing")
	add(s.PausedOn != "", "machines", phrase.CountedNames(s.PausedOn)+", when it is resumed")
	add(d.State == "active", "machines", cmp.Or(phrase.CountedNames(d.Machines), "none at present"))
	for _, u := range d.Unable {
		add(true, "unable", u.Machines+": "+a.AddressHints(u.Reason))
	}
	for _, u := range d.Unprotected {
		add(true, "caution", u.Machines+": "+u.Reason)
	}
	add(d.MayRun != "", "MAY RUN", "with its previous settings on "+d.MayRun+", which could not be notified")
	add(true, "when", d.When)
	add(s.Spread > 0, "spread", phrase.Duration(s.Spread))
	add(s.Within > 0, "within", phrase.Duration(s.Within))
	add(d.Next != nil, "next", phrase.LocalStamp(s.Next))
	for _, slot := range d.Then {
		add(true, "then", phrase.LocalStamp(*slot)+", "+slot.Local().Weekday().String())
	}
	add(true, "until", phrase.LocalStamp(s.Until))
	add(d.DryRun, "dry run", "drift only: changes nothing, and raises an event for each machine where a step would "+
		"change something")
	for i, line := range d.DescribeSteps() {
		add(true, fmt.Sprint("step ", i+1), line)
	}
	for i, r := range d.Runs {
		outcome := strings.TrimSuffix(d.DescribeRun(r, a.Wording())+"; job "+ui.ShortJobID(r.Job), "; job ")
		add(true, "run", phrase.LocalStamp(s.Runs[i].Slot)+": "+outcome)
	}
	return a.Write([]byte(a.FormatPairs(t)))
}

func (a *app) scheduleSignCmd() *cobra.Command {
	var f scheduleFlags
	var yes bool
	cmd := &cobra.Command{
		Use: "sign NAME", Short: "Sign a schedule again, to update its machines or its expiry",
		Long: `Sign signs a schedule again in your name, with the same target, times and steps.
Read them first with "dominion schedule show". If the fleet has no roster, you
can take over another operator's schedule in this way; you need the right
overlord.schedules for that.

Groups and --where are evaluated again, and the command says which machines are
added to the schedule and which are removed. A paused schedule stays paused.

If the fleet has a roster (the signed list of people that machines obey), you
can sign only your own schedules. To take over another person's schedule, use
"dominion schedule set". With a roster, sign also shows what you are about to
sign, secrets included, and asks for confirmation. Without a terminal it cannot
ask, so it signs only if the schedule is the version that this computer last
signed, and no machines are added. --yes lifts these two conditions, but a
version that this computer has replaced or removed is still refused.`,
		Example: `  # Keep a schedule for another year
  dominion schedule sign trim --until 1y`,
		Args: cli.Args(1, 1, "a schedule name"), ValidArgsFunction: a.completeSchedule,
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		if _, err := f.prepareSigning(a, cmd); err != nil {
			return err
		}
		a.prepareRenewal(&f.options, words[0], "Sign this schedule again?", yes)
		s, err := conn.SignSchedule(ctx, words[0], f.times.Until, f.options)
		if err != nil {
			return err
		}
		return a.showSigned(ctx, conn, cmd, s)
	})
	f.registerSigning(cmd, "unchanged")
	cmd.Flags().BoolVar(&yes, "yes", false, yesUsage)
	return cmd
}

// showSigned shows a new version, and fails if all its machines refuse it.
func (a *app) showSigned(ctx context.Context, conn *client.Conn, cmd *cobra.Command, s client.Schedule) error {
	if s.PausedBy != "" {
		hint := a.AddressHints("to resume it: dominion schedule resume " + s.Name)
		a.Note("%s: %s stays paused; %s", cmd.CommandPath(), s.Name, hint)
	}
	s.Runs = nil
	if err := a.showSchedule(s); err != nil {
		return err
	}

	isRefused, err := isRefusedEverywhere(ctx, conn, s)
	if isRefused {
		return fmt.Errorf("%s was saved, but will not run anywhere: the roster or a policy refuses it on all its "+
			"machines", s.Name)
	}
	return err
}

const yesUsage = "if the fleet has a roster: do not ask for confirmation; a version of the schedule that is known " +
	"to be outdated is still refused"

// prepareRenewal decides how steps from the overlord are confirmed. It shows nothing with --yes, since the description
// has secrets and a script's output is often logged.
func (a *app) prepareRenewal(opt *client.Options, name, question string, yes bool) {
	if !yes && !a.InTerm {
		return
	}
	opt.ConfirmRenewal = func(ctx context.Context, description string, isOutdated bool) error {
		switch {
		case yes && isOutdated:
			return fmt.Errorf("the overlord has a version of %s that this computer has replaced or stopped, so the "+
				"overlord was restored from a backup or is compromised; review that version on a terminal without "+
				"--yes, or use dominion schedule set", name)
		case yes:
			return nil
		}
		a.Note("%s", description)
		return a.AskYes(ctx, question, "add --yes")
	}
}
