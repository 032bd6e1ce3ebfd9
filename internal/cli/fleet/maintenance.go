package fleet

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/minion"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/identity"
	"dominion/internal/work/maintenance"
)

// maintaining holds the options of dominion maintenance.
type maintaining struct {
	a                       *app
	cmd                     *cobra.Command
	which                   jobview.Selection
	length                  time.Duration
	at, until, reason       string
	start, finish           time.Time // start and finish are the times of --at and --until, or zero.
	end, cancel, list, here bool
}

const maintenanceHelp = `Maintenance protects machines from changes, and silences their alerts, for a
limited time. While a machine is in maintenance:

  - An order that changes something skips the machine and says so, unless
    you use --during-maintenance. If such an order was already waiting for the
    machine, it is dropped for that machine.
  - Read-only orders, checks, terminals and tunnels still work.
  - The machine raises no alert when it is offline or when a rule triggers.
  - If the machine is running a list of steps, the current step finishes. After
    that, only the cleanup steps (those with "always") run.

The overlord stores the maintenance, so you can set one for a machine that is
down. You need the right overlord.maintenance on the machine.

A machine can have several maintenance periods, and stays in maintenance until
the last one is over. A new period replaces only a period that you set yourself
for the same machines. If there are several, remove (or --end) and cancel (or
--cancel) prefer a period that all the given machines share, and one that you
set yourself. They list the periods that remain.

` + treeListHelp + `

With --here, root on a machine puts that machine into maintenance without the
overlord. Its agent then refuses orders that change something, even those with
--during-maintenance. This kind of maintenance silences no alerts, and raises an
event itself. Terminals still open, so "dominion run -t" works. A running list
of steps stops before its next step, and even the cleanup steps do not run.

` + cli.TargetHelp

func (a *app) maintenanceCmd() *cobra.Command {
	m := &maintaining{a: a}
	cmd := &cobra.Command{
		Use:   "maintenance [list | set | remove | cancel] [TARGET]",
		Short: "Block changes to machines and silence their alerts for a time", Long: maintenanceHelp,
		Example: `  # Put a machine into maintenance for two hours
  dominion maintenance set web3 --for 2h --reason 'new disk'
  # Take it out of maintenance early
  dominion maintenance remove web3
  # Plan a maintenance for tonight
  dominion maintenance set 'db*' --at 23:00 --until 01:00 --reason 'new switch'
  # See which machines are in maintenance
  dominion maintenance list
  # Block changes to the machine that you are logged in to
  sudo dominion maintenance set --here --for 30m --reason debugging`,
		Args: cli.Args(0, 1, "at most one target, after set, list, remove or cancel"), ValidArgsFunction: a.CompleteTarget,
		SuggestFor: []string{"silence", "downtime", "blackout", "cordon"},
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		if err := m.settle(cmd, words); err != nil {
			return err
		}
		if m.here {
			return m.runHere()
		}
		return m.runAtOverlord(ctx, cmd, words)
	})
	m.cmd = cmd
	m.which.Register(cmd)
	cli.ForceFlag(cmd)
	f := cmd.Flags()
	f.DurationVar(&m.length, "for", 0, "start a maintenance period that lasts `DURATION`, at most 90d (default: none)")
	f.StringVar(&m.until, "until", "",
		"start a maintenance period that lasts until `TIME` in your time zone: 18:00, '2027-01-05 04:00'")
	f.StringVar(&m.at, "at", "", "start at `TIME` in your time zone: 23:00, '2027-01-05 04:00', +2h (default: now)")
	f.StringVar(&m.reason, "reason", "",
		"record `TEXT` as the reason; operators see it when their orders skip these machines")
	f.BoolVar(&m.end, "end", false, "take the machines out of maintenance now; the same as maintenance remove")
	f.BoolVar(&m.cancel, "cancel", false,
		"cancel a planned maintenance; if there are several, select one by its start time with --at")
	f.BoolVar(&m.list, "list", false, "list current and planned maintenance; the same as maintenance list")
	f.BoolVar(&m.here, "here", false,
		"act on the agent of this machine, instead of a TARGET; --state is then the agent's state directory")
	return cmd
}

// settle checks the flags. Without any, the command lists.
func (m *maintaining) settle(cmd *cobra.Command, words []string) error {
	given, actions := cmd.Flags().Changed, 0
	m.list = m.list || len(words) == 0 && !given("for") && !given("until") && !m.end && !m.cancel && !given("reason")
	for _, on := range []bool{given("for"), given("until"), m.end, m.cancel, m.list} {
		if on {
			actions++
		}
	}
	switch {
	case actions == 0:
		return cli.Usagef("to start a maintenance period, specify either --for 2h or --until 18:00")
	case actions > 1:
		return cli.Usagef("specify only one of --for and --until, and neither with list, remove or cancel")
	case given("reason") && (m.end || m.cancel || m.list):
		return cli.Usagef("--reason needs --for or --until")
	case given("at") && (m.end || m.list):
		return cli.Usagef("--at needs a target, and --for, --until or --cancel")
	case m.here && (given("at") || m.cancel):
		return cli.Usagef("--here does not support planned maintenance; specify a target instead")
	case m.here && (len(words) > 0 || m.filters(cmd)):
		return cli.Usagef("--here applies to this machine only; omit the target")
	case !m.here && !m.list && len(words) == 0:
		return cli.Usagef("specify a target, or use --here for the local machine")
	}
	return m.readTimes(cmd)
}

// readTimes reads --at and --until. The end counts from the beginning, so that 01:00 after 23:00 is the next day.
func (m *maintaining) readTimes(cmd *cobra.Command) (err error) {
	from := time.Now()
	if cmd.Flags().Changed("at") {
		if m.start, err = cli.ParseAt(m.at, from); err != nil {
			return cli.Usagef("--at %s: %v", m.at, err)
		}
		if cli.TimeOfDay().MatchString(m.until) || strings.HasPrefix(m.until, "+") {
			from = m.start
		}
	}
	if !cmd.Flags().Changed("until") {
		return nil
	}

	end, err := cli.ParseAt(m.until, from)
	switch {
	case err != nil:
		return cli.Usagef("--until %s: %v", m.until, err)
	case !end.After(m.start):
		return cli.Usagef("--until %s is not after --at %s", m.until, m.at)
	}
	m.finish = end
	return nil
}

// measureLength returns the length of the new maintenance. Call it just before the request, since time passes.
func (m *maintaining) measureLength() time.Duration {
	if m.finish.IsZero() {
		return m.length
	}
	if m.start.IsZero() {
		return time.Until(m.finish) + time.Millisecond // The API drops parts of a millisecond.
	}
	return m.finish.Sub(m.start.Truncate(time.Millisecond))
}

func (m *maintaining) filters(cmd *cobra.Command) bool {
	return m.which.Narrow(cmd) || m.which.Exclude != ""
}

func (m *maintaining) runAtOverlord(ctx context.Context, cmd *cobra.Command, words []string) error {
	conn, err := m.a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	var names []string
	if len(words) > 0 || m.filters(cmd) {
		names, err = jobview.ResolveNames(ctx, m.a.App, cmd, conn, &m.which, append(words, "*")[0])
	}
	if err != nil {
		return err
	}
	if m.list {
		return m.listAtOverlord(ctx, cmd, conn, names)
	}

	maintainer, err := admin.NewMaintainer(ctx, conn)
	if err != nil {
		return err
	}
	var change admin.MaintenanceChange
	if m.end || m.cancel {
		change, err = maintainer.End(ctx, maintenance.Ending{Machines: names, IsPlanned: m.cancel, At: m.start})
	} else {
		change, err = maintainer.Begin(ctx, names, m.start, m.measureLength(), m.reason)
	}
	if err != nil {
		return err
	}
	return m.which.Judge(m.showChange(change))
}

// listAtOverlord shows the maintenance of some machines, or of all if there are none.
func (m *maintaining) listAtOverlord(ctx context.Context, cmd *cobra.Command, conn *client.Conn, names []string) error {
	scope, err := askListScope(ctx, cmd, conn)
	if err != nil {
		return err
	}
	periods, coverage, err := admin.ListMaintenance(ctx, conn, names, scope.isWhole)
	if err != nil {
		return err
	}

	defer m.a.tellCoverage(cmd, coverage)
	return m.which.Judge(m.showList(periods, scope))
}

// runHere works on the agent of this machine, without an overlord.
func (m *maintaining) runHere() error {
	cfg, _, err := cli.LoadConfig("", m.a.HostPath(minion.DefaultConfig), minion.LoadConfig)
	if err != nil {
		return err
	}
	state := cmp.Or(m.a.DaemonState(), cfg.State, m.a.HostPath(minion.DefaultState))
	own, err := agent.OpenMaintenance(state)
	if err != nil {
		return err
	}
	defer own.Close()

	host, _ := os.Hostname() // The name is only shown.
	name, user := cmp.Or(identity.EnrolledName(state), cfg.Name, host), cmp.Or(m.a.Getenv("SUDO_USER"), "root")
	var change admin.MaintenanceChange
	old, inForce, err := own.Read(time.Now()) // Only a list fails for a damaged file.
	if inForce {
		change.Periods = maintenance.Table{name: {old}}
	}
	if m.end {
		err = own.End()
		if old.By != user {
			change.Notes = admin.DescribePeriods("ended", change.Periods)
		}
	} else if !m.list {
		change, err = m.beginHere(own, name, user, change.Periods)
	}
	if err != nil {
		return err
	}

	if m.list {
		return m.showList(document.ListSitePeriods("", change.Periods), listScope{})
	}
	return m.showChange(change)
}

// beginHere replaces the one period that a machine keeps itself, unless that is another user's and lasts longer.
func (m *maintaining) beginHere(
	own agent.OwnMaintenance, name, user string, before maintenance.Table,
) (admin.MaintenanceChange, error) {
	next, err := maintenance.Begin(time.Now(), m.measureLength(), user, m.reason)
	if err != nil {
		return admin.MaintenanceChange{}, cli.Usagef("%v", err)
	}
	if old, isLonger := before.FindLongest(name, next.Until); isLonger && old.By != user {
		return admin.MaintenanceChange{Periods: before, Notes: admin.DescribePeriods("kept", before)}, nil
	}

	next = next.InheritReason(before)
	notes := admin.DescribePeriods("replaced", before)
	for _, job := range own.ListBegunSteps() {
		notes = append(notes, "warning: job "+job+" is running a list of steps here; if the list changes something, "+
			"it stops before its next step, and runs no further steps, not even those with always: true. To let the "+
			"job finish, remove this maintenance before that step")
	}
	return admin.MaintenanceChange{Periods: maintenance.Table{name: {next}}, Notes: notes}, own.Begin(next)
}
