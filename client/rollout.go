package client

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/rollout"
	"dominion/target"
)

// Rollout describes the stages of a job.
type Rollout struct {
	Rules  string // as flags: "--canary 1,25% --max-failures 1"
	Stages []Stage
	Now    rollout.Progress
	// Partners has, for each value of Rules.OnePer, the folded machines of the job that share it.
	Partners []string
}

// Stage is one stage of a job, with the outcomes of its machines. All lists are folded.
type Stage struct {
	Names       string
	Key         string // its rack or group; empty if there is none or it is unknown
	Machines    int
	Answered    int
	Failed      string
	Unreachable string
	Skipped     string
}

// previewStages asks the overlord for the stages of an order.
func (c *Conn) previewStages(ctx context.Context, rules rollout.Rules, names []string) (*Rollout, error) {
	resp, err := c.Previews.PreviewStages(ctx, &apipb.StagesRequest{Names: target.Fold(names), Rules: rules.String()})
	if err != nil {
		return nil, err
	}
	return rolloutOf(resp), nil
}

// PauseJob holds back the next stage of a job; running calls continue. The error has the code Invalid if
// the job has no stages, and Conflict if it is already paused or its last stage has begun.
func (c *Conn) PauseJob(ctx context.Context, id call.JobID) (rollout.Progress, error) {
	return c.steer(ctx, &apipb.SteerRequest{Job: id.String(), Pause: true})
}

// Pause is Conn.PauseJob for an order of this client. Without stages it asks nobody.
func (j *Job) Pause(ctx context.Context) error {
	if !j.hasStages {
		return call.Errorf(call.Invalid, "the job has no stages")
	}
	_, err := j.conn.PauseJob(ctx, j.ID)
	return err
}

// ListFailedChecks returns those of Checks that were made.
func (i *JobInfo) ListFailedChecks() []*Group {
	return slices.DeleteFunc(slices.Clone(i.Checks), func(g *Group) bool { return g.Cause == call.Unchecked })
}

// DescribeFailedChecks returns a line for each group of ListFailedChecks.
func (i *JobInfo) DescribeFailedChecks() (lines []string) {
	for _, g := range i.ListFailedChecks() {
		lines = append(lines, phrase.ReadableNames(g.Names)+": "+g.Detail)
	}
	return lines
}

// Info asks the overlord for the job's present state.
func (j *Job) Info(ctx context.Context) (JobInfo, error) { return j.conn.FindJob(ctx, j.ID.String()) }

// ResumeJob resumes a job that is paused or awaits confirmation. stage is the stage to confirm; 0 means
// whichever is next. The error has the code Conflict if the job is not waiting, or waits before another
// stage.
func (c *Conn) ResumeJob(ctx context.Context, id call.JobID, stage int) (rollout.Progress, error) {
	return c.steer(ctx, &apipb.SteerRequest{Job: id.String(), Stage: uint64(max(stage, 0))})
}

func (c *Conn) steer(ctx context.Context, req *apipb.SteerRequest) (rollout.Progress, error) {
	resp, err := c.Fleet.Steer(ctx, req)
	if err != nil {
		return rollout.Progress{}, err
	}
	if now := rollingOf(resp.GetNow()); now != nil {
		return *now, nil
	}
	return rollout.Progress{}, nil
}

func rollingOf(r *apipb.Rolling) *rollout.Progress {
	if r == nil {
		return nil
	}
	return &rollout.Progress{
		Step: rollout.Step(r.GetStep()), Until: timeOf(r.GetUntilMs()), Stage: int(r.GetStage()), Stages: int(r.GetStages()), Coming: int(r.GetNext()),
		Failures: int(r.GetFailures()), Tolerated: int(r.GetTolerated()), PausedBy: r.GetPausedBy(),
		WaitsFor: r.GetWaitsFor(),
	}
}

func rolloutOf(r *apipb.Rollout) *Rollout {
	if r == nil {
		return nil
	}
	out := &Rollout{Rules: r.GetRules(), Partners: r.GetPartners(), Stages: make([]Stage, len(r.GetStages()))}
	if now := rollingOf(r.GetNow()); now != nil {
		out.Now = *now
	}
	for i, s := range r.GetStages() {
		out.Stages[i] = Stage{
			Names: s.GetNames(), Key: s.GetKey(), Machines: int(s.GetMachines()), Answered: int(s.GetAnswered()),
			Failed: s.GetFailed(), Unreachable: s.GetUnreachable(), Skipped: s.GetSkipped(),
		}
	}
	return out
}
