package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/document"
	"dominion/internal/phrase"
	"dominion/internal/ui"
	"dominion/target"
)

// isFailing reports whether the exit status is 3.
func isFailing(d document.Status, strict bool) bool {
	return strict && len(statusProblems(d)) > 0 || d.AuditProblem+d.StoreProblem != "" || d.Refusing > 0 && 2*d.Refusing >= d.Connected ||
		slices.ContainsFunc(d.Notices, func(n document.Notice) bool { return n.Level == apipb.NoticeFailure })
}

// noticeRows returns the rows of the notices that are problems, with their subjects in capitals, or of all others.
func noticeRows(d document.Status, problems bool) (t ui.Table) {
	for _, n := range d.Notices {
		switch is := (&apipb.Notice{Level: n.Level}).IsProblem(); {
		case is && problems:
			t = append(t, []string{strings.ToUpper(n.Subject), n.Text})
		case !is && !problems:
			t = append(t, []string{n.Subject, n.Text})
		}
	}
	return t
}

func (a *App) statusCmd() *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the overlord's health",
		Long: `Status shows the overlord's counts and problems, and the agents' versions.
ENDING marks certificates that should have been renewed.

Lines that begin with a word in capitals are problems. The exit status is 3 if
the store cannot be written, the audit log is damaged, the policy was refused,
a restore is unfinished, or half of the connected machines refuse every order.
dominion minions shows their reasons. With --strict every problem gives 3.

With --delegate, the lines about machines and agents cover the whole tree, and
each sub-overlord has a line. The other lines are about this overlord alone.`,
		Example: `  # Show the health
  dominion status
  # Count the machines at every level
  dominion status --delegate
  # Print it for a monitoring script
  dominion status -o json`,
		Args: Args(0, 0, "nothing"),
	}
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
		return a.showStatus(ctx, cmd, conn, strict)
	})
	registerTreeFlag(cmd)
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with 3 for every problem")
	return cmd
}

func (a *App) showStatus(ctx context.Context, cmd *cobra.Command, conn *client.Conn, strict bool) error {
	resp, err := conn.Fleet.Status(ctx, connect.NewRequest(&apipb.StatusRequest{}))
	if err != nil {
		return err
	}
	tree, err := chooseTreeView(cmd, conn, resp.Msg)
	if err != nil {
		return err
	}
	d := document.StatusOf(resp.Msg)
	failing := isFailing(d, false) // the machines further down must not hide that this overlord's own refuse orders
	closing := addMachines(ctx, &d, tree)
	if a.Output != OutText {
		err = a.Document(d)
	} else {
		err = a.Write([]byte(a.FormatPairs(statusTable(d))))
	}
	if closing != "" && a.Output == OutText {
		a.Note("%s: %s", cmd.CommandPath(), closing)
	}
	if err == nil && (failing || isFailing(d, strict)) {
		return QuietExit(ExitIncomplete)
	}
	return err
}

func statusTable(d document.Status) ui.Table {
	n := func(v uint64) string { return strconv.FormatUint(v, 10) }
	t := ui.Table{
		{"overlord", d.Name},
		{"version", d.Version},
		{"minions", n(d.Connected) + " connected of " + n(d.Minions)},
		{"pending", n(d.Pending) + " requests for certificates"},
		{"jobs", n(d.RunningJobs) + " running"},
		{"audit log", d.LogID + ", " + n(d.LogSize) + " records"},
		{"revocations", "list " + n(d.Revocations)},
		{"pin", d.Pin},
	}
	t = slices.Insert(t, 3, append(overlordRows(d.Tree), versionRows(d.Versions)...)...)
	if d.Started != nil {
		t = append(t, []string{"started", phrase.Stamp(d.Started.UnixMilli())})
	}
	if d.Nodes != nil {
		t = append(t, []string{"nodes", d.Nodes.String()})
	}
	if d.Delegate {
		t = append(t, []string{"orders", "by the map, to machines below sub-overlords too; --delegate=false turns that off"})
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
		t = append(t, []string{"root key", "on " + host + ": operators, revocation lists and renewal of overlords need it"})
	}
	if e := d.NextEnd; e != nil && e.Ends != nil {
		t = append(t, []string{"certificates", "the first to end: " + e.Subject + ", on " + e.Ends.UTC().Format(time.DateOnly)})
	}
	return slices.Concat(t, noticeRows(d, false), statusProblems(d))
}

func statusProblems(d document.Status) (t ui.Table) {
	minions := "dominion minions"
	if d.Tree != nil {
		minions += " --delegate"
	}
	if d.AwayNames != "" {
		more := ""
		if d.Away > document.MaxAwayNames {
			more = fmt.Sprintf(" and %d more", d.Away-document.MaxAwayNames)
		}
		t = append(t, []string{"AWAY", target.Readable(d.AwayNames) + more + "; since when: " + minions + " --away"})
	}
	t = append(t, problemRows(d.Tree)...)
	if d.Cloned != "" {
		t = append(t, []string{"CLONED", target.Readable(d.Cloned) +
			": two machines use one certificate; see: " + minions + " --state cloned"})
	}
	for _, e := range d.Ending {
		t = append(t, []string{"ENDING", e.Text})
	}
	if d.AuditProblem != "" {
		t = append(t, []string{"AUDIT", d.AuditProblem})
	}
	if d.StoreProblem != "" {
		t = append(t, []string{"STORE", d.StoreProblem})
	}
	if d.Refusing > 0 {
		t = append(t, []string{"REFUSING", strings.TrimSuffix(d.Refusals.String(), "dominion minions") + minions})
	}
	for _, w := range d.Policy {
		t = append(t, []string{"POLICY", w})
	}
	if d.StoreWarning != "" {
		t = append(t, []string{"WARNING", d.StoreWarning})
	}
	return append(t, noticeRows(d, true)...)
}
