package overlord

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apierr"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/truncate"
)

// Limits of what minions ask for over their sessions.
const (
	maxFacts   = 256 << 10 // bytes of JSON
	minionCall = 30 * time.Second
)

// answer returns our HELLO to a minion's: a newer revocation list, and the audit
// log's head with the proof that it continues what the minion remembers.
func (o *Overlord) answer(s *session.Session, hello *fleetpb.Hello) (*fleetpb.Hello, error) {
	out := &fleetpb.Hello{AgentVersion: o.cfg.Version, TimeMs: time.Now().UnixMilli()}
	if len(hello.JournalId) > 0 { // it holds to the first one that it is told
		out.JournalBirthMs = birthOf(hello, time.Now()).UnixMilli()
	}
	list := o.revoked()
	out.RevocationNumber = list.Number()
	if hello.RevocationNumber < list.Number() {
		out.Revocations = o.revokedBytes()
	}
	if hello.RevocationNumber > list.Number() { // the store is an older copy, or the machine lies
		o.log.Error("a minion has a newer revocation list than there is here: it takes none from us", "machine", s.Peer().Name,
			"its_number", hello.RevocationNumber, "number", list.Number(), "next", "after a restore, revoke again what was revoked since the back-up")
	}
	head, err := o.storage.head(o.life, s.Peer().Name, hello.Checkpoints)
	if err != nil {
		return nil, err
	}
	out.LogHead = head
	return out, nil
}

// birthOf returns when a minion's journal began, by an overlord's clock: now, if
// no overlord has seen it before.
func birthOf(hello *fleetpb.Hello, now time.Time) time.Time {
	if hello.JournalBirthMs > 0 {
		return time.UnixMilli(hello.JournalBirthMs)
	}
	return now
}

// ready registers a session: HELLOs have been exchanged.
func (o *Overlord) ready(s *session.Session) {
	peer := s.Peer()
	var reason string
	var revoked bool // since the handshake
	old := o.fleet.join(s, time.Now(), func() bool {
		reason, revoked = o.peerRevoked(s)
		return revoked
	})
	if revoked {
		s.Close(call.Revoked, "the certificate was revoked: "+reason)
		return
	}
	if old != nil {
		o.background.Go(func() { o.retire(old, s) })
	}
	o.fleet.parted(s.PeerHello().FormerName)
	o.rules.changed.Store(true)
	for _, r := range o.jobs.all() {
		r.run.Arrived(peer.Name)
	}
	if st, ok := o.fleet.look(peer.Name); ok && st.refusal.doubtful() {
		o.askAgain(s)
	}
	o.cluster.look()
	o.candidates.arrived(s)
	o.catalogue.arrived(s)
	o.log.Info("minion connected", "machine", peer.Name, "address", s.RemoteAddr().String(), "agent", s.PeerHello().AgentVersion)
	o.background.Go(func() {
		if err := o.storage.arrived(o.life, s); err != nil {
			o.log.Warn("presence not stored", "machine", peer.Name, "error", err)
		}
		if s.Err() != nil { // its end may have been stored first
			o.presence.left(peer.Name)
		}
	})
}

// handler receives what minions send on their own account.
type handler struct{ o *Overlord }

// Call implements session.Handler.
func (h handler) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	o := h.o
	switch c.Method {
	case session.MethodClusterData:
		h.clusterData(s, id, c)
		return
	case session.MethodBlob:
		h.blob(s, id, c)
		return
	case session.MethodProvisionFile:
		h.provisionFile(s, id, c)
		return
	}
	if !o.fleet.mayAsk(s.Peer().Name, time.Now()) {
		h.reply(s, id, nil, call.Errorf(call.Busy, "this machine asks too often; at most %d times at once and once in %s", askBurst, askEvery))
		return
	}
	if !o.minionCalls.TryAcquire(1) {
		h.reply(s, id, nil, call.Errorf(call.Busy, "too many requests of minions at once"))
		return
	}
	o.background.Go(func() {
		defer o.minionCalls.Release(1)
		ctx, cancel := context.WithTimeout(o.life, timeFor(c.TimeoutMs))
		defer cancel()
		out, err := o.minionAsks(ctx, s, c)
		h.reply(s, id, out, err)
	})
}

// timeFor returns how long a request of a peer may take that waits for so many
// milliseconds (zero: it did not say): a little less, so that it is told what was
// late when others have to be asked.
func timeFor(ms uint64) time.Duration {
	const margin = 20 * time.Millisecond
	if ms == 0 || ms > uint64(minionCall/time.Millisecond) {
		return minionCall
	}
	return max(time.Duration(ms)*time.Millisecond-margin, time.Millisecond)
}

func (h handler) reply(s *session.Session, id uint64, out any, err error) {
	r := &fleetpb.Result{Code: uint32(call.CodeOf(err))}
	if err != nil {
		e, internal := apierr.ToPeer(err)
		r.Detail = e.Message()
		if internal {
			h.o.log.Error("request of a minion failed", "machine", s.Peer().Name, "error", err)
		}
	} else if r.Output, err = json.Marshal(out); err != nil {
		r.Code = uint32(call.Internal)
	}
	if err := s.Reply(id, r); err != nil {
		h.o.log.Debug("reply not sent", "machine", s.Peer().Name, "error", err)
	}
}

// minionAsks carries out one of the few methods that minions may call.
func (o *Overlord) minionAsks(ctx context.Context, s *session.Session, c *fleetpb.Call) (any, error) {
	switch c.Method {
	case session.MethodFacts:
		var doc map[string]json.RawMessage
		if len(c.Args) > maxFacts || json.Unmarshal(c.Args, &doc) != nil {
			return nil, call.Errorf(call.Invalid, "facts are a JSON object of at most %d bytes", maxFacts)
		}
		defer o.rules.changed.Store(true) // live groups may ask for facts
		return struct{}{}, o.storage.facts(ctx, s.Peer().Name, c.Args)
	case session.MethodRecords:
		return o.minionRecords(ctx, s.Peer().Name, c.Args)
	case session.MethodEvents:
		return o.events.take(ctx, s.Peer(), c.Args)
	case session.MethodOffer:
		var in session.OfferArgs
		if err := json.Unmarshal(c.Args, &in); err != nil {
			return nil, call.Errorf(call.Invalid, "arguments: %v", err)
		}
		return struct{}{}, o.catalogue.learn(ctx, s, in.Digest)
	case session.MethodRefused:
		o.askAgain(s)
		return struct{}{}, nil
	case session.MethodGrant:
		return o.passedUp(ctx, s, c.Args)
	case session.MethodOrders:
		return o.ordersOver(ctx, s, c.Args)
	case session.MethodRevoke:
		return o.revokeBelow(ctx, s, c.Args)
	case session.MethodRecover:
		return o.recoverBelow(ctx, s, c.Args)
	case session.MethodReconnect:
		return struct{}{}, o.dialAgain(ctx, s.Peer().Name)
	case session.MethodRenew:
		var m session.RenewArgs
		if err := json.Unmarshal(c.Args, &m); err != nil {
			return nil, call.Errorf(call.Invalid, "arguments: %v", err)
		}
		chain, err := o.registrar.Renew(ctx, enrol.Peer{Identity: s.Peer(), Cert: s.PeerCert()}, m.CSR)
		return session.RenewResult{Chain: chain}, err
	}
	return nil, call.Errorf(call.NotFound, "minions may not call %q", c.Method)
}

// Cancel implements session.Handler. What minions ask for is short.
func (h handler) Cancel(*session.Session, uint64) {}

// Ack implements session.Handler.
func (h handler) Ack(s *session.Session, id uint64, a *fleetpb.Ack) {
	if a.State == fleetpb.Ack_FINISHED {
		h.o.finished(s, a.Jobs)
		return
	}
	if c := h.o.jobs.hop(id); c != nil && c.session == s && a.State == fleetpb.Ack_ENDING {
		c.r.run.Ending(c.hop)
	}
	if r := h.o.jobs.call(id); r != nil {
		switch a.State {
		case fleetpb.Ack_RECEIVED:
			r.run.Progress(s.Peer().Name, call.Received)
		case fleetpb.Ack_ENDING:
			if r.run.Awaits(s.Peer().Name) {
				r.run.Ending(s.Peer().Name)
			}
		case fleetpb.Ack_STARTED:
			r.run.Progress(s.Peer().Name, call.Started)
		}
	}
}

// Open implements session.Handler.
func (h handler) Open(s *session.Session, st *session.Stream) {
	if r := h.o.jobs.call(st.CallID()); r != nil {
		r.opened(s, st)
	} else if a := h.o.jobs.ask(st.CallID()); a != nil {
		a.opened(s, st)
	} else if c := h.o.jobs.hop(st.CallID()); c != nil {
		c.opened(s, st)
	} else {
		st.CloseWithReason("no such call")
	}
}

// Closed implements session.Handler.
func (h handler) Closed(s *session.Session, err error) {
	o := h.o
	o.outputs.drop(s)
	reason := "disconnected"
	if err != nil {
		reason = "disconnected: " + err.Error()
	}
	if o.fleet.leave(s, time.Now(), whyAway(err)) {
		o.presence.left(s.Peer().Name)
		o.log.Info("minion disconnected", "machine", s.Peer().Name, "reason", reason)
		o.dialer.look()
	}
}

// peerRevoked reports whether today's list names a session's peer, or the CA that
// signed it.
func (o *Overlord) peerRevoked(s *session.Session) (reason string, revoked bool) {
	certs := []*x509.Certificate{s.PeerCert()}
	if issuer := o.keys.issuerOf(s.PeerCert()); issuer != nil {
		certs = append(certs, issuer)
	}
	return o.isRevoked(certs...)
}

// listEvery is the least time between two revocation lists that sessions are sent: each
// boot of a node that boots into memory makes another.
const listEvery = time.Second

// listing is the sending of revocation lists.
type listing struct {
	waiting atomic.Bool // somebody will send the newest
	mu      sync.Mutex  // held by who does
	last    time.Time   // when that was done; covered by mu
	keeping sync.Mutex  // held while the list is written beside the store
}

// pushRevocations cuts the sessions that the list in force names, at once, and has all
// others sent the list: at once, too, unless that was done just before.
func (o *Overlord) pushRevocations() {
	o.cutRevoked()
	if !o.lists.waiting.CompareAndSwap(false, true) {
		return
	}
	o.lists.mu.Lock()
	defer o.lists.mu.Unlock()
	timer := time.NewTimer(time.Until(o.lists.last.Add(listEvery)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-o.life.Done():
		return
	}
	o.lists.waiting.Store(false) // before the list is read: one that comes now is sent next
	send, err := o.listCall()
	if err != nil {
		o.log.Error("encode revocation list", "error", err)
		return
	}
	for _, s := range o.fleet.all() {
		if err := send(s); err != nil {
			o.log.Debug("revocation list not sent", "machine", s.Peer().Name, "error", err)
		}
	}
	o.lists.last = time.Now()
}

// cutRevoked ends the sessions that the list in force names.
func (o *Overlord) cutRevoked() {
	for _, s := range o.fleet.all() {
		reason, yes := o.peerRevoked(s)
		if !yes {
			continue
		}
		if s.Peer().Role == pki.Overlord { // so that its machines learn it; one that is hostile keeps it from them
			if send, err := o.listCall(); err == nil {
				_ = send(s) // an error: it is gone
			}
		}
		s.Close(call.Revoked, "the certificate was revoked: "+reason)
	}
}

// listCall returns what sends the list in force on a session.
func (o *Overlord) listCall() (send func(*session.Session) error, err error) {
	args, err := json.Marshal(session.RevocationsArgs{List: o.revokedBytes()})
	if err != nil {
		return nil, err
	}
	body, err := proto.Marshal(&fleetpb.Call{Method: session.MethodRevocations, Args: args})
	id := o.callID.Add(1)
	return func(s *session.Session) error { return s.Start(id, listSent{o}, body) }, err
}

// listSent waits for a minion to take a revocation list.
type listSent struct{ o *Overlord }

// Result implements session.Waiter.
func (w listSent) Result(s *session.Session, _ uint64, body []byte) {
	if why := notTaken(body); why != "" {
		w.o.log.Error("a minion does not take the revocation list", "machine", s.Peer().Name, "why", why)
	}
}

// Lost implements session.Waiter.
func (listSent) Lost(*session.Session, uint64, error) {}

// notTaken says why a minion did not take what it was sent; empty: it did.
func notTaken(body []byte) string {
	var r fleetpb.Result
	switch err := proto.Unmarshal(body, &r); {
	case err != nil:
		return "its answer cannot be read"
	case r.Code != 0:
		return truncate.Bytes(call.Code(r.Code).String()+": "+r.Detail, 300)
	}
	return ""
}
