package jobs

import (
	"slices"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/backlog"
	"dominion/internal/work/job"
)

// maxAnnounced is the most jobs that one ACK names. Each may stand in both of its lists.
const maxAnnounced = 1500

// AnnounceBacklog tells peers which orders have waited for them. The jobs then send their calls in any order, and each
// machine sorts them.
func (jm *Manager) AnnounceBacklog(sessions ...*session.Session) {
	jm.announcing.Lock()
	isPartial := jm.fromParent.IsOpen(time.Now())
	jm.announcing.Unlock()
	jm.sendBacklog(sessions, isPartial, false)
}

// sendBacklog sends an empty list only with isUpdate, or to a sub-overlord, which waits for one after its start.
func (jm *Manager) sendBacklog(sessions []*session.Session, isPartial, isUpdate bool) {
	now := time.Now()
	due := slices.DeleteFunc(jm.Table.All(), func(r *Running) bool {
		p := r.Run.Plan
		mayBeQueued := p.Wait || await.Closed(r.Run.AnyWaited())
		return !mayBeQueued || p.Order.Early(now) || r.Run.Cancelled()
	})

	for _, s := range sessions {
		ack := listBacklog(due, s.Peer().Name)
		ack.Partial = ack.Partial || isPartial
		isNews := isUpdate || ack.Partial || len(ack.Jobs) > 0 || s.Peer().Role == pki.Overlord
		if isNews {
			_ = s.Ack(0, ack) // It fails only if the session is over.
		}
	}
}

func listBacklog(due []*Running, peer string) *fleetpb.Ack {
	ack := &fleetpb.Ack{State: fleetpb.Ack_BACKLOG}
	for _, r := range due {
		if ack.Partial = max(len(ack.Jobs), len(ack.JobsBelow)) == maxAnnounced; ack.Partial {
			break
		}

		id := r.Run.Plan.Order.Job[:]
		mayBeQueued := r.Run.Plan.Wait || r.Run.HasWaited(peer) // An agent that has restarted gets such a call again.
		if mayBeQueued && r.Run.Pending(peer) && r.Run.NextHop(peer) == peer {
			ack.Jobs = append(ack.Jobs, id)
		}
		if r.Run.Plan.Wait && r.Run.Routes.AwaitsHop(peer) {
			ack.JobsBelow = append(ack.JobsBelow, id)
		}
	}
	return ack
}

// ExpectFromParent takes the parent's list of the orders that have waited for this sub-overlord. Until they are all
// here, nobody knows which machines they concern, so every machine is told that more may come.
func (jm *Manager) ExpectFromParent(orders []call.JobID, isPartial bool) {
	jm.announcing.Lock()
	defer jm.announcing.Unlock()
	now := time.Now()
	wasOpen := jm.fromParent.IsOpen(now)
	unseen := slices.DeleteFunc(orders, func(order call.JobID) bool { return len(jm.Table.Of(order)) > 0 })
	jm.fromParent = *backlog.NewNotice(unseen, isPartial, now)
	jm.announced = *backlog.NewNotice(unseen, isPartial, now)
	if isOpen := jm.fromParent.IsOpen(now); isOpen || wasOpen {
		jm.sendBacklog(jm.Fleet.Sessions(), isOpen, true)
	}
}

// NoteFromParent notes that an order of the parent has become a job, or was refused.
func (jm *Manager) NoteFromParent(order call.JobID) {
	jm.announcing.Lock()
	defer jm.announcing.Unlock()
	now := time.Now()
	wasOpen := jm.fromParent.IsOpen(now)
	jm.fromParent.NoteArrival(order, now)
	if wasOpen && !jm.fromParent.IsOpen(now) {
		jm.sendBacklog(jm.Fleet.Sessions(), false, true)
	}
}

// isAwaitedByMachines reports whether the machines keep their newer work back until an order of the parent has come.
// They sort only late work by its time.
func (jm *Manager) isAwaitedByMachines(p *job.Plan) bool {
	isLate := p.Created.Sub(time.UnixMicro(p.DueUs)) > backlog.LateAfter
	jm.announcing.Lock()
	defer jm.announcing.Unlock()
	return isLate && jm.announced.IsOpen(time.Now()) && jm.announced.Names(p.Order.Job)
}
