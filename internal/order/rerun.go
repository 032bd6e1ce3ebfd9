package order

import (
	"cmp"
	"context"
	"fmt"

	"dominion/client"
	"dominion/internal/phrase"
	"dominion/internal/steps"
	"dominion/target"
)

// Rerun orders the method of a closed job again, for the machines that did not answer it. word is the job's id, or a
// unique part of it. The job gives r its target and method, and its way and timeout unless r has them. A job keeps no
// arguments, so check may refuse one for which r lacks them.
func (s *Sender) Rerun(
	ctx context.Context, word string, r Request, check func(*client.JobInfo) error,
) (Outcome, error) {
	info, err := s.Conn.FindJob(ctx, word)
	if err != nil {
		return Outcome{}, err
	}
	if info.Open() {
		return Outcome{}, fmt.Errorf("job %s is open and may still be answered; wait for its end with: "+
			"dominion job watch %[1]s, or end it with: dominion job cancel %[1]s", info.ID)
	}
	if info.Counts.Answered == info.Counts.Targeted {
		s.Face.Tell("every machine answered job %s; nothing is ordered", info.ID)
		return Outcome{}, nil
	}
	if err := check(&info); err != nil {
		return Outcome{}, err
	}
	names, err := s.Conn.Unanswered(ctx, info.ID.String())
	if err != nil {
		return Outcome{}, err
	}
	if len(names) == 0 {
		s.Face.Tell("the other machines answered job %s late; nothing is ordered", info.ID)
		return Outcome{}, nil
	}
	r.Target, r.Method = target.Fold(names), info.Method
	_, line := steps.CutContinued(info.Line)
	r.Options.Private = r.Options.Private || line == info.Method+" (private)"
	if info.Method != client.MethodSteps { // The file of steps has their timeouts.
		r.Options.Timeout = cmp.Or(r.Options.Timeout, info.Timeout, -1) // A job without a timeout had no limit.
	}
	if r.Way == WayUndecided {
		if r.Options.Delegate, r.Way = info.Delegate, WayDirect; info.Delegate {
			r.Way = WayByMap
		}
	}
	if !info.Bare && info.Line != "" {
		s.Face.Tell("compare with the earlier order: %s", info.Line)
	}
	if info.Rollout != nil && !r.Options.Rollout.On() && len(names) > 1 {
		s.Face.Tell("the job had stages; without --canary or --batch, all machines get this order at once")
	}
	if !r.DryRun {
		s.Face.Tell("ordering %s again on %s: %s", r.Method, phrase.Plural(len(names), "machine"), r.Target)
	}
	return s.Send(ctx, r)
}
