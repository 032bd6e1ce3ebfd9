package jobs

import (
	"context"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/sys/await"
)

const (
	watcherSilence   = 45 * time.Second // A watcher that neither reads nor sends a heartbeat for this long is dropped.
	watcherHeartbeat = 10 * time.Second
)

// errSilent ends the stream of a watcher that was dropped. Clients answer its code by watching again, and tell
// their users that live output is lost.
var errSilent = call.Errorf(call.Unavailable,
	"this command read no output for %s, so it missed some live output; the job was not interrupted", watcherSilence)

// liveWatcher sends events to the operator who gets a job's live output. The machines write at that operator's
// pace, so a silent one must not be waited for. A blocked write alone cannot tell a closed laptop from a pager;
// heartbeats do.
type liveWatcher struct {
	out      eventSender
	operator string
	drop     func() bool // It releases the job, and reports false if the job needs no release.

	mu      sync.Mutex
	timer   *time.Timer
	due     time.Time // This is zero unless a Send is under way.
	dropped bool
}

// watchLive returns the sender for the events of an order with live output. Call done when they have ended.
func (jm *Manager) watchLive(r *Running, out eventSender) (w *liveWatcher, done func()) {
	p := r.Run.Plan
	w = &liveWatcher{out: out, operator: p.Operator, drop: func() bool {
		if await.Closed(r.Run.Closed()) {
			return false // The last output may wait for its reader.
		}
		jm.Log.Info("the client watching the job is not responding; the job continues without it", "job",
			p.ID.String(), "operator", p.Operator)
		r.WatcherLeft()
		return true
	}}
	jm.watchers.Store(p.ID, w)
	return w, func() { jm.watchers.Delete(p.ID) }
}

// Send implements eventSender.
func (w *liveWatcher) Send(ev *apipb.CallEvent) error {
	w.mu.Lock()
	w.waitLocked()
	w.mu.Unlock()
	err := w.out.Send(ev)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = time.Time{}
	w.timer.Stop()
	if w.dropped {
		return errSilent
	}
	return err
}

// waitLocked begins the time of silence anew.
func (w *liveWatcher) waitLocked() {
	w.due = time.Now().Add(watcherSilence)
	if w.timer == nil {
		w.timer = time.AfterFunc(watcherSilence, w.dropIfDue)
	} else {
		w.timer.Reset(watcherSilence)
	}
}

func (w *liveWatcher) dropIfDue() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.due.IsZero() && !time.Now().Before(w.due) {
		w.dropped = w.dropped || w.drop()
	}
}

// noteHeartbeat reports whether the watcher still gets the output.
func (w *liveWatcher) noteHeartbeat() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.due.IsZero() && !w.dropped {
		w.waitLocked()
	}
	return !w.dropped
}

// Heartbeat implements WatcherServiceHandler.
func (jm *Manager) Heartbeat(ctx context.Context, r *apipb.HeartbeatRequest) (*apipb.HeartbeatResponse, error) {
	id, err := call.ParseJobID(r.Job)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	found, _ := jm.watchers.Load(id)
	if w, ok := found.(*liveWatcher); !ok || w.operator != caller.From(ctx).Name || !w.noteHeartbeat() {
		return nil, call.Errorf(call.NotFound, "you are not receiving the live output of job %s", id)
	}
	return &apipb.HeartbeatResponse{}, nil
}
