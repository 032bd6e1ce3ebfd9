package order

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/schedules"
	"dominion/module"
	"dominion/target"
)

// RunSchedule sends the steps of a schedule as one order to its machines. The request's target and filters choose among
// them, and an empty target means all. mayOverlap includes machines that are in another run.
func (s *Sender) RunSchedule(ctx context.Context, name string, r Request, mayOverlap bool) (out Outcome, _ error) {
	send := func(ctx context.Context, schedule client.Schedule, args json.RawMessage) error {
		names, err := s.chooseScheduled(ctx, schedule, &r)
		if err != nil {
			return err
		}

		if schedule.Running, err = s.findRunning(ctx, schedule); err != nil {
			return err
		}
		r.DryRun = r.DryRun || asksDryRun(args)
		if err := checkManualRun(schedule, r, names, mayOverlap); err != nil {
			return err
		}

		r.Method, r.SkipHints = client.MethodSteps, true
		r.Arguments = func(module.Schema) ([]byte, error) { return args, nil }
		r.Options.Private = r.Options.Private || schedule.Private
		origin := schedules.DescribeManualRun(name) // By this a machine refuses a run that would overlap another.
		if mayOverlap {
			origin += schedules.MayOverlap
		}
		r.Options.Comment = strings.TrimSuffix(origin+": "+r.Options.Comment, ": ")
		out, err = s.Send(ctx, r)
		return err
	}
	err := s.Conn.WithScheduleSteps(ctx, name, r.Options, send)
	return out, err
}

// ListManualRuns returns the open jobs that RunSchedule has given, as far as the caller may see them.
func ListManualRuns(ctx context.Context, conn *client.Conn, name string) ([]client.JobInfo, error) {
	open, err := conn.Jobs(ctx, client.JobFilter{Open: true})
	return slices.DeleteFunc(open, func(j client.JobInfo) bool {
		return j.Method != client.MethodSteps || !strings.HasPrefix(j.Comment, schedules.DescribeManualRun(name))
	}), err
}

// findRunning folds the machines that are in a run of a schedule, by its times or by hand.
func (s *Sender) findRunning(ctx context.Context, schedule client.Schedule) (string, error) {
	running := unfoldSorted(schedule.Running)
	manual, err := ListManualRuns(ctx, s.Conn, schedule.Name)
	for _, j := range manual {
		if j.Starts.Before(time.Now()) {
			running = append(running, unfoldSorted(j.Waiting)...)
		}
	}
	return target.Fold(nameset.Sort(running)), err
}

// chooseScheduled limits a request to the machines that run a schedule, and returns those that it then selects. The
// signed pattern may match more, such as machines that are hidden from its signer.
func (s *Sender) chooseScheduled(ctx context.Context, schedule client.Schedule, r *Request) ([]string, error) {
	own := unfoldSorted(cmp.Or(schedule.Machines, schedule.PausedOn))
	if len(own) == 0 {
		return nil, NoMachineError("no machine runs the schedule " + schedule.Name + "; see: dominion schedule show " +
			schedule.Name)
	}

	for _, text := range document.ScheduleOf(schedule).DescribeDifferences() {
		s.Face.Tell("%s %s", schedule.Name, text)
	}
	if r.Target == "" {
		r.Target = target.Fold(own)
		for _, why := range slices.Sorted(maps.Keys(schedule.Unable)) {
			s.Face.Tell("left out %s: %s", schedule.Unable[why], why)
		}
	} else if err := narrowToSchedule(schedule.Name, own, r); err != nil {
		return nil, err
	}

	c, err := s.Conn.Target(r.Target, r.Options)
	if err != nil {
		return nil, err
	}
	found, err := c.WithDelegate(true).ResolveTree(ctx)
	if err != nil {
		return nil, r.explainNoMatch(err)
	}
	return found.Names, s.chooseWay(ctx, slices.Concat(found.Names, ListUndecided(found)), r)
}

func narrowToSchedule(name string, own []string, r *Request) error {
	expr, err := target.Parse(r.Target)
	if err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	noMembers := func(string) ([]string, bool) { return nil, true }
	if spelled, _ := expr.Resolve(target.Env{Known: own, Group: noMembers}); len(spelled.Unknown) > 0 {
		return call.Errorf(call.Invalid, "%s does not run on %s; see: dominion schedule show %[1]s", name,
			phrase.ReadableNames(spelled.Unknown))
	}

	if r.Options.Narrow {
		own = nameset.Subtract(own, nameset.Subtract(own, nameset.Sort(slices.Clone(r.Options.Among))))
	}
	r.Options.Narrow, r.Options.Among = true, own
	return nil
}

// chooseWay routes by the map if some machines are below sub-overlords, because a schedule is for the whole tree.
func (s *Sender) chooseWay(ctx context.Context, names []string, r *Request) error {
	if r.Options.IsReachDecided() || len(names) == 0 {
		return nil
	}
	c, err := s.Conn.Target(target.Fold(names), client.Options{Direct: true})
	if err != nil {
		return err
	}

	direct, err := c.Resolve(ctx)
	if len(direct.Unknown) > 0 {
		r.Options.SetDelegate(true)
	}
	return err
}

// checkManualRun refuses what the schedule itself would never do: start everywhere at once despite a spread, or twice
// on one machine.
func checkManualRun(schedule client.Schedule, r Request, names []string, mayOverlap bool) error {
	if r.DryRun {
		return nil
	}
	if schedule.Spread > 0 && len(names) > 1 && !r.Options.Rollout.On() {
		return call.Errorf(call.Invalid, "%s spreads its runs over %s, but this would start on %s at once; "+
			"add stages such as --batch 1, or confirm with --batch 100%%",
			schedule.Name, phrase.Duration(schedule.Spread), phrase.Plural(len(names), "machine"))
	}

	busy := nameset.Subtract(names, nameset.Subtract(names, unfoldSorted(schedule.Running)))
	if len(busy) > 0 && !mayOverlap && !r.Options.At.After(time.Now()) {
		return call.Errorf(call.Conflict, "a run of %s has not finished on %s; wait for it, or add --overlap",
			schedule.Name, phrase.ReadableNames(busy))
	}
	return nil
}

func unfoldSorted(folded string) []string {
	names, _ := target.Unfold(folded) // The client has validated the overlord's answer.
	return nameset.Sort(names)
}
