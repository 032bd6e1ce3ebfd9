package console

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/target"
)

// confirmSteering finds a job, and has a command that steers it confirmed.
func (c *Console) confirmSteering(
	ctx context.Context, r *request, verb string, flags ...string,
) (client.JobInfo, Question, error) {
	info, err := c.conn.FindJob(ctx, r.PathValue("id"))
	if err != nil {
		return info, Question{}, err
	}
	q := Question{
		c.commandLine(append([]string{"job", verb, info.ID.String()}, flags...)...),
		fmt.Sprintf("%s %s of %s on %s", verb, ui.Shorten(cmp.Or(info.Line, info.Method), 200), info.Operator,
			phrase.Count(info.Counts.Targeted, "machine")),
	}
	return info, q, c.confirm(ctx, q)
}

func (c *Console) pauseJob(ctx context.Context, r *request) (outcome, error) {
	info, q, err := c.confirmSteering(ctx, r, "pause")
	if err == nil {
		_, err = c.conn.PauseJob(ctx, info.ID)
	}
	return q.report("The next stage waits until you resume the job."), err
}

func (c *Console) resumeJob(ctx context.Context, r *request) (outcome, error) {
	stage, err := strconv.Atoi(r.PostForm.Get("stage"))
	if err != nil || stage < 1 {
		return outcome{}, call.Errorf(call.Invalid, "give the number of the next stage")
	}
	info, q, err := c.confirmSteering(ctx, r, "resume", "--stage", strconv.Itoa(stage))
	if err != nil {
		return outcome{}, err
	}

	out := q.report("The job goes on with stage %d.", stage)
	for _, warning := range order.WarnOfNewerCopies(ctx, c.conn, &info) {
		out.result.Text += " Warning: " + warning + "."
	}
	_, err = c.conn.ResumeJob(ctx, info.ID, stage)
	return out, err
}

func (c *Console) cancelJob(ctx context.Context, r *request) (outcome, error) {
	info, q, err := c.confirmSteering(ctx, r, "cancel")
	if err != nil {
		return outcome{}, err
	}
	done, err := order.Cancel(ctx, c.conn, &info)
	if err != nil {
		return outcome{}, err
	}
	out := q.report("Cancelled.")
	if n := len(done.Running); n > 0 {
		out.result.Text += " It is told to end on " + phrase.Count(n, "machine") + "."
	}
	for _, u := range done.Unreached {
		out.result.Text += " It may still run on " + ui.Shorten(target.Readable(u.GetMachines()), 300) + "."
	}
	return out, nil
}
