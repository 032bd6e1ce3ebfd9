package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
	"dominion/rollout"
)

// CancelledJob is the result of CancelJob.
type CancelledJob struct {
	Outcome
	// Closing is set if the caller follows the job and can wait until it closes. Document is then nil.
	Closing *order.Cancellation
	// Starts is the time of a timed order.
	Starts time.Time
}

// CancelJob stops a job, or withdraws the request of an order that waits for approval. Given the id of an open job, it
// does not need the overlord's store. follows says that the operator watches the job until it closes.
func (a Actor) CancelJob(ctx context.Context, word string, follows bool) (CancelledJob, error) {
	info, err := order.FindToStop(ctx, a.Conn, word)
	if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
		request, err := a.Conn.Reject(ctx, waiting.ID, "")
		return CancelledJob{Outcome: DescribeRequest(request)}, err
	}
	if call.CodeOf(err) == call.NotFound {
		out, err := a.cancelLostJob(ctx, word, err)
		return CancelledJob{Outcome: out}, err
	}
	if err != nil {
		return CancelledJob{}, err
	}

	c, err := order.Cancel(ctx, a.Conn, &info)
	if err != nil {
		return CancelledJob{}, err
	}

	out := CancelledJob{Outcome: a.describeCancellation(c), Starts: info.Starts}
	hasSteps := info.Open() && info.Method == client.MethodSteps
	isRepeated := !info.Cancelled.IsZero()
	if hasSteps && isRepeated && len(c.Running) > 0 {
		out.Warnings = append(out.Warnings, "no cleanup on "+a.Fold(c.Running)+
			": a second cancellation also stops the cleanup steps (always); see: dominion events --open")
	}
	if c.StaysOpen {
		out.Warnings = append(out.Warnings,
			"the job will finish when the overlord is able to run jobs again; see: dominion status")
	}
	if c.StaysOpen || !info.Open() || !follows {
		return out, nil
	}

	if hasSteps && !isRepeated {
		out.Warnings = append(out.Warnings,
			"the cleanup steps (always) still run; to stop them too, cancel the job again")
	}
	out.Closing = c
	out.MayRun = false // A machine may still confirm before the job closes.
	out.Document = nil
	return out, nil
}

// cancelLostJob cancels an order that machines still have, although a restore has lost its job. For any other word it
// returns notFound.
func (a Actor) cancelLostJob(ctx context.Context, word string, notFound error) (Outcome, error) {
	id, err := call.ParseJobID(word)
	if err != nil {
		return Outcome{}, notFound
	}

	c, err := order.Cancel(ctx, a.Conn, &client.JobInfo{ID: id})
	switch code := call.CodeOf(err); {
	case code == call.NotFound, code == call.Denied:
		return Outcome{}, notFound
	case err != nil:
		return Outcome{}, err
	}

	out := a.describeCancellation(c)
	out.Warnings = []string{"this job was lost in a restore, so only online machines were asked to cancel it; " +
		"repeat the command when the others reconnect. If the repeated command finds no further machine with the " +
		"job, it also stops the cleanup steps (always)"}
	return out, nil
}

func (a Actor) describeCancellation(c *order.Cancellation) Outcome {
	lines := []string{"cancelled job " + c.Job.String()}
	addMachines := func(what string, names []string) {
		if len(names) > 0 {
			lines = append(lines, fmt.Sprintf("%s %s: %s", what, phrase.Plural(len(names), "machine"), a.Fold(names)))
		}
	}

	addMachines("never starts on", c.Skipped)
	addMachines("told to end on", c.Running)
	for _, u := range c.Unreached {
		lines = append(lines, "MAY RUN "+DescribeUnreached(u))
	}
	return Outcome{Lines: lines, Document: c.Document(), MayRun: len(c.Unreached) > 0}
}

// DescribeUnreached says which machines may still run what.
func DescribeUnreached(u *apipb.Unreached) string {
	if u.GetJob() == "" {
		return "any schedule on " + u.GetMachines() + ": " + cmp.Or(u.GetReason(), "could not be notified")
	}

	line := fmt.Sprintf("job %s (%s) on %s (could not be notified)", u.GetJob(), u.GetMethod(), u.GetMachines())
	if starts := time.UnixMilli(u.GetStartsMs()); time.Now().Before(starts) {
		line += "; it starts at " + phrase.LocalStamp(starts)
	}
	return line
}

// PauseJob keeps the next stage of a rollout from beginning. Like CancelJob, it does not need the store.
func (a Actor) PauseJob(ctx context.Context, word string) (Outcome, error) {
	info, err := order.FindToStop(ctx, a.Conn, word)
	if err != nil {
		return Outcome{}, err
	}
	now, err := a.Conn.PauseJob(ctx, info.ID)
	return describeSteered(info.ID, &now), err
}

// ResumeJob continues a rollout. Unless stage is 0, it does so only if that stage is the next one.
func (a Actor) ResumeJob(ctx context.Context, word string, stage int) (Outcome, error) {
	info, err := order.FindToStop(ctx, a.Conn, word)
	if err != nil {
		return Outcome{}, err
	}
	now, err := a.Conn.ResumeJob(ctx, info.ID, stage)
	return describeSteered(info.ID, &now), err
}

func describeSteered(id call.JobID, now *rollout.Progress) Outcome {
	line := fmt.Sprintf("job %s: %s", id, DescribeStage(now))
	return Outcome{Lines: []string{line}, Document: document.RolloutProgressOf(now)}
}

// DescribeStage describes the state of a rollout, in local time.
func DescribeStage(now *rollout.Progress) string {
	return phrase.Stage(now, now.Until.Local().Format(time.TimeOnly))
}
