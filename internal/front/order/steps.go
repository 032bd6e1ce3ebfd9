package order

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/internal/work/steps"
	"dominion/module"
)

// UploadSteps sends the large files of a list, shows the progress, and returns the order's arguments.
func (s *Sender) UploadSteps(ctx context.Context, list *client.Steps) ([]byte, error) {
	opt := client.SendOptions{Reconnect: s.Reconnect}
	s.Face.BeginUpload(&opt)
	return s.Conn.SendSteps(ctx, list, opt)
}

// StartAtFailures lets each machine begin at the step that failed in a closed job. o has the options of the
// rerun.
func (s *Sender) StartAtFailures(ctx context.Context, info *client.JobInfo, list *client.Steps, o client.Options) error {
	left, err := PlanRerun(ctx, s.Conn, info, o)
	if err != nil {
		return err
	}
	selected := make(map[string]bool)
	for _, name := range left.Names {
		if later, wasRerun := left.FailedAgain[name]; wasRerun {
			return call.Errorf(call.Invalid, "job %s has gone on from there on %s; rerun that job instead", later, name)
		}
		selected[name] = true
	}

	groups, err := s.findProgress(ctx, info, selected)
	if err != nil {
		return err
	}
	starts := make(map[int][]string)
	for _, g := range groups {
		step, err := list.StartAtFailure(info.ID, g)
		if err != nil {
			return err
		}
		starts[step] = append(starts[step], g.Names...)
	}
	for _, step := range slices.Sorted(maps.Keys(starts)) {
		s.Face.Tell("from step %d: %s", step, phrase.ReadableNames(starts[step]))
	}
	return nil
}

// reportUndoneSteps reports the rerun of a list that would skip a step whose work is still to be done.
func (s *Sender) reportUndoneSteps(ctx context.Context, job *client.JobInfo, schema module.Schema, args []byte) error {
	list, err := steps.Parse(args)
	if schema.Name != client.MethodSteps || err != nil {
		return nil //nolint:nilerr // The order reports invalid arguments.
	}
	plan := s.planSteps(ctx, list)
	if plan.Check() != nil {
		return nil //nolint:nilerr // The order reports it too.
	}

	if list.HasOwnFiles() {
		reportLostVariables(ctx, job, plan.Line(nil))
	}

	groups, err := s.foldUnanswered(ctx, job, nil)
	for _, g := range groups {
		names := phrase.ReadableNames(g.Names)
		if rollback := plan.FindRollback(g.Output); rollback > 0 && len(list.Starts) > 0 {
			const text = "step %d has run on %s because of the failure, and may have undone the steps that would be " +
				"skipped; omit --from-failed"
			mistake.Report(ctx, fmt.Sprintf(text, rollback, names))
			break
		}
		if undone, changed := plan.FindForgottenStep(g.Output); undone > 0 && list.Continues == "" {
			const text = "step %d is still to be done on %s, but would be skipped, because step %d has already made " +
				"its change; use: dominion job rerun %s --steps FILE --from-failed"
			mistake.Report(ctx, fmt.Sprintf(text, undone, names, changed, job.ID))
			break
		}
	}
	return err
}

// CanContinue reports whether a closed job has steps that are done, which --from-failed would safely leave out. It is
// false after a cleanup, which may have undone them.
func CanContinue(ctx context.Context, conn *client.Conn, job *client.JobInfo) bool {
	if job.Method != client.MethodSteps || job.Open() || job.Counts.Failed == 0 {
		return false
	}
	groups, err := (&Sender{Conn: conn}).foldUnanswered(ctx, job, nil)
	groups = slices.DeleteFunc(groups, func(g *client.Group) bool { return g.Status != call.DidFail })
	mustRestart := func(g *client.Group) bool { return !steps.CanContinue(g.Output) }
	return err == nil && len(groups) > 0 && !slices.ContainsFunc(groups, mustRestart)
}

func (s *Sender) planSteps(ctx context.Context, list *steps.List) *steps.Plan {
	return steps.NewPlan(list, func(method string) []module.Schema {
		versions, _ := s.Conn.Versions(ctx, method) // The order reports a method that is not found.
		return versions
	})
}

// findProgress returns the results that say how far machines came. For those that a rerun has not reached, it looks at
// the job before. It refuses to guess for a machine that may have run steps and has not said which.
func (s *Sender) findProgress(
	ctx context.Context, info *client.JobInfo, only map[string]bool,
) (found []*client.Group, _ error) {
	groups, err := s.foldUnanswered(ctx, info, only)
	if err != nil {
		return nil, err
	}
	continued, line := steps.CutContinued(info.Line)
	isForgotten, unreached := info.Dropped || !strings.HasPrefix(line, steps.Method+" "), make(map[string]bool)
	for _, g := range groups {
		ran := call.Result{Code: g.Code, Cause: g.Cause}.Ran()
		hasRun := ran == call.RanWell
		mayHaveRun := ran == call.RanUnknown || g.Code == call.Timeout || g.Cut > 0 || isForgotten
		switch {
		case g.Withheld:
			return nil, call.Errorf(call.Denied, "only %s can see which step %s reached; omit --from-failed",
				info.Operator, phrase.ReadableNames(g.Names))
		case len(g.Output) == 0 && (mayHaveRun || hasRun):
			return nil, call.Errorf(call.Invalid,
				"the job does not record which step %s reached; omit --from-failed",
				phrase.ReadableNames(g.Names))
		case len(g.Output) == 0 && continued != "":
			for _, name := range g.Names {
				unreached[name] = true
			}
		default:
			found = append(found, g)
		}
	}
	if len(unreached) == 0 {
		return found, nil
	}
	earlier, err := s.Conn.FindJob(ctx, continued)
	if err != nil || earlier.Record >= info.Record {
		return nil, cmp.Or(err, fmt.Errorf("job %s claims to continue a job that is not older than itself", info.ID))
	}
	groups, err = s.findProgress(ctx, &earlier, unreached)
	return append(found, groups...), err
}

// foldUnanswered includes late results. If only is not nil, it returns the results of those machines instead.
func (s *Sender) foldUnanswered(
	ctx context.Context, info *client.JobInfo, only map[string]bool,
) ([]*client.Group, error) {
	late, err := LateResults(ctx, s.Conn, info)
	if err != nil {
		return nil, err
	}
	job, err := s.Conn.Watch(ctx, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return nil, err
	}
	defer job.Close()
	var folder client.Folder
	fold := func(g *client.Group) {
		for _, name := range g.Names {
			own := *cmp.Or(late[name], g)
			isWanted := only[name] || (only == nil && own.Status != call.Answered)
			if isWanted {
				own.Names = []string{name}
				folder.Add(&own)
			}
		}
	}
	_, err = Follow(job, func(e client.Event) error {
		if g, ok := e.(*client.Group); ok {
			fold(g)
		}
		return nil
	})
	fold(GroupUnexpected(job, late))
	return folder.Groups(), err
}
