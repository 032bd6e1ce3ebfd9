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
// unique part of it. The job gives r its target, and its method, way and timeout unless r has them. A job keeps no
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
	r.Target, r.Method = target.Fold(names), cmp.Or(r.Method, info.Method)
	_, line := steps.CutContinued(info.Line)
	r.Options.Private = r.Options.Private || line == info.Method+" (private)"
	takesTimeout := r.Options.Timeout == 0 && info.Method != client.MethodSteps // The file of steps has their timeouts.
	if takesTimeout {
		r.Options.Timeout = cmp.Or(info.Timeout, -1) // A job without a timeout had no limit.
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
	if err := s.tellBelieved(ctx, r, takesTimeout); err != nil {
		return Outcome{}, err
	}
	return s.Send(ctx, r)
}

// tellBelieved shows an operator of a roster the remaining values that a rerun has taken from the overlord's record.
func (s *Sender) tellBelieved(ctx context.Context, r Request, takesTimeout bool) error {
	if isPersonal, err := s.Conn.SignsPersonally(ctx); !isPersonal {
		return err
	}
	switch {
	case takesTimeout && r.Options.Timeout < 0:
		s.Face.Tell("signing without a timeout, as in the overlord's record; --timeout sets one")
	case takesTimeout:
		s.Face.Tell("signing with the timeout %s of the overlord's record", phrase.Duration(r.Options.Timeout))
	case r.DryRun && r.Method == client.MethodSteps:
		s.Face.Tell("signing for %s", r.Target)
	}
	return nil
}
