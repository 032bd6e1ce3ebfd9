package agent

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/release"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// Link is the agent's side of one session with an overlord. It implements session.Handler.
type Link struct {
	agent   *Agent
	ctx     context.Context //nolint:containedctx // of Serve: handlers are given none
	session *session.Session
	peer    string    // the overlord's name, once HELLO was exchanged
	opened  bool      // HELLO was exchanged; read when Serve has returned
	since   time.Time // when the overlord's HELLO came
	birth   time.Time // of this machine's journal, from the overlord's HELLO; zero: none was sent
	wg      sync.WaitGroup

	onOpen func(overlord string) // It may be nil.

	life    context.Context //nolint:containedctx // It ends with the session, and Send is given none.
	endLife context.CancelFunc

	offered string // digest of the last announced offer; after HELLO only sendOffer uses it

	// answers is a semaphore for building and sending answers that may be large.
	answers chan struct{}

	attaches sync.Map // attaches has the context.CancelFunc of each session.attach in progress, by its id.

	gate     sync.Mutex // held while a call is accepted
	doubted  bool       // birth was refused as implausible; guarded by gate after HELLO
	replaced bool       // a newer session has replaced this one; guarded by gate

	mu    sync.Mutex
	calls map[uint64]*Work // accepted and not answered
	asked int              // bytes of the session's own calls that are being answered
	audit error            // why the overlord's log is not accepted; nil: it is
	told  audit.Memories   // the memories last sent to the overlord; nil: it has not asked since HELLO
	skew  skew

	senders []*sender

	delegations map[uint64]*delegation // by call; of an embedded agent
	delegated   int                    // their total bytes
}

// Peer returns the overlord's name.
func (l *Link) Peer() string { return l.peer }

// Session returns the session.
func (l *Link) Session() *session.Session { return l.session }

// CheckAuditLog returns why the overlord's audit log is not accepted, or nil.
func (l *Link) CheckAuditLog() error { return l.view(l.agent.now()).audit }

// skew records the overlord's clock at HELLO.
type skew struct {
	theirs time.Time // zero: HELLO had no time
	at     time.Time // when HELLO came; only the monotonic reading is used
}

// of returns how far this machine's clock is ahead of the overlord's estimated clock.
func (k skew) of(now time.Time) time.Duration {
	if k.theirs.IsZero() {
		return 0
	}
	return now.Round(0).Sub(k.theirs.Add(time.Since(k.at)))
}

// hello builds our HELLO if peer is nil, and otherwise checks the overlord's.
func (l *Link) hello(s *session.Session, peer *fleetpb.Hello) (*fleetpb.Hello, error) {
	if peer == nil {
		mine := l.agent.hello(l.tellMemories())
		l.offered = string(mine.Offer)
		return mine, nil
	}
	l.peer, l.since = s.Peer().Name, time.Now()
	// The handshake checked this too, but the revocation list may have changed since.
	if err := l.agent.Admit(s.Peer(), s.PeerCert()); err != nil {
		return nil, err
	}
	if peer.TimeMs > 0 {
		l.skew = skew{theirs: time.UnixMilli(peer.TimeMs), at: time.Now()}
		if d := l.skew.of(l.agent.now()); skewed(d) {
			l.agent.log.Warn("this machine's clock differs from the overlord's; orders will be refused", "overlord",
				l.peer, "ahead", d.Round(time.Second).String())
		}
	}
	if len(peer.Revocations) > 0 {
		if _, err := l.agent.TakeRevocations(peer.Revocations); err != nil {
			l.agent.log.Error("revocation list refused", "overlord", l.peer, "error", err)
		} else if err := l.agent.Admit(s.Peer(), s.PeerCert()); err != nil {
			return nil, err
		}
	}
	l.agent.listLost.Store(false) // the overlord has sent its list, or has none
	if err := l.refuseUnsupported(peer.AgentVersion); err != nil {
		return nil, err
	}
	if peer.JournalBirthMs > 0 {
		l.birth = time.UnixMilli(peer.JournalBirthMs)
		l.takeBirth()
	}
	l.agent.takeSharers(l.peer, peer.Sharers)
	_ = l.takeHead(peer.LogHead) // l.audit keeps the error for this session's calls
	l.told = nil                 // empty memories would accept any log
	return nil, nil
}

// refuseUnsupported returns an error for an overlord from before release.Oldest, which would withhold rosters, stops
// and policies from this agent.
func (l *Link) refuseUnsupported(version string) error {
	if !release.IsUnsupported(version) {
		return nil
	}
	if l.agent.onUnsupported != nil {
		l.agent.onUnsupported(l.ctx)
	}
	return call.Errorf(call.Denied, "overlord/%s has version %.64q, but %s or later is required; upgrade it",
		l.peer, version, release.Oldest)
}

// ready is called when the session can be used.
func (l *Link) ready(s *session.Session) {
	if err := l.agent.attach(l); err != nil {
		s.Close(call.CodeOf(err), err.Error())
		return
	}
	// Another session may have brought a revocation list since HELLO. That cut only the sessions that were
	// attached at the time.
	if err := l.agent.Admit(s.Peer(), s.PeerCert()); err != nil {
		s.Close(call.CodeOf(err), err.Error())
		return
	}
	l.opened = true
	l.tellStatus()
	l.agent.log.Info("session opened", "overlord", l.peer, "address", s.RemoteAddr().String(), "dialled", s.Dialled())
	waiting := l.agent.waitingOf(l.peer)
	l.wg.Go(func() {
		// Announce waiting calls too: one may have been stopped while this machine was away.
		l.announce(append(waiting, l.agent.states.finished(l.peer, maxAnnounced)...))
	})
	l.send(l.agent.reports.offer, 0, nil) // it may have changed since HELLO
	l.send(l.agent.reports.refusal, 0, nil)
	if l.onOpen != nil {
		l.wg.Go(func() { l.onOpen(l.peer) })
	}
	l.startParts()
	if l.agent.host != nil {
		l.agent.host.Opened()
	}
}

// takeHead checks a head of the overlord's audit log, and keeps the outcome for this session.
//
// After this session sent its memories, another session may have brought a newer checkpoint, which the
// head cannot prove consistency with. So it is enough that the head continues the memories that were sent.
// A malicious overlord gains nothing from this, because it need not ask at all.
func (l *Link) takeHead(head *fleetpb.LogHead) error {
	err := l.agent.takeHead(l.peer, head)
	l.mu.Lock()
	told := l.told
	l.mu.Unlock()
	if err != nil && told != nil {
		if _, overtaken := told.Accept(head, l.agent.auditTrust(l.peer)); overtaken == nil {
			err = nil
		}
	}
	l.mu.Lock()
	before := l.audit
	l.audit = err
	l.mu.Unlock()
	switch {
	case err != nil:
		l.agent.log.Error("the overlord's audit log was refused; its orders will not run on this machine", "overlord",
			l.peer, "error", err)
	case before != nil:
		l.agent.log.Info("the overlord's audit log is accepted again", "overlord", l.peer)
	}
	return err
}

// tellMemories returns the remembered checkpoints, and notes that this session has sent them.
func (l *Link) tellMemories() audit.Memories {
	told := l.agent.remembered()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.told = told
	return told
}

// sendRefusal notifies the overlord if this machine refuses its orders. The overlord then shows its log
// again, perhaps with a better proof, and asks for the reason.
func (a *Agent) sendRefusal(ctx context.Context, l *Link) error {
	if l.CheckAuditLog() == nil && a.states.trouble() == nil {
		return nil
	}
	err := l.Ask(ctx, session.MethodRefused, nil, nil)
	if err != nil && ctx.Err() == nil {
		a.log.Debug("cannot notify the overlord that its orders are refused", "overlord", l.peer, "error", err)
	}
	return err
}

// view returns the session state that the verification of a call needs.
func (l *Link) view(now time.Time) sessionView {
	l.mu.Lock()
	defer l.mu.Unlock()
	return sessionView{audit: l.audit, skew: l.skew.of(now), peer: l.peer}
}

// Call implements session.Handler. Verification costs some 60 µs on the reader. Anything slower runs on
// another goroutine.
func (l *Link) Call(s *session.Session, id uint64, c *fleetpb.Call) {
	if strings.HasPrefix(c.Method, "session.") {
		l.dispatch(id, c)
		return
	}
	l.gate.Lock()
	defer l.gate.Unlock()
	if l.replaced {
		return // the overlord asks on the newer session
	}
	a := l.agent
	now := a.now()
	if a.states.Birth().IsZero() {
		l.takeBirth()
	}
	d, err := a.verifier.verify(c, l.view(now), now)
	if err == nil {
		err = l.accept(id, c, d, now)
	}
	if code := call.CodeOf(err); d.order != nil && code != call.Busy && code != call.Unavailable { // Those come again.
		a.workers.noteArrival(d.order.Job)
	}
	if err != nil {
		if call.CodeOf(err) == call.Repeated {
			a.states.addSecondSender(d.order.Job, l.peer)
		}
		l.refuse(s, id, d, err, now)
	}
}

// accept claims the job and hands it to the worker pool.
func (l *Link) accept(id uint64, c *fleetpb.Call, d verdict, now time.Time) error {
	a := l.agent
	if a.IsBarred(l.peer, d.order.Job) {
		return errWithdrawnCall
	}
	if a.schedule != nil && d.order.Early(now) {
		c.Files = nil // The call is written to the disk, and its files are fetched when it runs.
		return a.schedule.accept(l, id, c, d)
	}
	// Check first, so that a busy machine does not use up the job's only try.
	if err := a.workers.room(d.operator); err != nil {
		return err
	}
	b := a.states.of(d.method.Effect())
	if err := b.Receive(d.order.Job, d.order.Expiry, l.peer, d.order.Method, now); err != nil {
		return err
	}
	w := &Work{
		link: l, overlord: l.peer, id: id, verdict: d, states: b, args: c.Args, stream: c.Stream,
		timeout: d.timeout, extendsDeadline: c.ExtendsDeadline, hint: c.Files,
		age: time.Duration(min(c.AgeUs, uint64(call.MaxLife.Microseconds()))) * time.Microsecond,
	}
	if c.AcceptedUs != 0 {
		w.setDue(c.AcceptedUs)
		sent := w.place.Accepted
		if c.Stream { // An overlord holds such an order until its time.
			sent = w.place.Due
		}
		w.markIfLate(now.Sub(sent) - l.view(now).skew)
	}
	l.remember(w)
	if err := a.submit(l.ctx, w); err != nil { // the queue is full of late work, or sessions raced for the last slot
		l.forget(id)
		b.Withdraw(d.order.Job)
		return err
	}
	return nil
}

// refuse answers a call that does not run, and logs and records it within the rate limit.
func (l *Link) refuse(s *session.Session, id uint64, d verdict, err error, now time.Time) {
	r := Failure(err)
	a := l.agent
	before, ok := a.own.wants(now)
	if ok {
		a.log.Info("call refused", "overlord", l.peer, "operator", d.operator, "line", d.line, "code", codeText(r), "detail", r.Detail, "not_told_before", before)
	}
	if !ok || a.own.log == nil {
		_ = s.Reply(id, r) // fails only if the session is over
		return
	}
	l.wg.Go(func() { // the record waits for the disk; the reader must not
		if err := a.own.refused(record(now, d, l.peer, r), before); err != nil {
			a.log.Error("cannot record the refused call in the audit log", "error", err)
		}
		_ = s.Reply(id, r)
	})
}

func (l *Link) remember(w *Work) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls == nil {
		l.calls = make(map[uint64]*Work)
	}
	l.calls[w.id] = w
}

func (l *Link) forget(id uint64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.calls, id)
	if len(l.calls) == 0 {
		l.calls = nil
	}
}

// Cancel implements session.Handler.
func (l *Link) Cancel(_ *session.Session, id uint64) {
	l.mu.Lock()
	w, d := l.calls[id], l.delegations[id]
	l.mu.Unlock()
	if d != nil {
		d.withdraw(ErrWithdrawn)
		return
	}
	if w == nil {
		l.cancelAttach(id)
		return // answered already, or one of the session's own
	}
	l.wg.Go(func() { l.agent.cancel(w) }) // its result may wait for the disk
}

// Ack implements session.Handler.
func (l *Link) Ack(_ *session.Session, _ uint64, m *fleetpb.Ack) {
	if m.State == fleetpb.Ack_BACKLOG {
		l.expectBacklog(m)
	}
	if m.State != fleetpb.Ack_STORED {
		return
	}
	for _, job := range parseJobs(m.Jobs) {
		if k := l.statesOfOwnJob(job); k != nil {
			k.Release(job)
		}
	}
}

// parseJobs leaves out what is no job id.
func parseJobs(ids [][]byte) (jobs []call.JobID) {
	for _, id := range ids {
		if len(id) == len(call.JobID{}) {
			jobs = append(jobs, call.JobID(id))
		}
	}
	return jobs
}

// Open implements session.Handler. The only stream that an overlord opens carries an order to a
// sub-overlord.
func (l *Link) Open(_ *session.Session, st *session.Stream) { l.openedOrder(st) }

// Closed implements session.Handler.
func (l *Link) Closed(_ *session.Session, err error) {
	l.mu.Lock()
	l.endLife()
	l.mu.Unlock()
	l.agent.detach(l)
	if call.CodeOf(err) == call.Revoked && !l.agent.Connected(l.peer) { // Either side may be the revoked one.
		l.agent.Dismiss(l.peer, truncate.Line(call.DetailOf(err), maxDetail))
	}
	l.tellStatus()
	l.agent.log.Info("session closed", "overlord", l.peer, "reason", err.Error())
}

// checkpoint checks a head that came after HELLO, if there is one, and returns the remembered checkpoints.
func (l *Link) checkpoint(args []byte) (any, error) {
	var in session.CheckpointArgs
	if err := DecodeArgs(args, &in); err != nil {
		return nil, err
	}
	if len(in.Head) > 0 {
		head := new(fleetpb.LogHead)
		if err := proto.Unmarshal(in.Head, head); err != nil {
			return nil, call.Errorf(call.Invalid, "head: %v", err)
		}
		if err := l.takeHead(head); err != nil {
			return nil, err
		}
	}
	out := session.CheckpointResult{Checkpoints: l.tellMemories().Notes(), TimeMs: l.agent.now().UnixMilli()}
	if err := l.agent.states.trouble(); err != nil {
		out.Refuses = err.Error()
	}
	return out, nil
}

// millis converts a peer's milliseconds, capped at call.MaxLife.
func millis(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(call.MaxLife/time.Millisecond))) * time.Millisecond
}

// StatusConnected is the prefix of the status of an agent that has a session.
const StatusConnected = errtext.Connected

func (l *Link) tellStatus() {
	switch a := l.agent; {
	case a.status == nil:
	case a.Connected(l.peer):
		a.status(StatusConnected + l.peer)
	default:
		a.status("no session with " + l.peer)
	}
}
