package jobs

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/auditindex"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// jobView is the part of another operator's job that the caller may read. A nil one is the whole job.
type jobView struct {
	machines []string // They are sorted. Without any, the job does not exist for the caller.
	mixed    bool     // The job has other machines too, which its line and its comment may name.
}

// findView returns the caller's view of a job whose names were read.
func (jm *Manager) findView(ctx context.Context, j store.Job) *jobView {
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Jobs) || j.Operator == caller.From(ctx).Name {
		return nil
	}
	names, _ := target.Unfold(j.Names) // A damaged list shows nothing.
	seen, _ := jm.Storage.SplitPast(view, policy.Jobs, names, j.Created)
	routes, err := j.Routes()
	isPart := routes.Names != "" && routes.Names != j.Names // Only the parent can judge the other machines.
	isWhole := err == nil && !isPart && j.Unknown == ""
	return &jobView{seen, len(seen) < len(names) || !isWhole}
}

// isHidden reports whether a job does not exist for the caller.
func (jm *Manager) isHidden(ctx context.Context, j store.Job) bool {
	c := caller.From(ctx)
	return c.Limited() && j.Operator != c.Name || jm.findView(ctx, j).isEmpty()
}

func (v *jobView) isEmpty() bool { return v != nil && len(v.machines) == 0 }

// keep returns those of the folded names that are in the view, and their places among all.
func (v *jobView) keep(folded string) (kept string, places []int) {
	names, _ := target.Unfold(folded) // A damaged list shows nothing.
	var seen []string
	for i, name := range names {
		if _, ok := slices.BinarySearch(v.machines, name); ok {
			seen, places = append(seen, name), append(places, i)
		}
	}
	return target.Fold(seen), places
}

// narrowGroup cuts a group of results to the view, and reports whether something is left.
func (v *jobView) narrowGroup(g *apipb.ResultGroup) bool {
	if v == nil {
		return true
	}
	names, places := v.keep(g.Names)
	var took []uint64
	for _, at := range places {
		if at < len(g.TookUs) {
			took = append(took, g.TookUs[at])
		}
	}
	if call.Status(g.Status) == call.Skipped && v.mixed {
		g.Detail = endedEarly // A rollout names the machines that have stopped it.
	}
	g.Names, g.Count, g.TookUs = names, uint64(len(places)), took
	return g.Count > 0
}

// narrowNotes cuts the machines of each text to the view, and removes the texts that have none left.
func (v *jobView) narrowNotes(all *apipb.JobNotes) {
	for _, notes := range []map[string]string{all.GetWaits(), all.GetWarnings(), all.GetOffline()} {
		for text, machines := range notes {
			if notes[text], _ = v.keep(machines); notes[text] == "" {
				delete(notes, text)
			}
		}
	}
}

const endedEarly = "the job was stopped early"

func (v *jobView) narrowReason(reason string) string {
	if reason != "" && v.mixed {
		return endedEarly
	}
	return reason
}

// checkOutputs returns an error unless the caller may read the outputs of all that she sees of a job.
func (jm *Manager) checkOutputs(ctx context.Context, j store.Job, v *jobView) error {
	view := caller.ViewOf(ctx)
	if view == nil || j.Operator == caller.From(ctx).Name {
		return nil
	}
	if v == nil {
		v = new(jobView)
		v.machines, _ = target.Unfold(j.Names) // The overlord has folded them.
	}
	if _, hidden := jm.Storage.SplitPast(view, policy.Outputs, v.machines, j.Created); len(hidden) > 0 {
		return caller.ErrUnreadable(ctx, policy.Outputs, target.Fold(hidden))
	}
	return nil
}

// listVisibleJobs is store.Jobs for a caller who may not read all jobs.
func (jm *Manager) listVisibleJobs(ctx context.Context, q store.JobQuery) (visible []store.Job, _ error) {
	if c := caller.From(ctx); !caller.ViewOf(ctx).HasAny(policy.Jobs) {
		if q.Operator != "" && q.Operator != c.Name || q.Search != nil && q.Search.Operator != "" &&
			q.Search.Operator != c.Name {
			return nil, nil
		}
		q.Operator = c.Name
	}
	wanted := q.Limit
	q.WithNames, q.Limit = true, max(wanted, defaultJobs)
	for {
		page, err := jm.Storage.DB.Jobs(ctx, q)
		for _, j := range page {
			if v := jm.findView(ctx, j); !v.isEmpty() && v.fitsSearch(q.Search) && len(visible) < wanted {
				visible = append(visible, j)
			}
			q.Before = j.ID
		}
		if err != nil || len(page) < q.Limit || len(visible) == wanted {
			return visible, err
		}
	}
}

// fitsSearch keeps a search from telling what the hidden part of a job has.
func (v *jobView) fitsSearch(s *auditindex.Search) bool {
	if v == nil || !v.mixed || s == nil {
		return true
	}
	isFormer := func(name string) bool { return !s.Former[name].IsZero() }
	return s.Text == nil &&
		(s.Machines == nil || s.Machines(target.Fold(v.machines)) || slices.ContainsFunc(v.machines, isFormer))
}

// narrowJob cuts the description of a job to the caller's view.
func (jm *Manager) narrowJob(ctx context.Context, j store.Job, out *apipb.Job) error {
	v := jm.findView(ctx, j)
	if v == nil {
		return nil
	}
	out.Names, out.Reason = target.Fold(v.machines), v.narrowReason(out.Reason)
	out.LeftOut = ""
	if out.Target = out.Names; !v.mixed { // Even then the target may name the machines that it leaves out.
		return nil
	}
	out.Line, out.Comment, out.Unknown, out.Rollout, out.Groups, out.Late = "", "", "", nil, 0, 0
	out.Waiting, _ = v.keep(out.Waiting)
	out.Held, _ = v.keep(out.Held)
	v.narrowNotes(out.Notes)
	out.Checks = slices.DeleteFunc(out.Checks, func(g *apipb.ResultGroup) bool {
		names, places := v.keep(g.Names)
		g.Names = names
		g.Count = uint64(len(places))
		return len(places) == 0
	})
	counts := call.Counts{Targeted: len(v.machines)}
	groups, err := jm.Storage.DB.OutcomesWithLate(ctx, j.ID, "")
	for _, g := range groups {
		if _, places := v.keep(g.Names); g.IsLate {
			out.Late += uint64(len(places))
		} else if len(places) > 0 {
			counts.Add(g.Status, len(places))
			out.Groups++
		}
	}
	out.Counts = CountsPB(counts)
	return err
}

// viewSender passes on the events of a job that lie in a view. It must get all groups of results, to count them.
type viewSender struct {
	out    eventSender
	view   *jobView
	check  func() error // It ends the stream when the caller has lost the right.
	skip   int          // The caller has so many of her groups already.
	counts call.Counts
}

// Send implements eventSender.
func (s *viewSender) Send(ev *apipb.CallEvent) error {
	if err := s.check(); err != nil {
		return err
	}
	if s.view != nil && s.view.mixed && !s.narrowEvent(ev) {
		return nil
	}
	return s.out.Send(ev)
}

func (s *viewSender) narrowEvent(ev *apipb.CallEvent) (isLeft bool) {
	s.counts.Targeted = len(s.view.machines)
	switch e := ev.Event.(type) {
	case *apipb.CallEvent_Accepted:
		e.Accepted.Counts = CountsPB(s.counts)
	case *apipb.CallEvent_Results:
		if !s.view.narrowGroup(e.Results) {
			return false
		}
		s.counts.Add(call.Status(e.Results.Status), int(e.Results.Count))
		s.skip--
		return s.skip < 0
	case *apipb.CallEvent_Progress:
		e.Progress.Counts, e.Progress.Rolling = CountsPB(s.counts), nil
		e.Progress.Waiting, _ = s.view.keep(e.Progress.Waiting)
		s.view.narrowNotes(e.Progress.Notes)
	case *apipb.CallEvent_Recent:
		e.Recent.Machines, _ = s.view.keep(e.Recent.Machines)
		return e.Recent.Machines != ""
	case *apipb.CallEvent_Closed:
		e.Closed.Counts, e.Closed.Reason = CountsPB(s.counts), s.view.narrowReason(e.Closed.Reason)
	default:
		return false
	}
	return true
}

// guardWatch returns the sender for a watcher, and adjusts the number of groups that Stream leaves out.
func (jm *Manager) guardWatch(ctx context.Context, id string, w *StreamOptions, out eventSender) (eventSender, error) {
	s := &viewSender{out: out}
	var judged access.Rights
	isFirst := true
	s.check = func() error {
		now := jm.access.InForce().Rights
		if !isFirst && now == judged {
			return nil
		}
		judged = now
		if caller.ViewOf(ctx) == nil && !caller.From(ctx).Limited() {
			return nil
		}
		j, err := jm.oneJob(ctx, id)
		if err != nil {
			return err
		}
		if isFirst {
			s.view = jm.findView(ctx, j)
		}
		return jm.checkOutputs(ctx, j, s.view)
	}
	err := s.check()
	if isFirst = false; s.view != nil && s.view.mixed {
		s.skip, w.Seen = w.Seen, 0
	}
	return s, err
}

// CountVisible counts the open jobs that the caller may know of.
func (jm *Manager) CountVisible(ctx context.Context) (n uint64) {
	name, view := caller.From(ctx).Name, caller.ViewOf(ctx)
	for _, r := range jm.Table.All() {
		if p := r.Run.Plan; p.Operator == name || len(view.Select(policy.Jobs, p.Machines())) > 0 {
			n++
		}
	}
	return n
}
