package orders

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/cli/streams"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
)

func (a *app) jobCmd() *cobra.Command {
	return cli.ParentCommand("job", "List, follow and cancel jobs",
		`A job is an order being carried out. The job continues when your command exits,
and after a restart of the overlord. A job is "running" until it has finished,
and then "done", "failed" or "cancelled". In a pipe and in JSON, a running job
is "open", and a failed one is "incomplete".

As ID, use the job's full id, or at least its last 6 characters. Its beginning
works too, but that is a time, which many jobs may share.`,
		`  # List the jobs that are still running
  dominion job list --open
  # Follow a job
  dominion job watch 0c52a1
  # Get its results as JSON lines
  dominion job results 0c52a1 -o jsonl
  # Stop it
  dominion job cancel 0c52a1
  # Repeat it where it did not succeed
  dominion job rerun 0c52a1`,
		a.jobListCmd(), a.jobShowCmd(), a.jobWatchCmd(), a.jobResultsCmd(), a.jobPauseCmd(), a.jobResumeCmd(), a.jobCancelCmd(), a.jobRerunCmd(), streams.JobReplayCmd(a.App))
}

func (a *app) jobListCmd() *cobra.Command {
	var f client.JobFilter
	var search cli.SearchFlags
	var hideOKRuns bool
	cmd := &cobra.Command{
		Use:   "list [TARGET]...",
		Short: "List the jobs, newest first",
		Long: `List shows who ordered what, with secrets masked. With TARGET it shows the jobs
that included those machines, however the order's own target was written. A
group in TARGET means the machines that are in the group now.

If TARGET is the name of one machine, the last column shows the outcome on that
machine: ok, failed, no response, skipped, pending or unknown. In a pipe, "no
response" is "unreachable".

The list lacks the jobs that were ordered at sub-overlords, and names those. The
exit status is 3 if TARGET has one of their machines by name or by a group.

--grep reads every record that passes the other filters, so combine them.`,
		Example: `  # List what was run on web7
  dominion job list web7
  # Leave out its successful scheduled runs
  dominion job list web7 --hide-ok-runs
  # Find out who restarted it
  dominion job list web7 --grep 'reboot|shutdown'
  # List the jobs that are still running
  dominion job list --open
  # Export all jobs of one operator
  dominion job list --operator alice --limit 0 -o jsonl`,
		Args: cobra.ArbitraryArgs,

		ValidArgsFunction: a.CompleteTarget,
	}
	limit := a.NewListLimit(cmd, "job", 50)
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) (err error) {
		search.Machines = append(search.Machines, words...)
		if f.Search, err = search.Search(); err != nil {
			return err
		}
		f.Operator = strings.TrimPrefix(strings.TrimPrefix(f.Operator, "operator/"), "local/") // as in the audit log
		f.Limit = limit.RowsToAsk()
		jobs, err := conn.JobsFunc(ctx, f, func(j client.JobInfo) bool { return !hideOKRuns || !document.IsOKRun(j) })
		if err != nil {
			return err
		}
		if limit.Cuts(len(jobs)) {
			jobs = jobs[:limit.Rows()]
			defer limit.NoteCut()
		}
		_, err = input.Name(f.Search.GetMachine())
		if err := a.printJobs(jobs, err == nil); err != nil {
			return err
		}
		return a.NoteOmittedSites(ctx, conn, cli.DescribeSearch(cmd, f.Search))
	})
	fl := cmd.Flags()
	fl.BoolVar(&f.Open, "open", false, "only jobs that are still running; also --running")
	fl.BoolVar(&f.Open, "running", false, "the same as --open")
	fl.Lookup("running").Hidden = true
	fl.BoolVar(&hideOKRuns, "hide-ok-runs", false,
		"hide scheduled runs that succeeded; if TARGET is one machine, those that succeeded on it")
	fl.StringVar(&f.Operator, "operator", "", "only jobs of the operator `NAME`")
	cli.RefuseRepeats(fl, "operator")
	a.CompleteFlag(cmd, "operator", cli.OperatorNames)
	search.Register(a.App, cmd)
	return cmd
}

// printJobs prints a list of jobs. The list of one machine has a column for the outcome.
func (a *app) printJobs(jobs []client.JobInfo, isOneMachine bool) error {
	rows := make([]document.JobSummary, len(jobs))
	lines := make(map[string]string, len(jobs))
	for i := range jobs {
		rows[i] = document.JobSummaryOf(&jobs[i])
		lines[rows[i].Job] = cli.JobProgress(&jobs[i], a.Wording())
	}

	head := []string{"JOB", "TIME", "OPERATOR", "METHOD", "TARGET", "STATE", "ARGUMENTS"}
	if isOneMachine {
		head = append(head, "OUTCOME")
	}
	return cli.List(a.App, "jobs", rows, head, func(r document.JobSummary) []string {
		return []string{
			r.Job, phrase.StampOf(r.Created), r.Operator, r.Method, cli.ShortTarget(r.Target), lines[r.Job],
			ui.Commented(r.Arguments(), r.Comment), a.Wording().State(r.Outcome),
		}[:len(head)]
	})
}

func (a *app) jobShowCmd() *cobra.Command {
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use: "show ID", Short: "Show everything about a job",
		Example: `  # Show a job, and what to do next
  dominion job show 0c52a1`,
		Args:              cli.Args(1, 1, "a job id"),
		ValidArgsFunction: a.CompleteJob,
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			info, err := conn.FindJob(ctx, words[0])
			if err != nil {
				return err
			}
			if a.Output != cli.OutText {
				return a.Document(document.JobDetailOf(&info))
			}
			if err := a.Write([]byte(a.FormatPairs(a.jobTable(cmd, &info, order.CanContinue(ctx, conn, &info))))); err != nil {
				return err
			}
			if names, _ := order.MayStillRun(ctx, conn, &info); len(names) > 0 { // The job itself has been shown.
				const text = "dominion job show: the job may still be running on %s; before a rerun, stop it with: " +
					"dominion job cancel %s"
				a.Note(text, ui.EscapeLine(phrase.FoldedNames(names)), info.ID)
			}
			return nil
		}),
	}
	return cmd
}

// jobTable suggests --from-failed if canContinue is set.
func (a *app) jobTable(cmd *cobra.Command, i *client.JobInfo, canContinue bool) ui.Table {
	d := document.JobDetailOf(i)
	t := ui.Table{{"job", d.Job}}
	add := func(name, value string) {
		if value != "" {
			t = append(t, []string{name, value})
		}
	}
	add("state", cli.JobProgress(i, a.Wording()))
	add("reason", d.Reason)
	add("method", d.Method)
	add("arguments", d.Arguments())
	add("comment", d.Comment)
	if d.DuringMaintenance {
		add("maintenance", "overridden")
	}
	add("operator", d.Operator)
	add("login", d.Login)
	if add("target", d.Target); d.Delegated {
		add("way", "by the map")
	}
	add("machines", phrase.CountedNames(d.Machines))
	add("unknown", phrase.CountedNames(d.Unknown))
	add("in maintenance", phrase.CountedNames(d.LeftOut))
	add("waiting for", d.Waiting)
	for _, offline := range d.Offline {
		until := a.Wording().State("awaited") + " until " + phrase.StampOf(&offline.Until)
		add("offline", phrase.CountedNames(offline.Machines)+": "+until)
	}
	for _, text := range slices.Sorted(maps.Keys(d.WaitsFor)) {
		add("turn", phrase.CountedNames(d.WaitsFor[text])+": waits for "+text)
	}
	for _, text := range slices.Sorted(maps.Keys(d.Warnings)) {
		add("warning", phrase.CountedNames(d.Warnings[text])+": "+text)
	}
	add("ordered", phrase.StampOf(d.Created))
	if d.Starts != nil {
		add("starts", phrase.LocalStamp(*d.Starts))
		add("held for", d.Held)
	}
	expires := phrase.StampOf(d.Expires)
	if d.Waits {
		expires += "; machines that reconnect before then will run it"
	}
	add("expires", expires)
	add("cancelled", phrase.StampOf(d.Cancelled))
	add("closed", phrase.StampOf(d.Closed))
	if i.Timeout > 0 {
		add("timeout", i.Timeout.String())
	}
	if i.Rollout != nil {
		t = append(t, jobview.StageRows(i, a.Wording())...)
	}
	for _, line := range i.DescribeFailedChecks() {
		add("unhealthy", line)
	}
	if i.Dropped {
		add("outputs", "removed to free space, or by audit redact")
	}
	add("reruns", strings.Join(d.Reruns, " "))
	add("audit record", fmt.Sprint(i.Record))
	if strings.Contains(d.Next, " rerun ") {
		d.Next = newRerunHint(cmd, i).String()
	}
	if canContinue {
		d.Next += " --from-failed"
	}
	if rest, ok := strings.CutPrefix(d.Next, "dominion "); ok && !strings.HasPrefix(rest, "-") {
		d.Next = a.ProgramWords() + " " + rest
	}
	add("next", d.Next)
	return t
}
