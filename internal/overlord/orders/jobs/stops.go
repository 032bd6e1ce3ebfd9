package jobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/wire/session"
	"dominion/internal/work/steps"
	"dominion/target"
)

// metaStops holds the stops, by job.
var metaStops = meta.NewFamily[storedStop]("stops/", meta.JSON, meta.Report("ignoring the stored stop requests of a "+
	"job, which cannot be read"))

const (
	maxReason = 600 // It bounds the bytes of a reason that the parent gives.
	// runningTime is how long a machine is at least thought to run a cancelled command that it was not told of.
	runningTime = time.Hour
)

// stopHead describes the job of a stop.
type stopHead struct {
	Job        string       `json:"job"`
	Order      string       `json:"order"` // Order is the id that machines know.
	Kind       recheck.Kind `json:"kind"`
	Operator   string       `json:"operator"`
	Method     string       `json:"method"`
	Starts     time.Time    `json:"starts,omitzero"` // Starts is zero unless the order is timed.
	Until      time.Time    `json:"until"`           // No machine starts the order after Until.
	FromParent bool         `json:"from_parent"`

	Timeout     time.Duration `json:"timeout_ns,omitempty"` // Timeout is zero if the call has none.
	IsCancelled bool          `json:"cancelled,omitempty"`  // IsCancelled reports whether a running call must end too.
}

// isOver reports whether a machine that has not heard of the stop can no longer start or run the order.
func (h stopHead) isOver(now time.Time) bool {
	if !h.IsCancelled || h.Kind.Interactive() {
		return now.After(h.Until)
	}
	const timeouts = 2 // A call may wait for as long as it may run.
	return h.Timeout > 0 && now.After(h.Until.Add(timeouts*h.Timeout))
}

func newStopHead(id call.JobID, o *call.Order, timeout time.Duration, w *recheck.Work, fromParent bool) stopHead {
	return stopHead{
		Job: id.String(), Order: o.Job.String(), Kind: w.Kind, Operator: w.Operator, Method: o.Method,
		Starts: startOf(o), Until: o.Expiry.Add(call.Tolerance), FromParent: fromParent, Timeout: timeout,
	}
}

// stopReason says why a job may not run on a machine.
type stopReason struct {
	call.Error
	cleanup bool // cleanup reports whether the steps with always follow, for a limited time.
}

// isFinal reports whether no further step of a list may run.
func (r stopReason) isFinal() bool {
	return r.Error == *recheck.ErrHalted || r.Code != call.Cancelled && !r.cleanup
}

// merge returns the reason that is in force after a further one. A cancellation replaces a refusal, because it also
// ends what runs. For steps, a final reason always stays final.
func (r stopReason) merge(next stopReason, hasSteps bool) stopReason {
	merged := r
	if r.Code != call.Cancelled && (next.Code == call.Cancelled || r.cleanup && next.isFinal()) {
		merged = next
	}
	if !hasSteps || merged.Code != call.Cancelled {
		return merged
	}

	if r.isFinal() || next.isFinal() { // A cancellation alone would let the last steps run.
		return stopReason{Error: *recheck.ErrHalted}
	}
	merged.cleanup = r.cleanup || next.cleanup
	return merged
}

// stop records the machines on which a job may not run. It outlives the job and this process until each of them
// has confirmed, or can no longer start the order. stopTable.mu guards it.
type stop struct {
	stopHead
	why     map[string]stopReason // why holds the reason of each refused machine.
	open    map[string]string     // open holds the peer of each machine that has not confirmed.
	since   time.Time             // since is when a machine was last added to open.
	telling int                   // telling counts the messages that await an answer.
	closed  bool                  // closed reports whether the job is closed.
	dirty   bool                  // dirty reports whether it has changed since it was saved.
	stored  bool                  // stored reports whether its row is stored or queued.
}

// storedStop is a stop in the store.
type storedStop struct {
	stopHead
	Refused []session.Refusal `json:"refused"`
	Open    map[string]string `json:"open"` // Open holds folded machines by sub-overlord, and the direct ones under "".
}

// stopTable holds the stops by the id of their job.
type stopTable struct {
	saving sync.Mutex // saving keeps the writes in order.

	mu    sync.RWMutex
	byJob map[string]*stop
}

// stopNews is news for the peers of one stop: the machines to tell of, by peer.
type stopNews struct {
	stop  *stop
	peers map[string][]string
	isNew bool // isNew reports whether add has changed the reason of a machine, even of one that nobody must be told of.
}

// add records that machines are refused, of which holders may have the order. It returns those that are new.
func (t *stopTable) add(head stopHead, f recheck.Refusal, holders map[string]string) stopNews {
	t.mu.Lock()
	defer t.mu.Unlock()
	st := t.byJob[head.Job]
	if st == nil {
		st = &stop{stopHead: head, why: make(map[string]stopReason), open: make(map[string]string)}
		t.putLocked(st)
	}
	news := stopNews{stop: st, peers: make(map[string][]string)}
	now := time.Now()
	cancel := f.Why.Code == call.Cancelled
	hasSteps := head.Method == steps.Method
	for _, m := range f.Machines {
		old, known := st.why[m]
		next := stopReason{*f.Why, f.AllowsCleanup && hasSteps}
		if known {
			next = old.merge(next, hasSteps)
		}
		if known && next == old {
			continue
		}
		st.why[m], st.dirty = next, true
		news.isNew = true
		if peer, holds := holders[m]; holds {
			st.open[m], st.since = peer, now
			news.peers[peer] = append(news.peers[peer], m)
		}
	}
	st.IsCancelled = st.IsCancelled || cancel
	if until := now.Add(runningTime); cancel && len(news.peers) > 0 && until.After(st.Until) {
		st.Until = until
	}
	return news
}

func (t *stopTable) putLocked(st *stop) {
	if t.byJob == nil {
		t.byJob = make(map[string]*stop)
	}
	t.byJob[st.Job] = st
}

// with calls f with the stop of a job under the lock, if there is one.
func (t *stopTable) with(id call.JobID, f func(*stop)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byJob) == 0 {
		return
	}
	if st := t.byJob[id.String()]; st != nil {
		f(st)
	}
}

// reasonFor returns why a job was refused for a machine, or nil.
func (t *stopTable) reasonFor(id call.JobID, machine string) (why *call.Error) {
	t.with(id, func(st *stop) {
		if reason, ok := st.why[machine]; ok {
			why = &reason.Error
		}
	})
	return why
}

// confirm notes that machines have a result of a job, and so start it no more.
func (t *stopTable) confirm(id call.JobID, machines ...string) {
	t.with(id, func(st *stop) { st.confirm(machines) })
}

func (st *stop) confirm(machines []string) {
	for _, m := range machines {
		if _, ok := st.open[m]; ok {
			delete(st.open, m)
			st.dirty = true
		}
	}
}

func (t *stopTable) markClosed(id call.JobID) { t.with(id, func(st *stop) { st.closed = true }) }

// refusals groups refused machines by their reason.
func (st *stop) refusals(machines []string) (out []session.Refusal) {
	by := make(map[stopReason][]string)
	for _, m := range machines {
		by[st.why[m]] = append(by[st.why[m]], m)
	}
	for why, names := range by {
		out = append(out, session.Refusal{
			Code: uint32(why.Code), Detail: why.Detail, Machines: target.Fold(names), Cleanup: why.cleanup,
		})
	}
	slices.SortFunc(out, func(a, b session.Refusal) int { return cmp.Compare(a.Machines, b.Machines) })
	return out
}

// unconfirmed returns the machines that have not confirmed, of the stops and peers that keep accepts.
func (t *stopTable) unconfirmed(keep func(st *stop, peer string) bool) (out []stopNews) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, st := range t.byJob {
		peers := make(map[string][]string)
		for m, peer := range st.open {
			if keep(st, peer) {
				peers[peer] = append(peers[peer], m)
			}
		}
		if len(peers) > 0 {
			out = append(out, stopNews{stop: st, peers: peers})
		}
	}
	return out
}

// worthKeeping reports whether a later process needs the stop. It knows of a cancellation from the job's row.
func (st *stop) worthKeeping() bool {
	for _, why := range st.why {
		if !st.closed && why.Code != call.Cancelled {
			return true
		}
	}
	return len(st.open) > 0 && (st.telling == 0 || st.stored)
}

func (st *stop) encode() *storedStop {
	by := make(map[string][]string)
	for m, peer := range st.open {
		if peer == m {
			peer = ""
		}
		by[peer] = append(by[peer], m)
	}
	row := storedStop{st.stopHead, st.refusals(slices.Collect(maps.Keys(st.why))), make(map[string]string)}
	for peer, names := range by {
		row.Open[peer] = target.Fold(names)
	}
	return &row
}

func decodeStop(row storedStop) (*stop, error) {
	st := &stop{stopHead: row.stopHead, why: make(map[string]stopReason), open: make(map[string]string), stored: true}
	for _, f := range row.Refused {
		names, err := target.Unfold(f.Machines)
		if err != nil {
			return nil, err
		}
		for _, m := range names {
			st.why[m] = stopReason{call.Error{Code: call.Code(f.Code), Detail: f.Detail}, f.Cleanup}
		}
	}
	for peer, folded := range row.Open {
		names, err := target.Unfold(folded)
		if err != nil {
			return nil, err
		}
		for _, m := range names {
			st.open[m] = cmp.Or(peer, m)
		}
	}
	return st, nil
}

// LoadStops reads the stops of an earlier process. They take effect even while no job is loaded.
func (jm *Manager) LoadStops(ctx context.Context) error {
	rows, err := metaStops.All(ctx, jm.Storage.DB)
	if err != nil {
		return err
	}
	jm.stops.mu.Lock()
	defer jm.stops.mu.Unlock()
	for _, row := range rows {
		st, err := decodeStop(row)
		if err != nil {
			jm.Log.Error("ignoring the stored stop requests of a job, which cannot be read", "error", err)
			continue
		}
		id, _ := call.ParseJobID(st.Job) // A damaged id is not found.
		j, err := jm.Storage.DB.Job(ctx, id)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return err
		}
		st.closed = err != nil || !j.Closed.IsZero()
		jm.stops.putLocked(st)
	}
	return nil
}

// takeChanges drops the stops that are over, and returns the rows to write by job. A nil row is deleted.
func (t *stopTable) takeChanges(now time.Time, sure bool, mayReturn func(machine, peer string) bool) map[*stop]*storedStop {
	t.mu.Lock()
	defer t.mu.Unlock()
	rows := make(map[*stop]*storedStop)
	for id, st := range t.byJob {
		if sure && st.closed && now.After(st.Until) {
			maps.DeleteFunc(st.open, func(m, peer string) bool { return st.isOver(now) || !mayReturn(m, peer) })
		}
		switch keep := st.worthKeeping(); {
		case keep && (st.dirty || !st.stored):
			rows[st], st.stored = st.encode(), true
		case !keep && st.stored:
			rows[st], st.stored = nil, false
		case st.closed && len(st.open) == 0:
			delete(t.byJob, id)
		}
		st.dirty = false
	}
	return rows
}

// keepStops saves the stops, and waits a few seconds for that.
//
//nolint:contextcheck,nolintlint // A stop must be stored even if the request that caused it ends.
func (jm *Manager) keepStops() {
	jm.saveStops()
	if err := jm.Storage.Stops.Await(jm.Life); err != nil {
		jm.Log.Warn("cannot store the stop requests of jobs; retrying", "error", err)
	}
}

// saveStops queues the write of the stops that have changed.
func (jm *Manager) saveStops() {
	jm.stops.saving.Lock()
	defer jm.stops.saving.Unlock()
	now, sure := jm.TrustedTime()
	known := jm.Directory.Last().Names
	rows := jm.stops.takeChanges(now, sure, func(m, peer string) bool { return known.Has(m) && peer != formerPeer })
	if len(rows) == 0 {
		return
	}

	note := jm.Storage.NewStopNote(unstoredstops.JobRefusals, jm.Actor(), "")
	note.Refusals = make(map[string][]session.Refusal)
	for st, row := range rows {
		if row != nil {
			note.Refusals[st.Job] = row.Refused
		}
	}

	jm.Storage.StoreStop(note, func(ctx context.Context, tx *store.Tx) (err error) {
		for st, row := range rows {
			if row == nil {
				err = errors.Join(err, metaStops.At(st.Job).Delete(ctx, tx))
			} else {
				err = errors.Join(err, metaStops.At(st.Job).Set(ctx, tx, *row))
			}
		}
		return err
	})
}
