package presence

import (
	"context"
	"fmt"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

const (
	cloneProbe = 10 * time.Second // timeout for both sessions to answer
	maxTwins   = 16               // older sessions of one name that stay open
)

// RetireSession closes a session that a newer one has replaced, unless it belongs to a clone.
//
// An agent closes its old session before it answers on the new one, and a dead agent answers on neither.
// So two sessions that keep answering belong to two agents. Both then stay open, so that the machines do
// not keep evicting each other.
func (w *Watcher) RetireSession(old, newer *session.Session) {
	defer old.Close(call.Conflict, "replaced by a newer session of this machine")
	ctx, stop := context.WithTimeout(w.Life, cloneProbe)
	defer stop()
	key := pki.FingerprintOf(newer.PeerCert())
	if key != pki.FingerprintOf(old.PeerCert()) || !w.answers(ctx, newer) || await.Sleep(ctx, time.Second/2) != nil || !w.answers(ctx, old) || !w.answers(ctx, newer) {
		return
	}
	name := newer.Peer().Name
	w.Log.Error("two machines are using the same certificate", "machine", name, "address",
		old.RemoteAddr().String(), "other_address", newer.RemoteAddr().String())
	twins, leave := w.Fleet.AddTwin(name, key, describeClone(old, newer))
	defer leave()
	w.jobs.StopClones(name)
	w.stopCopiedSteps(ctx, newer)
	if twins <= maxTwins {
		select {
		case <-old.Done():
		case <-newer.Done():
		}
	}
}

// stopCopiedSteps keeps a clone from cleaning up while its original is still in the middle of the same steps.
func (w *Watcher) stopCopiedSteps(ctx context.Context, clone *session.Session) {
	name := clone.Peer().Name
	why := &session.Refusal{Code: uint32(call.Denied), Detail: "this machine is a clone; the steps run on the " +
		"original machine"}
	for _, r := range w.jobs.Table.All() {
		p := r.Run.Plan
		if p.Steps == nil || !r.Run.Awaits(name) || !w.Fleet.IsCopyOfWork(clone, p.Created) {
			continue
		}

		args := session.JobArgs{Job: p.Order.Job.String(), Refuse: why}
		if err := clone.Ask(ctx, session.MethodJob, args, nil); err != nil {
			w.Log.Warn("cannot stop the steps on a cloned machine", "machine", name, "job", args.Job, "error", err)
		}
	}
}

func describeClone(old, newer *session.Session) string {
	text := fmt.Sprintf("two machines use its certificate, at %s and %s, and neither gets new orders",
		old.RemoteAddr(), newer.RemoteAddr())
	if newer.Peer().Role == pki.Overlord {
		return text + "; shut the clone down"
	}
	return text + " or runs schedules; on the clone run: sudo dominion setup minion --new-identity --name NEW-NAME"
}

// pongWaiter receives whether a ping was answered.
type pongWaiter chan bool

// Result implements session.Waiter.
func (w pongWaiter) Result(*session.Session, uint64, []byte) { w <- true }

// Lost implements session.Waiter.
func (w pongWaiter) Lost(*session.Session, uint64, error) { w <- false }

func (w *Watcher) answers(ctx context.Context, s *session.Session) bool {
	id, pong := w.CallID.Add(1), make(pongWaiter, 1)
	if s.StartPing(id, pong) != nil {
		return false
	}
	select {
	case ok := <-pong:
		return ok
	case <-ctx.Done():
		s.Forget(id)
		return false
	}
}
