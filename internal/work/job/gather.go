package job

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"dominion/call"
)

// Do sends the calls, then gathers and stores the results. It returns when every machine has exactly one
// stored result and the job is closed in the store; only then do watchers see it as closed. If ctx ends
// first, Do returns ctx's error and the job stays open. The resumed job fetches the missing results from
// the machines.
func (r *Run) Do(ctx context.Context, w wire, k keeper) error {
	for k, name := range r.Plan.Unknown {
		if r.earlier.unknown[name] {
			continue
		}
		r.mu.Lock()
		r.addLocked(len(r.Plan.Machines())+k, r.Plan.explainUnknown(name))
		r.mu.Unlock()
	}
	if r.Plan.mayBeOvertaken() && r.rolling == nil && !r.earlier.resumed {
		_ = r.skipSuperseded(ctx, w, r.Plan.Machines()) // It fails only if ctx ends, and then nothing is sent.
	}
	var driving sync.WaitGroup
	done := make(chan struct{})
	life, stop := context.WithCancel(ctx)
	if r.rolling != nil {
		driving.Go(func() { r.roll(life, w, k) })
	} else {
		d := r.newDriver(w, nil, r.Plan.Created)
		r.Routes.carry(life, w, nil, d.deadline) // first: a result from a direct machine may end the run
		driving.Go(func() { d.drive(life, done) })
	}
	end, err := r.gather(ctx, w, k)
	if err == nil && r.Plan.Stream {
		r.Routes.drain(ctx)
	}
	close(done)
	stop()
	driving.Wait()
	r.Routes.wait()
	if err == nil && r.Plan.checksLastStage() {
		err = r.checkLastStage(ctx, w, k)
	}
	if err == nil { // A job that stays open keeps its turn while the process stops.
		r.shared.turns.leave(r)
	}
	if err == nil && end == nil {
		end = &End{r.Watch(0).Counts, r.reason(r.output.dropped)}
		err = r.retryWrite(ctx, "the end of the job", func() error { return k.CloseJob(ctx, r.Plan.ID, *end) })
	}
	r.mu.Lock()
	r.output.release(r.output.inMemory)
	if r.stored.stopped = err != nil; err == nil {
		r.stored.end = end
	}
	r.stored.notifyWatchers()
	r.mu.Unlock()
	close(r.done)
	return err
}

// gather folds and stores results until all are stored. It returns the job's end if the last write closed the job.
func (r *Run) gather(ctx context.Context, w wire, k keeper) (end *End, err error) {
	for fold, last := r.Plan.storeIntervals(); !r.allStored(); fold = min(2*fold, last) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-r.unstored:
		}
		pause(ctx, fold, r.urgent)
		if end, err = r.store(ctx, w, k); err != nil {
			return nil, err
		}
	}
	return end, nil
}

// storeIntervals returns how long results are collected before they are stored. The first wait is short, so that
// the user sees some results. Later waits grow up to last, because each write costs a transaction, a
// signed checkpoint and an event per watcher. The writes dominate in a large job (6 µs of CPU per call for
// 5,000 machines at a fixed 5 ms), so the waits grow with the number of machines. A sub-overlord waits
// longer, because no user watches it. The wait ends early when all machines of the job, or of a stage,
// have answered.
func (p *Plan) storeIntervals() (first, last time.Duration) {
	n := time.Duration(len(p.machines))
	first = min(max(n*20*time.Microsecond, 5*time.Millisecond), 100*time.Millisecond)
	last = min(max(n*100*time.Microsecond, 100*time.Millisecond), 500*time.Millisecond)
	if p.Part {
		first, last = min(max(n*time.Millisecond, 100*time.Millisecond), 500*time.Millisecond), 500*time.Millisecond
	}
	return first, last
}

// pause waits for d, or until it can receive from early (nil: never).
func pause(ctx context.Context, d time.Duration, early <-chan struct{}) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-early:
	case <-t.C:
	}
}

func (r *Run) allStored() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stored.counts.Done() == r.stored.counts.Targeted
}

// store writes the folded groups. The last write also closes the job, which saves a transaction and a signed
// checkpoint; store then returns the end. A job with live output is closed later, once the output has been forwarded,
// and a rollout after the check of its last stage.
func (r *Run) store(ctx context.Context, w wire, k keeper) (*End, error) {
	r.mu.Lock()
	groups := r.fold.fold(r.stored.nextNumber())
	counts, kept, dropped := r.stored.counts, r.output.kept, r.output.dropped
	r.mu.Unlock()
	if len(groups) == 0 {
		return nil, nil
	}
	for _, g := range groups {
		counts.Add(g.Status, len(g.Names))
	}
	r.stopWaitingRollouts(ctx, groups)

	var end *End
	var cut int64
	whole, began := groups, time.Now()
	if err := r.retryWrite(ctx, "results", func() error {
		groups, cut = r.output.budget.fitStore(ctx, whole, kept)
		if cut > 0 {
			if r.awaitsRoom(began) {
				return errNoRoom
			}
			groups, cut = r.output.budget.fitStore(ctx, whole, kept) // A full disk may have been cleared just now.
		}
		if counts.Done() == counts.Targeted && !r.Plan.Stream && !r.Plan.checksLastStage() {
			end = &End{counts, r.reason(dropped + cut)}
		}
		return k.KeepResults(ctx, r.Plan.ID, groups, end)
	}); err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.output.drop(cut)
	for i, g := range whole {
		if groups[i].Cut > g.Cut {
			r.holdForReadersLocked(g, maxUnread)
		}
	}
	r.stored.problem = ""
	r.stored.groups = append(r.stored.groups, groups...)
	if r.output.inMemory > maxHeld {
		r.evictGroupsLocked()
	}
	r.stored.counts = counts
	for _, g := range groups {
		r.countStoredLocked(g)
	}
	if end == nil { // otherwise Do announces the results and the end together
		r.stored.notifyWatchers()
	}
	r.mu.Unlock()
	for _, g := range groups {
		if own := r.Plan.ownOf(g.Names); len(own) > 0 { // the other machines hear it from their own overlords
			w.Stored(own)
		}
	}
	return end, nil
}

// evictGroupsLocked drops the stored groups from memory; watchers read them from the store instead. A job can
// stay open for days, and its outputs would use up the budget of other jobs.
func (r *Run) evictGroupsLocked() {
	for _, g := range r.stored.groups {
		for _, name := range g.Names {
			if i, ok := r.Plan.index(name); ok {
				r.state[i].Store(uint32(call.Stored))
			}
		}
		r.output.release(int64(len(g.Output)))
		if len(r.unread.readers) > 0 { // The store may drop the output as soon as the job is closed.
			r.holdForReadersLocked(g, maxUnread/2)
		}
	}
	r.stored.base += len(r.stored.groups)
	r.stored.groups = nil // snapshots still share the old slice
}

// retryWrite retries a write until it succeeds or ctx ends. Meanwhile the data waits in memory and watchers
// see the error. It logs the failure at most once a minute, and the recovery; what names the data in the
// log.
func (r *Run) retryWrite(ctx context.Context, what string, do func() error) error {
	logged := false
	for {
		err := do()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.mu.Lock()
		now := time.Now()
		logNow := r.failureLogged.IsZero() || now.Sub(r.failureLogged) >= logStoreEvery
		if logNow {
			r.failureLogged, logged = now, true
		}
		if r.stored.problem == "" {
			r.stored.problem = err.Error()
			r.stored.notifyWatchers()
		}
		r.mu.Unlock()
		if logNow {
			r.log.Error("cannot write job data to the store; retrying", "job", r.Plan.ID.String(), "what",
				what, "error", err)
		}
		pause(ctx, retryStore, nil)
	}
	if logged {
		r.log.Info("job data was stored after retrying", "job", r.Plan.ID.String(), "what", what)
	}
	return nil
}

// reason returns the explanation that is shown with the closed job, or "". The store had no room for dropped bytes.
func (r *Run) reason(dropped int64) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var parts []string
	if why := r.stoppedLocked(); why != "" {
		parts = append(parts, why)
	}
	if lost := r.describeLostLocked(); lost != "" {
		parts = append(parts, lost)
	}
	if dropped > 0 {
		parts = append(parts, fmt.Sprintf("%d bytes of output were not saved, because the overlord had no room",
			dropped))
	}
	return strings.Join(r.Routes.appendForeignLocked(parts), "; ")
}
