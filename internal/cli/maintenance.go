package cli

import (
	"cmp"
	"context"
	"os"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/document"
	"dominion/internal/maintenance"
	"dominion/internal/minion"
	"dominion/internal/phrase"
	"dominion/internal/ui"
	"dominion/target"
)

// maintaining holds the options of dominion maintenance.
type maintaining struct {
	a               *App
	which           selection
	length          time.Duration
	until, reason   string
	end, list, here bool
}

const maintenanceHelp = `Maintenance takes machines out for a time. Orders that change something leave
them out and name them, unless they have --during-maintenance. Such orders that
wait for them are dropped. Their absence and their rules raise no alert until
the end. Orders that read, checks, terminals and tunnels go through.

The overlord keeps the record, so the machine may be dead. It needs the right
overlord.maintenance on the machine. A new maintenance replaces the old one.

With --here, root on a machine makes its agent refuse the same orders, even with
--during-maintenance. That raises an event, and quiets nothing. Terminals still
open, and so run -t works.

` + targetHelp

func (a *App) maintenanceCmd() *cobra.Command {
	m := &maintaining{a: a}
	cmd := &cobra.Command{
		Use: "maintenance [TARGET]", Short: "Keep changes and alerts from machines for a time", Long: maintenanceHelp,
		Example: `  # Take a machine out for two hours
  dominion maintenance web3 --for 2h --reason 'new disk'
  # Bring it back early
  dominion maintenance web3 --end
  # See which machines are out
  dominion maintenance --list
  # Keep changes from the machine that you are logged in to
  sudo dominion maintenance --here --for 30m --reason debugging`,
		Args: Args(0, 1, "at most one target"), ValidArgsFunction: a.CompleteTarget,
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
	m.which.register(cmd)
	f := cmd.Flags()
	f.DurationVar(&m.length, "for", 0, "begin a maintenance that lasts `DURATION`, at most 90d (default: none)")
	f.StringVar(&m.until, "until", "", "begin one that ends at `TIME` in your time zone: 18:00, '2027-01-05 04:00'")
	f.StringVar(&m.reason, "reason", "", "show `TEXT` to those whose orders leave the machines out")
	f.BoolVar(&m.end, "end", false, "end the maintenance now")
	f.BoolVar(&m.list, "list", false, "list the machines in maintenance")
	f.BoolVar(&m.here, "here", false, "in place of TARGET: this machine's own agent, which --state may name")
	return cmd
}

// settle checks the flags. Without any, the command lists.
func (m *maintaining) settle(cmd *cobra.Command, words []string) error {
	given, actions := cmd.Flags().Changed, 0
	m.list = m.list || len(words) == 0 && !given("for") && !given("until") && !m.end && !given("reason")
	for _, on := range []bool{given("for"), given("until"), m.end, m.list} {
		if on {
			actions++
		}
	}
	switch {
	case actions != 1:
		return Usagef("give one of --for 2h, --until 18:00, --end and --list; a maintenance always has an end")
	case given("reason") && (m.end || m.list):
		return Usagef("--reason needs --for or --until")
	case m.here && (len(words) > 0 || m.filters(cmd)):
		return Usagef("--here means this machine; leave out the target")
	case !m.here && !m.list && len(words) == 0:
		return Usagef("give a target, or --here for the machine that you are on")
	case given("until"):
		end, err := parseAt(m.until, time.Now())
		if m.length = time.Until(end) + time.Millisecond; err != nil { // The API drops parts of a millisecond.
			return Usagef("--until %s: %v", m.until, err)
		}
	}
	return nil
}

func (m *maintaining) filters(cmd *cobra.Command) bool {
	return m.which.narrow(cmd) || m.which.exclude != ""
}

func (m *maintaining) runAtOverlord(ctx context.Context, cmd *cobra.Command, words []string) error {
	conn, err := m.a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	var names []string
	if err = conn.CanMaintain(ctx); err == nil && (len(words) > 0 || m.filters(cmd)) {
		names, err = m.a.resolveNames(ctx, cmd, conn, &m.which, append(words, "*")[0])
	}
	var resp *connect.Response[apipb.MaintenanceList]
	switch folded := target.Fold(names); {
	case err != nil:
	case m.list:
		resp, err = conn.Maintenance.ListMaintenance(ctx, connect.NewRequest(&apipb.ListMaintenanceRequest{Machines: folded}))
	case m.end:
		resp, err = conn.Maintenance.EndMaintenance(ctx, connect.NewRequest(&apipb.EndMaintenanceRequest{Machines: folded}))
	default:
		return m.begin(ctx, conn, folded)
	}
	if err != nil {
		return err
	}
	list, err := client.MaintenanceOf(resp.Msg.GetMaintenance()...)
	if err != nil {
		return err
	}
	return m.show(list)
}

func (m *maintaining) begin(ctx context.Context, conn *client.Conn, machines string) error {
	resp, err := conn.Maintenance.BeginMaintenance(ctx, connect.NewRequest(&apipb.BeginMaintenanceRequest{
		Machines: machines, LengthMs: uint64(max(m.length.Milliseconds(), 0)), Reason: m.reason,
	}))
	if err != nil {
		return err
	}
	list, err := client.MaintenanceOf(resp.Msg.GetMaintenance())
	if err != nil {
		return err
	}
	if m.a.Output != OutText {
		return m.a.Document(document.MaintenanceBegun{
			Maintenance: document.MaintenanceOf(list), Jobs: append([]string{}, resp.Msg.GetJobs()...),
			MayRun: document.UnreachedOf(resp.Msg.GetUnreached()),
		})
	}
	var stopped ui.Table
	for _, job := range resp.Msg.GetJobs() {
		stopped = append(stopped, []string{"ended", "waiting calls of job " + job + "; a running one goes on"})
	}
	for _, u := range resp.Msg.GetUnreached() {
		stopped = append(stopped, []string{"MAY RUN", unreachedLine(u)})
	}
	return cmp.Or(m.show(list), m.a.Write([]byte(m.a.formatAdvice(stopped))))
}

// runHere works on the agent of this machine, without an overlord.
func (m *maintaining) runHere() error {
	cfg, _, err := LoadConfig("", minion.DefaultConfig, minion.LoadConfig)
	if err != nil {
		return err
	}
	state := cmp.Or(m.a.daemonState(), cfg.State, minion.DefaultState)
	own, err := minion.OpenMaintenance(state)
	if err != nil {
		return err
	}
	defer own.Close()
	p, inForce, err := own.Read(time.Now())
	if m.end {
		err = own.End()
	} else if !m.list {
		if p, err = maintenance.Begin(time.Now(), m.length, cmp.Or(m.a.Getenv("SUDO_USER"), "root"), m.reason); err != nil {
			return Usagef("%v", err)
		}
		inForce, err = true, own.Begin(p)
	}
	if err != nil {
		return err
	} else if !inForce {
		return m.show(nil)
	}
	if !m.end && !own.IsHeeded() {
		m.a.Note("dominion maintenance: warning: no agent of this release runs here, and an older one still takes changes")
	}
	host, _ := os.Hostname() // The name is only shown.
	names := []string{cmp.Or(minion.EnrolledName(state), cfg.Name, host)}
	return m.show([]client.Maintenance{{Names: names, Since: p.Since, Until: p.Until, Operator: p.By, Reason: p.Reason}})
}

// show prints the maintenance that was listed, ended or begun.
func (m *maintaining) show(list []client.Maintenance) error {
	switch {
	case m.a.Output != OutText:
		return List(m.a, "maintenance", document.MaintenanceOf(list), nil, nil)
	case m.list:
		return List(m.a, "", list, []string{"MACHINES", "UNTIL", "BY", "REASON"}, func(p client.Maintenance) []string {
			return []string{m.a.fold(p.Names), phrase.StampOf(&p.Until), p.Operator, p.Reason}
		})
	case len(list) == 0:
		return m.a.Text("there was no maintenance to end\n")
	case !m.end:
		return m.a.Text("%s\n", list[0])
	}
	var names []string
	for _, p := range list {
		names = append(names, p.Names...)
	}
	return m.a.Text("ended the maintenance of %s\n", m.a.fold(names))
}
