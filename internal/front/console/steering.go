package console

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// describeTime limits the lookup of a job for a question, which must not hold up a stop.
const describeTime = 2 * time.Second

// askAboutJob returns the job of a request, and the question for a command that steers it. If the overlord cannot
// describe the job, the question has only the id; the action then does its own lookup.
func (c *Console) askAboutJob(ctx context.Context, r *request, verb string, flags ...string) (id string, q Question) {
	ctx, stop := context.WithTimeout(ctx, describeTime)
	defer stop()

	id = r.PathValue("id")
	q.Summary = verb + " the job " + id
	if info, err := c.conn.FindJob(ctx, id); err == nil {
		id = info.ID.String()
		q.Summary = fmt.Sprintf("%s %s of %s on %s", verb, ui.Shorten(cmp.Or(info.Line, info.Method), 200),
			info.Operator, phrase.Count(info.Counts.Targeted, "machine"))
		if verb == "cancel" && info.Method == client.MethodSteps && !info.Cancelled.IsZero() {
			q.Summary += " a second time, which also stops its cleanup steps"
		}
	}
	q.Command = c.commandLine(append([]string{"job", verb, id}, flags...)...)
	return id, q
}

// showJobOutline shows an open job without the overlord's store, so that it can still be cancelled. outage is the
// reason why the job's page cannot be shown.
func (c *Console) showJobOutline(ctx context.Context, r *request, outage error) (view, error) {
	v := view{template: "job-outline", title: "Job", section: "jobs", isLive: true}
	info, err := order.FindToStop(ctx, c.conn, r.PathValue("id"))
	v.data = struct {
		Info   client.JobInfo
		Outage error
	}{info, outage}
	return v, err
}

func (c *Console) pauseJob(ctx context.Context, r *request) (outcome, error) {
	id, q := c.askAboutJob(ctx, r, "pause")
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.PauseJob(ctx, id))
}

func (c *Console) resumeJob(ctx context.Context, r *request) (outcome, error) {
	stage, err := strconv.Atoi(r.PostForm.Get("stage"))
	if err != nil || stage < 1 {
		return outcome{}, call.Errorf(call.Invalid, "the number of the next stage is required")
	}

	id, q := c.askAboutJob(ctx, r, "resume", "--stage", strconv.Itoa(stage))
	q.IsFinal = true
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	return q.report(c.actor.ResumeJob(ctx, id, stage))
}

func (c *Console) cancelJob(ctx context.Context, r *request) (outcome, error) {
	id, q := c.askAboutJob(ctx, r, "cancel")
	q.IsFinal = true
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	done, err := c.actor.CancelJob(ctx, id, true) // The job's page follows it.
	return q.report(done.Outcome, err)
}
