package scheduler

import (
	"cmp"
	"context"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/work/schedules"
)

// ListSchedules implements ScheduleServiceHandler.
func (k *Keeper) ListSchedules(
	ctx context.Context, r *apipb.ListSchedulesRequest,
) (*apipb.ListSchedulesResponse, error) {
	if r.Compare {
		k.compareTargets(ctx, func(e *entry) bool {
			return (r.Name == "" && e.isLive() || e.Name == r.Name) && k.isVisible(ctx, e)
		})
	}

	p := k.readPlan()
	out := new(apipb.ListSchedulesResponse)
	if r.Name == "" {
		for _, e := range p.entries {
			if p.findEntry(e.Name) == e && k.isVisible(ctx, e) &&
				(e.signed.Args != nil || p.listMayRun(e.Name) != "") {
				out.Schedules = append(out.Schedules, k.describeForCaller(ctx, p, e))
			}
		}
		return out, nil
	}
	e := p.findEntry(r.Name)
	if e == nil || !k.isVisible(ctx, e) {
		return nil, errNoSchedule(r.Name)
	}
	if out.Schedules = append(out.Schedules, k.describeForCaller(ctx, p, e)); r.Steps {
		if err := cmp.Or(k.checkIsTop(), k.admitOwner(ctx, e)); err != nil {
			return nil, err
		}
		addSteps(ctx, out.Schedules[0], e)
		out.Schedules[0].Running, _ = caller.ViewOf(ctx).SelectFolded(policy.Names, fold(k.listRunning(p, e)))
	}
	return out, nil
}

// awaitSchedule answers a command once the connected peers have its change.
func (k *Keeper) awaitSchedule(ctx context.Context, word string) (*apipb.Schedule, error) {
	p := k.awaitPeers(ctx, confirmTime)
	e := p.findEntry(word)
	if e == nil {
		return nil, errNoSchedule(word)
	}
	return k.describeForCaller(ctx, p, e), nil
}

// describeEntry includes the runs of earlier versions.
func (k *Keeper) describeEntry(p *plan, e *entry) *apipb.Schedule {
	out := &apipb.Schedule{
		Document: []byte(encode(e.signed.WithoutSteps())), State: e.State, Comment: e.Comment, Lines: e.Lines,
		DryRun: e.DryRun, Machines: e.Machines, Unable: make(map[string]string), MayRun: p.listMayRun(e.Name),
		LeaseMs: apipb.Millis(e.lease.End()), Missed: uint64(max(e.book.Load().Missed, 0)),
	}
	window := k.findClosedWindow(e)
	if len(window.machines) > 0 {
		out.Unable[window.why] = fold(window.machines)
		out.Machines = fold(nameset.Subtract(unfold(e.Machines), window.machines))
	}
	switch {
	case e.State == active && e.isBlocked, len(window.machines) > 0 && out.Machines == "":
		out.State = schedules.Blocked
	case e.State == active:
		out.NextMs = apipb.Millis(e.Next(time.Now()))
	}
	for why, machines := range e.unable {
		out.Unable[why] = fold(machines)
	}
	e.describeControls(out)
	e.describeAlways(out)
	p.describeTarget(e, out)

	if unasked := fold(e.Among(k.peers.findUnasked(p))); unasked != "" && e.State == restored {
		const why = "has not reported whether it has a version of the schedule that is newer than the backup"
		out.Unprotected = map[string]string{why: unasked}
	}

	add := func(s summary, job string) {
		out.Runs = append(out.Runs, &apipb.ScheduleRun{
			SlotMs: apipb.Millis(s.Slot), Job: job, Counts: jobs.CountsPB(s.Counts), Changed: uint64(s.Changed),
		})
	}
	for _, version := range p.entries {
		if version.Name != e.Name {
			continue
		}
		b := version.book.Load()
		for _, s := range b.Closed {
			add(s, version.JobOf(s.Slot).String())
		}
		for _, r := range b.Open {
			add(r.summary, "")
		}
	}
	slices.SortFunc(out.Runs, func(a, b *apipb.ScheduleRun) int { return cmp.Compare(b.SlotMs, a.SlotMs) })
	out.Runs = out.Runs[:min(len(out.Runs), maxShown)]
	return out
}

// describeControls adds the pause and the redaction.
func (e *entry) describeControls(out *apipb.Schedule) {
	if e.Pause != nil && e.State != stopped {
		out.PausedBy, out.PausedMs, out.PauseReason = e.Pause.By, apipb.Millis(e.Pause.At), e.Pause.Reason
		out.PausedOn = fold(e.pausedOn)
	}

	out.Redacted = e.Redacted
	if e.Redacted && len(out.Unable) > 0 { // A refusal may quote an argument.
		var unable []string
		for _, machines := range out.Unable {
			unable = append(unable, unfold(machines)...)
		}
		out.Unable = map[string]string{redactedText: fold(unable)}
	}
}

// describeAlways adds the numbers of the steps with always.
func (e *entry) describeAlways(out *apipb.Schedule) {
	plan, _ := e.readSteps()
	if plan == nil {
		return
	}
	for i, step := range plan.Steps {
		if step.Always {
			out.Always = append(out.Always, uint32(i+1))
		}
	}
}

// describeTarget adds how the signed machines differ from those that were meant.
func (p *plan) describeTarget(e *entry, out *apipb.Schedule) {
	if e.signed.Args == nil { // Nobody can sign it again.
		return
	}

	c := e.comparison.Load()
	out.Gains, out.Loses, out.Undecided, out.TargetProblem = fold(c.gains), fold(c.loses), fold(c.undecided), c.problem
	out.RenamedOut = fold(p.listRenamedOut(e))
}

// listRunning returns the reachable machines that may be in a run of any version of a schedule.
func (k *Keeper) listRunning(p *plan, newest *entry) (running []string) {
	until := time.Now()
	if newest.Pause != nil {
		until = newest.Pause.At
	}

	for _, e := range p.entries {
		if e.Name != newest.Name {
			continue
		}
		for _, r := range e.book.Load().Open {
			running = append(running, filter(r.awaited, func(name string) bool {
				return r.Slot.Add(e.DelayOf(name)).Before(until) && k.Fleet.Session(p.via[name]) != nil
			})...)
		}
	}
	return running
}
