package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// isFailing reports whether the exit status is 3.
func isFailing(d document.Status, strict bool) bool {
	return strict && len(ui.StatusProblems(d)) > 0 || d.AuditProblem+d.StoreProblem != "" || d.Refusing > 0 && 2*d.Refusing >= d.Connected ||
		slices.ContainsFunc(d.Notices, func(n document.Notice) bool { return n.Level == apipb.NoticeFailure })
}

func (a *app) statusCmd() *cobra.Command {
	var strict bool
	var bundle bundleFlags
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the overlord's health, or collect a support bundle",
		Long: `Status shows the overlord's numbers of machines, jobs and audit records, its
problems, and the versions of the agents.

A line that begins with a word in capitals reports a problem. For example,
ENDING marks certificates that expire soon and should already have been renewed.

The exit status is 3 if the store cannot be written, the audit log is damaged,
the policy file was rejected, a restore is unfinished, or at least half of the
online machines refuse every order. "dominion machines" shows why a machine
refuses orders. With --strict, the exit status is 3 for any problem.

The lines about machines and agents include the machines below sub-overlords,
unless you use --delegate=false. Each sub-overlord gets a line. A line that
begins with SUB-OVERLORD reports a problem of a sub-overlord itself, such as a
restore. All other lines are only about the overlord that you asked.

With --bundle, status writes a support bundle instead of its output. This is a
tar.gz archive for a bug report, with the status, the machines, open events and
denials, and with this host's configuration and logs. It also works while the
overlord is down, and on a machine that has only an agent. Run it as root. The
archive has names and addresses, but no key, token or password, and neither the
arguments nor the output of a job. The command lists what it could not collect.`,
		Example: `  # Show the health
  dominion status
  # Include the machines below sub-overlords
  dominion status --delegate
  # Print it for a monitoring script
  dominion status -o json
  # Collect a support bundle
  sudo dominion status --bundle support.tar.gz`,
		Args: cli.Args(0, 0, "nothing"),
	}
	show := a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		return a.showStatus(ctx, cmd, conn, strict)
	})
	cmd.RunE = func(cmd *cobra.Command, words []string) error {
		if cmd.Flags().Changed("bundle") || cmd.Flags().Changed("include") {
			return a.Action(bundle.write)(cmd, words)
		}
		return show(cmd, words)
	}
	registerTreeFlag(cmd)
	bundle.register(a, cmd)
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with status 3 if there is any problem")
	return cmd
}

func (a *app) showStatus(ctx context.Context, cmd *cobra.Command, conn *client.Conn, strict bool) error {
	census := new(apipb.CensusRequest)
	if cmd.Flags().Changed("delegate") {
		whole, _ := cmd.Flags().GetBool("delegate") // The command has registered the flag.
		census.Delegate = &whole
	}
	resp, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Census: census})
	if err != nil {
		return err
	}
	tree, err := chooseTreeView(cmd, conn, resp)
	if err != nil {
		return err
	}
	d := document.StatusOf(resp)
	failing := isFailing(d, false) // the machines further down must not hide that this overlord's own refuse orders
	closing := addMachines(ctx, &d, tree, resp.GetCensus())
	if a.Output != cli.OutText {
		err = a.Document(d)
	} else {
		err = a.Write([]byte(a.FormatAdvice(statusTable(d, a.Wording()))))
	}
	if closing != "" {
		a.Note("%s: %s", cmd.CommandPath(), closing)
	}
	if err == nil && (failing || isFailing(d, strict)) {
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return err
}

func statusTable(d document.Status, w phrase.Wording) ui.Table {
	n := func(v uint64) string { return strconv.FormatUint(v, 10) }
	t := ui.Table{
		{"overlord", d.Name},
		{"version", d.Version},
		{"minions", n(d.Connected) + " " + w.State("connected") + " of " + n(d.Minions)},
		{"pending", n(d.Pending) + " requests for certificates" + d.PendingAtSites.Describe()},
		{"jobs", n(d.RunningJobs) + " running"},
		{"audit log", d.LogID + ", " + n(d.LogSize) + " records"},
		{"revocations", "list " + n(d.Revocations)},
		{"pin", d.Pin},
	}
	t = slices.Insert(t, 3, append(ui.OverlordRows(d.Tree, w), versionRows(d.Versions)...)...)
	if d.Started != nil {
		t = append(t, []string{"started", phrase.Stamp(d.Started.UnixMilli())})
	}
	if d.StoreBytes > 0 {
		t = append(t, []string{"store size", ui.ShortSize(d.StoreBytes)})
	}
	if d.Nodes != nil {
		t = append(t, []string{"nodes", d.Nodes.String()})
	}
	if d.Delegate {
		t = append(t, []string{"orders", "also sent to machines below sub-overlords; " +
			"--delegate=false turns that off"})
	}
	if p := d.Parent; p != nil {
		state := "not connected"
		if p.Connected {
			state = "connected"
		}
		t = append(t, []string{"parent", p.Name + " at " + p.Address + ", " + state})
	}
	if !d.RootKeyHere {
		host := cmp.Or(d.RootHost, "elsewhere")
		t = append(t, []string{"root key", "on " + host + "; it is needed to certify operators, sign revocation " +
			"lists and renew overlord certificates"})
	}
	if e := d.NextEnd; e != nil && e.Ends != nil {
		t = append(t, []string{"certificates", "next to expire: " + e.Subject + ", on " +
			e.Ends.UTC().Format(time.DateOnly)})
	}
	problems := ui.StatusProblems(d)
	for _, row := range problems {
		row[0] = w.State(row[0])
	}
	return slices.Concat(t, ui.NoticeRows(d, false), problems)
}

// addMachines adds the agents' versions, the gaps of the map, and the machines further down. It returns the line that
// counts those, if it has left them out. Without a census, it asks for the lists.
func addMachines(ctx context.Context, d *document.Status, v treeView, census *apipb.Census) (closing string) {
	if !v.whole {
		rows := machinelist.ExpandCensus(census)
		s := rows.GetSummary()
		if rows == nil {
			d.Versions, s = agentVersions(ctx, v.conn), v.askSummary(ctx)
		} else {
			d.Versions = document.VersionsOf(listMinions(rows))
		}
		d.ReplaceMapNotices(s)
		d.PendingAtSites = document.PendingAtSitesOf(s)
		return countFurtherDown(s)
	}

	if d.CountCensus(census) {
		d.ReplaceMapNotices(census.GetSummary())
		d.PendingAtSites = document.PendingAtSitesOf(census.GetSummary())
		return ""
	}

	resp, err := v.conn.Tree.Minions(ctx, &apipb.TreeMinionsRequest{})
	if err != nil { // the rest of the status may say why, as when the store is down
		text := "only this overlord's own machines are counted: " + call.DetailOf(err)
		d.Notices = append(d.Notices, document.Notice{Subject: "tree", Level: apipb.NoticeFailure, Text: text})
		return ""
	}
	d.ReplaceMapNotices(resp.GetSummary())
	d.PendingAtSites = document.PendingAtSitesOf(resp.GetSummary())
	d.CountTree(resp)
	return ""
}

func listMinions(rows *apipb.TreeMinionsResponse) []*apipb.Minion {
	machines := make([]*apipb.Minion, len(rows.GetMinions()))
	for i, row := range rows.GetMinions() {
		machines[i] = row.GetMinion()
	}
	return machines
}

const (
	maxVersionRows  = 10
	maxVersionNames = 60 // bytes of folded names in a row
)

// agentVersions returns the versions of the agents, the most common first. It returns none to an operator
// who may not list the machines.
func agentVersions(ctx context.Context, conn *client.Conn) []document.Version {
	if cli.IsLimited(conn) {
		return nil // the refusal would go on the audit log
	}
	resp, err := conn.Fleet.Minions(ctx, &apipb.MinionsRequest{})
	if err != nil {
		return nil
	}
	return document.VersionsOf(resp.GetMinions())
}

func versionRows(versions []document.Version) (t ui.Table) {
	for i, v := range versions {
		if i == maxVersionRows {
			return append(t, []string{"agents", fmt.Sprintf("%d more versions; see: dominion machines", len(versions)-i)})
		}
		names := truncate.Marked(target.Readable(v.Names), maxVersionNames)
		t = append(t, []string{"agents", fmt.Sprintf("%s on %d: %s", v.Version, v.Count, names)})
	}
	return t
}
