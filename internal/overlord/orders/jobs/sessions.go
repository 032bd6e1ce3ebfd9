package jobs

import (
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

// Ack passes the progress that a machine reports to its job.
func (jm *Manager) Ack(s *session.Session, id uint64, a *fleetpb.Ack) {
	if a.State == fleetpb.Ack_FINISHED {
		jm.withdrawStrays(s, a.Jobs)
		jm.takeFinished(s, a.Jobs)
		return
	}
	if a.State == fleetpb.Ack_WAITS || a.State == fleetpb.Ack_WAITED {
		jm.takeWaits(s, id, a)
		return
	}
	if c := jm.Table.hop(id); c != nil && c.session == s && a.State == fleetpb.Ack_ENDING {
		c.r.Run.Ending(c.hop)
	}
	if r := jm.Table.call(id); r != nil {
		switch a.State {
		case fleetpb.Ack_RECEIVED:
			r.Run.Progress(s.Peer().Name, call.Received)
		case fleetpb.Ack_ENDING:
			if r.Run.Awaits(s.Peer().Name) {
				r.Run.Ending(s.Peer().Name)
			}
		case fleetpb.Ack_STARTED:
			r.Run.Progress(s.Peer().Name, call.Started)
		}
	}
}

// OpenStream gives a stream that a machine opened to the call that it belongs to.
func (jm *Manager) OpenStream(s *session.Session, st *session.Stream) {
	if r := jm.Table.call(st.CallID()); r != nil {
		r.opened(s, st)
	} else if a := jm.Table.question(st.CallID()); a != nil {
		a.opened(s, st)
	} else if c := jm.Table.hop(st.CallID()); c != nil {
		c.opened(s, st)
	} else {
		st.CloseWithReason("no such call")
	}
}

// Arrived tells the open jobs that a machine has a session.
func (jm *Manager) Arrived(machine string) {
	jm.tell(jm.stops.unconfirmed(func(_ *stop, peer string) bool { return peer == machine })...)
	for _, r := range jm.Table.All() {
		r.Run.Arrived(machine)
	}
}

// SessionEnded drops the partial outputs of a session.
func (jm *Manager) SessionEnded(s *session.Session) { jm.outputs.drop(s) }
