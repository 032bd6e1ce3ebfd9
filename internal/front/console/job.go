package console

import (
	"context"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/work/printed"
	"dominion/rollout"
	"dominion/target"
)

const (
	maxStagesShown = 24
	maxRunning     = 5 // A page shows the last output of this many commands that still run.
)

func describeJobState(j client.JobInfo) string {
	return document.DescribeJobState(&j, phrase.ForPeople)
}

// describeCounts returns the counts of a job, such as "1 ok, 2 failed".
func describeCounts(j client.JobInfo) string {
	c := j.Counts
	words := []string{"ok", "failed", "unreachable", "skipped", "pending", "late"}
	var parts []string
	for i, n := range []int{c.Answered, c.Failed, c.Unreachable, c.Skipped, c.Targeted - c.Done(), j.Late} {
		if n > 0 {
			parts = append(parts, phrase.Number(n)+" "+phrase.ForPeople.State(words[i]))
		}
	}
	return strings.Join(parts, ", ")
}

type jobPage struct {
	Info                client.JobInfo
	Query               query
	State               string
	Awaited             int
	Progress            string // It says how far the stages are.
	Stages              []stageRow
	CanPause, CanResume bool
	CanCancel           bool
	HasSucceeded        bool
	IsOpenRun           bool
	NextStage           int
	Answers, Late       []answer
	Running             [][2]string // Each has a machine and its last output.
	Pager               pager
	CanDiffer           bool
	Steps               stepTable
}

type stageRow struct {
	client.Stage
	Number int
	State  string
	Counts call.Counts
}

func (c *Console) showJob(ctx context.Context, r *request) (view, error) {
	v := view{template: "job", section: "jobs", isLive: true}
	info, err := c.conn.FindJobOrRun(ctx, r.PathValue("id"))
	if isOutage(err) && !r.live { // A live page keeps its last data, and its buttons.
		return c.showJobOutline(ctx, r, err)
	}
	if err != nil {
		return v, err
	}
	groups, recent, err := c.readResults(ctx, &info)
	if err != nil {
		return v, err
	}
	d := &jobPage{Info: info, Query: r.query, State: describeJobState(info)}
	d.Awaited = info.Counts.Targeted - info.Counts.Done()
	d.HasSucceeded, d.IsOpenRun = order.HasSucceeded(&info), document.IsOpenRun(&info)
	d.CanCancel = document.JobState(&info) == "open" && !d.IsOpenRun
	d.describeStages()
	shown := 0
	for _, g := range groups {
		shown += len(g.Names)
	}
	if !info.Open() {
		clear(recent)
	}
	if info.Method == client.MethodSteps {
		d.Steps, recent = newStepTable(groups, recent), nil
	}
	d.chooseAnswers(groups)
	for _, name := range slices.Sorted(maps.Keys(recent))[:min(len(recent), maxRunning)] {
		d.Running = append(d.Running, [2]string{name, string(recent[name])})
	}
	if !info.Open() && shown >= info.Counts.Done() {
		v.every = slowPages
		late, err := c.conn.LateResults(ctx, &info)
		if err != nil {
			return v, err
		}
		d.Late = describeAnswers(info.ID, info.Method, copyGroups(late[:min(len(late), maxRunning)]), nil)
	}
	v.title, v.data = info.Method+" "+ui.ShortJobID(info.ID.String()), d
	return v, nil
}

// chooseAnswers takes the page of answers that the address asks for.
func (d *jobPage) chooseAnswers(groups []client.Group) {
	usual := sortAnswers(groups)
	d.CanDiffer = usual != nil && len(usual.Names) < d.Info.Counts.Answered
	if d.Query.Has("whole") || !d.CanDiffer {
		usual = nil
	}
	status, part := d.Query.Get("status"), strings.ToLower(strings.TrimSpace(d.Query.Get("q")))
	for i := range groups {
		groups[i].Names = slices.DeleteFunc(groups[i].Names, func(name string) bool { return !strings.Contains(name, part) })
	}
	groups = slices.DeleteFunc(groups, func(g client.Group) bool {
		shown, _ := phrase.ForPeople.Result(g.Status, g.Code, g.Detail)
		isWanted := status == "" || status == g.Status.String() || status == phrase.ForPeople.State(shown)
		return len(g.Names) == 0 || !isWanted
	})
	groups, d.Pager = cutPage(d.Query, groups, answersPerPage)
	d.Answers = describeAnswers(d.Info.ID, d.Info.Method, groups, usual)
}

// describeStages describes the rollout, and the stages around the present one.
func (d *jobPage) describeStages() {
	ro := d.Info.Rollout
	if ro == nil {
		return
	}
	now := ro.Now
	d.Progress, d.NextStage = document.DescribeRollout(&d.Info, ""), now.Stage+1
	if d.CanCancel {
		d.CanResume = now.Step == rollout.Ask || now.PausedBy != ""
		d.CanPause = !d.CanResume && now.Step != rollout.Stopped && now.Stage < now.Stages
	}
	count := func(folded string) int {
		names, _ := target.Unfold(folded) // The overlord has folded them.
		return len(names)
	}
	from := max(0, min(now.Stage-maxStagesShown/2, len(ro.Stages)-maxStagesShown))
	for i, s := range ro.Stages[from:min(len(ro.Stages), from+maxStagesShown)] {
		row := stageRow{Stage: s, Number: from + i + 1, State: "done", Counts: call.Counts{
			Targeted: s.Machines, Answered: s.Answered,
			Failed: count(s.Failed), Unreachable: count(s.Unreachable), Skipped: count(s.Skipped),
		}}
		switch c := row.Counts; {
		case c.Failed+c.Unreachable > 0:
			row.State = "failed"
		case c.Skipped > 0:
			row.State = "skipped"
		case row.Number > now.Stage:
			row.State = "waiting"
		case c.Done() < c.Targeted:
			row.State = "running"
		}
		d.Stages = append(d.Stages, row)
	}
}

// showOutput shows all that a job has kept of one machine.
func (c *Console) showOutput(ctx context.Context, r *request) (view, error) {
	name := r.query.Get("machine")
	v := view{template: "output", title: "Output of " + name, section: "jobs", still: true}
	info, err := c.conn.FindJobOrRun(ctx, r.PathValue("id"))
	if err != nil {
		return v, err
	}
	late, err := order.LateResults(ctx, c.conn, &info)
	if err != nil {
		return v, err
	}
	g := late[name]
	if g == nil {
		if g, err = c.findGroupOf(ctx, info.ID, name); err != nil {
			return v, err
		}
	}

	status, reason := phrase.ForPeople.Result(g.Status, g.Code, g.Detail)
	v.data = map[string]any{"Info": info, "Answer": answer{
		First: name, Status: status, Reason: reason, Cut: g.Cut,
		Lines: markLines(ui.LinesOf(info.Method)(g.Output), false),
	}}
	return v, nil
}

// completeForPage fetches the rest of a command's output, unless a page cannot hold it. The page marks what it lacks.
func completeForPage(job *client.Job, g *client.Group) *client.Group {
	if slices.ContainsFunc(printed.ListStreams(g.Output), func(s printed.Stream) bool { return s.Total > maxKeptOutput }) {
		return g
	}
	whole := *g
	whole.Output = job.CompleteOutput(g).Output
	return &whole
}

// findGroupOf returns the group of a job that has a machine.
func (c *Console) findGroupOf(ctx context.Context, id call.JobID, name string) (*client.Group, error) {
	job, err := c.conn.Watch(ctx, id, client.WatchOptions{Now: true, Reconnect: -1})
	if err != nil {
		return nil, err
	}
	defer job.Close()
	for e, err := range job.Events() {
		if err != nil {
			return nil, err
		}
		if g, ok := e.(*client.Group); ok && slices.Contains(g.Names, name) {
			return completeForPage(job, g), nil
		}
	}
	return nil, call.Errorf(call.NotFound, "the job has no result for %q", name)
}
