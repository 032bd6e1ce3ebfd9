package jobs

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/auditlog"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/frommemory"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
	"dominion/rollout"
	"dominion/target"
)

// CountsPB converts a job's counts to their API form.
func CountsPB(c call.Counts) *apipb.Counts {
	return &apipb.Counts{
		Targeted: uint64(c.Targeted), Answered: uint64(c.Answered), Failed: uint64(c.Failed), Unreachable: uint64(c.Unreachable), Skipped: uint64(c.Skipped),
	}
}

// progressEvery is how often a watcher is told which machines are still pending.
const progressEvery = time.Second

const (
	maxWaiting  = 64 // names in a progress event
	defaultJobs = 100
	maxJobs     = 1000 // on a page
)

// Call implements FleetServiceHandler.
func (jm *Manager) Call(ctx context.Context, r *apipb.CallRequest, out *connect.ServerStream[apipb.CallEvent]) error {
	return jm.acceptOrder(ctx, r, nil, out)
}

// acceptOrder starts an order, in stages if rules is set, and streams its events.
func (jm *Manager) acceptOrder(ctx context.Context, req *apipb.CallRequest, rules *rollout.Rules, out *connect.ServerStream[apipb.CallEvent]) error {
	if problem := jm.Storage.AuditProblem(); problem != "" {
		return call.Errorf(call.AuditRefused, "the audit log is damaged, so no orders are accepted: %s; for "+
			"details: dominion audit verify", problem)
	}
	open := access.RequestFrom(ctx)
	done, err := open.Acquire(ctx)
	if err != nil {
		return err
	}
	p, err := jm.plan(ctx, req, rules)
	done()
	if err != nil {
		return err
	}
	live := make(chan *apipb.Output) // unbuffered, so that no output is still queued when the forwarders end
	run, err := jm.begin(ctx, p, live)
	if err != nil {
		return err
	}
	defer run.WatcherLeft()
	run.takesLargeOutput.Store(req.GetLargeOutput())
	jm.access.Shares.NoteOrder(p.Operator)
	if open != nil {
		open.Release() // Table counts the order from now on
	}
	accepted := &apipb.Accepted{Job: p.ID.String(), Counts: CountsPB(run.Run.Watch(0).Counts)}
	var watcher eventSender = out
	if p.Stream && !stream.Opens(p.Order.Method) { // The bytes of a terminal or tunnel take another way.
		watcher, done = jm.watchLive(run, out)
		defer done()
		accepted.HeartbeatMs = uint64(watcherHeartbeat.Milliseconds())
	}
	watcher = jm.guardSecrets(ctx, run, store.Job{}, watcher)
	if err := watcher.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Accepted{Accepted: accepted}}); err != nil {
		return err
	}
	if p.Steps != nil {
		return streamWithRecent(ctx, run, StreamOptions{live: live}, watcher)
	}
	return Stream(ctx, run, StreamOptions{live: live}, watcher)
}

// StreamOptions controls how Stream watches a job.
type StreamOptions struct {
	live <-chan *apipb.Output // nil: no live output
	Seen int                  // number of groups that the caller already has
	now  bool                 // send the current state and return
	// Idle, if set, is called before Stream waits for the next event. It is skipped when all results are
	// in and the job is about to close.
	Idle func() error

	recent <-chan *apipb.CallEvent // nil: no recent output
}

func (w StreamOptions) idled() error {
	if w.Idle == nil {
		return nil
	}
	return w.Idle()
}

type eventSender interface {
	Send(ev *apipb.CallEvent) error
}

// Stream sends a job's events until the job is closed or the caller leaves.
func Stream(ctx context.Context, r *Running, w StreamOptions, out eventSender) error {
	tick, stopTicks := r.progressTicker()
	defer stopTicks()
	reader := r.Run.OpenReader(w.Seen)
	defer reader.Close()
	send := func(g job.Group) error { return sendGroup(ctx, reader.Complete(g), out) }
	var quiet <-chan struct{} // closed when all live output has been forwarded
	var told rollout.Progress // the rollout progress that was sent last
	for seen := w.Seen; ; {
		snap := r.Run.Watch(seen)
		if seen < snap.Base {
			if err := r.jm.readStored(ctx, r.Run.Plan.ID, seen, snap.Base, send); err != nil {
				return err
			}
			seen = snap.Base
		}
		if snap.Closed && !r.Run.Plan.Stream {
			serving.SkipFlushes(ctx)
		}
		for _, g := range snap.Groups {
			if err := send(g); err != nil {
				return err
			}
		}
		seen += len(snap.Groups)
		if snap.Counts.Done() < snap.Counts.Targeted || r.Run.Plan.Stream {
			if err := w.idled(); err != nil {
				return err
			}
		}
		if now := snap.Rolling; now != nil && *now != told && !snap.Closed && !w.now {
			if err := out.Send(progress(r, snap)); err != nil {
				return err
			}
			told = *now
		}
		changed := snap.Changed
		switch {
		case snap.Stopped:
			return ErrStopping
		case snap.Closed:
			changed = nil
			if quiet == nil {
				quiet = w.quiet(r)
			}
		case w.now:
			return out.Send(progress(r, snap))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case o := <-w.live:
			if err := out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Output{Output: o}}); err != nil {
				return err
			}
		case ev := <-w.recent:
			if err := out.Send(ev); err != nil {
				return err
			}
		case <-quiet:
			return out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Closed{Closed: &apipb.Closed{Counts: CountsPB(snap.Counts), Reason: snap.Reason}}})
		case <-changed:
		case <-tick.C:
			if err := out.Send(progress(r, snap)); err != nil {
				return err
			}
			if r.jm.abandons(r) {
				return ErrStopping
			}
			if err := w.idled(); err != nil { // the job is slow to close
				return err
			}
		}
	}
}

// progressTicker paces the progress events. Nobody shows those of a terminal or tunnel, which may idle for
// days. So they come rarely, until the overlord stops and its watchers must learn that.
func (r *Running) progressTicker() (tick *time.Ticker, stop func()) {
	if !stream.Opens(r.Run.Plan.Order.Method) {
		tick = time.NewTicker(progressEvery)
		return tick, tick.Stop
	}
	tick = time.NewTicker(10 * progressEvery)
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-r.jm.Stopping:
			tick.Reset(progressEvery)
		case <-done:
		}
	})
	return tick, func() { close(done); wg.Wait(); tick.Stop() }
}

// ErrStopping ends a watch when the overlord stops and leaves the job open.
var ErrStopping = call.Errorf(call.Unavailable, "the overlord is stopping; the job continues when it is back")

// abandons reports whether the overlord is stopping and does not wait for that job.
func (jm *Manager) abandons(r *Running) bool {
	select {
	case <-jm.Stopping:
		return !r.busy()
	default:
		return false
	}
}

// quiet returns a channel that is closed when no live output is left to forward.
func (w StreamOptions) quiet(r *Running) <-chan struct{} {
	if w.live != nil {
		return r.OutputDone()
	}
	done := make(chan struct{})
	close(done)
	return done
}

func progress(r *Running, snap job.Snapshot) *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Progress{Progress: &apipb.Progress{
		Counts: CountsPB(snap.Counts), Waiting: target.Fold(r.Run.Waiting(maxWaiting)), Problem: snap.Problem,
		Rolling: rollingPB(snap.Rolling), Notes: newNotes(r, nil),
	}}}
}

func tookPB(took []time.Duration) []uint64 {
	out := make([]uint64, len(took))
	for i, t := range took {
		out[i] = uint64(t.Microseconds())
	}
	return out
}

func sendGroup(ctx context.Context, g job.Group, out eventSender) error {
	return out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Results{Results: hidePartner(ctx, hideServices(ctx, groupPB(g)))}})
}

func groupPB(g job.Group) *apipb.ResultGroup {
	return &apipb.ResultGroup{
		Names: g.Folded, Status: uint32(g.Status), Code: uint32(g.Code), Detail: g.Detail, Output: g.Output, Cut: g.Cut,
		Count: uint64(g.Count), TookUs: tookPB(g.Took), Ran: string(g.Result().Ran()), Cause: string(g.Cause),
	}
}

// Find returns the job with the given id: a Running if it is open, otherwise its stored row.
func (jm *Manager) Find(ctx context.Context, text string) (*Running, store.Job, error) {
	id, err := call.ParseJobID(text)
	if err != nil {
		return nil, store.Job{}, call.Errorf(call.Invalid, "%v", err)
	}
	// A job enters Table shortly after it is stored, and leaves shortly after it is closed.
	for attempt := 0; ; attempt++ {
		if r := jm.Table.job(id); r != nil {
			return r, store.Job{}, nil
		}
		j, err := jm.Storage.DB.Job(ctx, id)
		switch {
		case errors.Is(err, store.ErrNotFound):
			return nil, j, jm.noJob(ctx, id)
		case err != nil || !j.Closed.IsZero():
			return nil, j, err
		case jm.awaitsRecovery(id):
			return nil, j, call.Errorf(call.Unavailable, "job %s waits for the end of the restore hold; see: dominion recover", id)
		case attempt == 20:
			return nil, j, call.Errorf(call.Unavailable, "job %s is pending: %s",
				id, cmp.Or(jm.Storage.AuditProblem(), "the overlord has not started it yet"))
		}
		if await.Sleep(ctx, 50*time.Millisecond) != nil {
			return nil, j, ctx.Err()
		}
	}
}

// Watch implements FleetServiceHandler.
func (jm *Manager) Watch(
	ctx context.Context, r *apipb.WatchRequest, events *connect.ServerStream[apipb.CallEvent],
) error {
	w := StreamOptions{Seen: int(min(r.Seen, store.MaxGroups)), now: r.Now}
	switch open, err := jm.findOpenRun(ctx, r.Job); {
	case err != nil:
		return err
	case open != nil && r.Now:
		return jm.sendOpenRun(ctx, open, w.Seen, events)
	}

	out, err := jm.guardWatch(ctx, r.Job, &w, events)
	if err != nil {
		return err
	}
	run, j, err := jm.Find(ctx, r.Job)
	if err != nil {
		return err
	}
	out = jm.guardSecrets(ctx, run, j, out)
	if run == nil {
		return jm.watchClosed(ctx, j, w.Seen, out)
	}
	if err := sendAccepted(run.Run.Plan.ID, run.Run.Watch(w.Seen).Counts, r.Recent, out); err != nil {
		return err
	}
	if r.Recent {
		return streamWithRecent(ctx, run, w, out)
	}
	return Stream(ctx, run, w, out)
}

// watchClosed replays the events of a closed job.
func (jm *Manager) watchClosed(ctx context.Context, j store.Job, seen int, out eventSender) error {
	if err := sendAccepted(j.ID, j.Counts, false, out); err != nil {
		return err
	}
	if err := jm.SendStored(ctx, j.ID, seen, store.MaxGroups, out); err != nil {
		return err
	}
	return out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Closed{Closed: &apipb.Closed{Counts: CountsPB(j.Counts), Reason: j.Reason}}})
}

func sendAccepted(id call.JobID, c call.Counts, recent bool, out eventSender) error {
	accepted := &apipb.Accepted{Job: id.String(), Counts: CountsPB(c), Recent: recent}
	return out.Send(&apipb.CallEvent{Event: &apipb.CallEvent_Accepted{Accepted: accepted}})
}

// SendStored sends a job's stored groups from number first up to, but not including, last.
func (jm *Manager) SendStored(ctx context.Context, id call.JobID, first, last int, out eventSender) error {
	return jm.readStored(ctx, id, first, last, func(g job.Group) error { return sendGroup(ctx, g, out) })
}

func (jm *Manager) readStored(ctx context.Context, id call.JobID, first, last int, take func(job.Group) error) error {
	for g, err := range jm.Storage.DB.Results(ctx, id, first) {
		if err != nil {
			return err
		}
		if g.Number >= last {
			return nil
		}
		if err := take(g); err != nil {
			return err
		}
	}
	return nil
}

// Jobs implements FleetServiceHandler.
func (jm *Manager) Jobs(ctx context.Context, r *apipb.JobsRequest) (*apipb.JobsResponse, error) {
	if caller.Header(ctx).Get(frommemory.Header) != "" && r.Before == "" {
		return &apipb.JobsResponse{Jobs: jm.outlineOpen(ctx, r.Job)}, nil
	}
	switch open, err := jm.findOpenRun(ctx, r.Job); {
	case err != nil:
		return nil, err
	case open != nil && r.Open: // Other callers expect a job with an audit record.
		return jm.describeOpenRun(ctx, open)
	}

	var rows []store.Job
	var err error
	if r.Job != "" {
		var row store.Job
		row, err = jm.oneJob(ctx, r.Job)
		rows = []store.Job{row}
	} else {
		rows, err = jm.pageOfJobs(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	out := &apipb.JobsResponse{Jobs: make([]*apipb.Job, len(rows))}
	for i, j := range rows {
		out.Jobs[i] = jm.jobPB(j)
	}
	if r.Job != "" {
		n, err := jm.Storage.DB.CountResults(ctx, rows[0].ID)
		if err != nil {
			return nil, err
		}
		out.Jobs[0].Groups = uint64(n)
		out.Jobs[0].Login = jm.readLogin(ctx, rows[0])
		if run := jm.Table.job(rows[0].ID); run != nil {
			out.Jobs[0].Held = run.held()
		}
		if out.Jobs[0].Reruns, err = jm.Storage.DB.ListReruns(ctx, rows[0].ID); err != nil {
			return nil, err
		}
		if out.Jobs[0].Notes, err = jm.readNotes(ctx, rows[0]); err != nil {
			return nil, err
		}
		if err = jm.addStages(ctx, rows[0], out.Jobs[0]); err != nil {
			return nil, err
		}
	}
	machine := jm.findSearched(r.Search)
	for i, j := range rows {
		if err := jm.narrowJob(ctx, j, out.Jobs[i]); err != nil {
			return nil, err
		}
		if r.Job != "" {
			continue
		}
		out.Jobs[i].Names, out.Jobs[i].Unknown = "", ""
		if out.Jobs[i].Outcome, err = jm.readOutcome(ctx, j, machine); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (jm *Manager) oneJob(ctx context.Context, text string) (store.Job, error) {
	id, err := call.ParseJobID(text)
	if err != nil {
		return store.Job{}, call.Errorf(call.Invalid, "%v", err)
	}
	row, err := jm.Storage.DB.Job(ctx, id)
	if errors.Is(err, store.ErrNotFound) || err == nil && jm.isHidden(ctx, row) {
		err = jm.noJob(ctx, id)
	}
	return row, err
}

func (jm *Manager) pageOfJobs(ctx context.Context, m *apipb.JobsRequest) ([]store.Job, error) {
	search, err := auditlog.CompileSearch(ctx, jm.targets, m.Search)
	if err != nil {
		return nil, err
	}
	q := store.JobQuery{Limit: int(min(m.Limit, maxJobs)), Open: m.Open, Operator: m.Operator, Search: search}
	if c := caller.From(ctx); c.Limited() {
		q.Operator = c.Name
	}
	q.Limit = cmp.Or(q.Limit, defaultJobs)
	if m.Before != "" {
		if q.Before, err = call.ParseJobID(m.Before); err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
	}
	if !caller.ViewOf(ctx).HasAll(policy.Jobs) {
		return jm.listVisibleJobs(ctx, q)
	}
	return jm.Storage.DB.Jobs(ctx, q)
}

// byMap reports, from a job's stored routes, whether repeating the job needs the map. It does not on a
// sub-overlord whose part of the order covered only its own machines.
func byMap(routes *fleetpb.Delegate) bool {
	return routes.Reach != nil && (len(routes.Via) == 0 || len(routes.Reach.Below) > 0)
}

// jobPB describes a job, with the current counts if it is open.
func (jm *Manager) jobPB(j store.Job) *apipb.Job {
	routes, _ := j.Routes() // A job whose routes are damaged is shown without them.
	spec := j.Spec(routes)
	out := spec.ToSummary()
	out.Job, out.Operator, out.Method, out.Record = j.ID.String(), j.Operator, j.Method, uint64(j.Record)
	out.Names, out.Unknown, out.Delegate = j.Names, j.Unknown, byMap(routes)
	out.CreatedMs, out.ExpiresMs = apipb.Millis(j.Created), apipb.Millis(j.Expires)
	out.ClosedMs, out.CancelledMs, out.Reason = apipb.Millis(j.Closed), apipb.Millis(j.Cancelled), j.Reason
	out.Dropped, out.Bare, out.Late = j.Dropped, j.Bare, uint64(j.Late)
	out.Line, _ = j.Note.Text()
	out.ClosedBeforeRestore = jm.wasClosedBeforeRestore(j)
	if r := jm.Table.job(j.ID); r != nil && j.Closed.IsZero() {
		j.Counts = r.Run.Watch(0).Counts
		out.Waiting = target.Fold(r.Run.Waiting(maxWaiting))
	}
	out.Counts = CountsPB(j.Counts)
	return out
}

// noJob returns the error for a job that is not in the store, or is hidden. It must not tell which of the two.
func (jm *Manager) noJob(ctx context.Context, id call.JobID) error {
	if !caller.ViewOf(ctx).HasAll(policy.Jobs) {
		return call.Errorf(call.NotFound, "no job %s is visible to you; the jobs of other operators need the right "+
			"\"read: jobs\"; see: dominion whoami", id)
	}
	if schedules.IsRun(id) && time.Since(id.Time()) < call.MaxLife {
		return call.Errorf(call.NotFound, "no job %s yet; a scheduled run becomes a job once its machines have "+
			"reported or timed out; until then, it can be cancelled only by removing the schedule; see: dominion "+
			"schedule list", id)
	}
	if kept := jm.Config.Retention.ResultsFor(); kept > 0 && time.Since(id.Time()) > kept {
		return call.Errorf(call.NotFound, "no job %s; jobs and their results are kept for %s (retention in overlord.yaml)", id, kept)
	}
	return call.Errorf(call.NotFound, "no job %s", id)
}
