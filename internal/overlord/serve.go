package overlord

import (
	"context"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/wire/session"
)

// answerHello builds the reply to a minion's HELLO. It carries the revocation list if ours is newer, and the
// audit log's head with a proof that it extends the minion's checkpoint.
func (o *Overlord) answerHello(s *session.Session, hello *fleetpb.Hello) (*fleetpb.Hello, error) {
	if err := o.presence.RefuseUnsupported(s); err != nil {
		return nil, err
	}

	out := &fleetpb.Hello{AgentVersion: o.Config.Version, TimeMs: time.Now().UnixMilli()}
	if len(hello.JournalId) > 0 { // the minion keeps the first birth time that it gets
		out.JournalBirthMs = sessiontable.JournalBirth(hello, time.Now()).UnixMilli()
	}
	head, err := o.Storage.Head(o.Life, s.Peer().Name, hello.Checkpoints)
	if err != nil {
		return nil, err
	}
	hello.Checkpoints = nil // The session keeps its HELLO, and these are its largest part.
	if err := o.checkNotRestarting(); err != nil {
		return nil, err
	}
	for _, part := range o.AllParts {
		if part.Admit == nil {
			continue
		}
		if err := part.Admit(o.Life, s); err != nil {
			return nil, err
		}
	}
	out.LogHead, out.RevocationNumber, out.Revocations = head, o.access.Revocations().Number(), o.recovery.ListFor(hello)
	return out, nil
}

// sessionReady registers a session after the HELLO exchange.
func (o *Overlord) sessionReady(s *session.Session) {
	peer := s.Peer()
	var reason string
	var revoked bool // since the handshake
	o.rosters.Learn(s, s.PeerHello().Roster)
	o.jobs.AnnounceBacklog(s) // No call may reach the peer before it.
	old := o.Fleet.Join(s, time.Now(), func() bool {
		reason, revoked = o.access.PeerRevoked(s)
		return revoked
	})
	if revoked {
		s.Close(call.Revoked, "the certificate was revoked: "+reason)
		return
	}
	o.Tasks.NoteChange()
	if old != nil {
		o.Background.Go(func() { o.presence.RetireSession(old, s) })
	}
	o.Fleet.CloneRenamed(s.PeerHello().FormerName)
	for _, part := range o.AllParts {
		if part.Arrived != nil {
			part.Arrived(s)
		}
	}
	o.Log.Info("minion connected", "machine", peer.Name, "address", s.RemoteAddr().String(), "agent", s.PeerHello().AgentVersion)
	o.Background.Go(func() {
		if err := o.Storage.Arrived(o.Life, s); err != nil {
			o.Log.Warn("cannot store that the machine is online", "machine", peer.Name, "error", err)
		}
		if s.Err() != nil { // the session's end may have been stored before its start
			o.presence.Left(peer.Name)
		}
	})
}

// handler receives the requests that minions start.
type handler struct{ o *Overlord }

// Call implements session.Handler.
func (h handler) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	o := h.o
	if reason, revoked := o.access.PeerRevoked(s); revoked { // Its session stays open while its work is stopped.
		o.Reply(s, id, nil, call.Errorf(call.Revoked, "the certificate was revoked: %s", reason))
		return
	}
	route := o.sessions.routes[c.Method]
	if route.Serve != nil {
		route.Serve(s, id, c)
		return
	}
	if !o.Fleet.AllowRequest(s.Peer().Name, route.Allowance, time.Now()) {
		o.Reply(s, id, nil, call.Errorf(call.Busy, "too many requests from this machine; try again in a few seconds"))
		return
	}
	if !o.sessions.requests.TryAcquire(1) {
		o.Reply(s, id, nil, call.Errorf(call.Busy, "too many requests from machines at once"))
		return
	}
	o.Background.Go(func() {
		defer o.sessions.requests.Release(1)
		ctx, cancel := context.WithTimeout(o.Life, requestTimeout(c.TimeoutMs))
		defer cancel()
		out, err := o.handleMinionCall(ctx, s, c)
		o.Reply(s, id, out, err)
	})
}

// requestTimeout returns the time limit for a request whose peer waits ms milliseconds (zero: unspecified). The
// limit is a little shorter, so that the peer still learns which further step timed out.
func requestTimeout(ms uint64) time.Duration {
	const margin = 20 * time.Millisecond
	if ms == 0 || ms > uint64(sessiontable.CallTimeout/time.Millisecond) {
		return sessiontable.CallTimeout
	}
	return max(time.Duration(ms)*time.Millisecond-margin, time.Millisecond)
}

// handleMinionCall carries out one of the few methods that minions may call.
func (o *Overlord) handleMinionCall(ctx context.Context, s *session.Session, c *fleetpb.Call) (any, error) {
	if route := o.sessions.routes[c.Method]; route.Answer != nil {
		return route.Answer(ctx, s, c.Args)
	}
	return nil, call.Errorf(call.NotFound, "machines may not call %q", c.Method)
}

// Cancel implements session.Handler. It does nothing, because minions' requests are short.
func (h handler) Cancel(*session.Session, uint64) {}

// Ack implements session.Handler.
func (h handler) Ack(s *session.Session, id uint64, a *fleetpb.Ack) { h.o.jobs.Ack(s, id, a) }

// Open implements session.Handler.
func (h handler) Open(s *session.Session, st *session.Stream) { h.o.jobs.OpenStream(s, st) }

// Closed implements session.Handler.
func (h handler) Closed(s *session.Session, err error) {
	o := h.o
	defer o.Tasks.NoteChange()
	o.jobs.SessionEnded(s)
	reason := "disconnected"
	if err != nil {
		reason = "disconnected: " + err.Error()
	}
	if o.Fleet.Leave(s, time.Now(), sessiontable.EndReason(err)) {
		o.presence.Left(s.Peer().Name)
		o.Log.Info("minion disconnected", "machine", s.Peer().Name, "reason", reason)
		o.sessions.dialer.Wake()
	}
}
