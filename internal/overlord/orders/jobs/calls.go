package jobs

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/modules/metric"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/private"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
	"dominion/internal/work/schedules"
	"dominion/module"
	"dominion/rollout"
	"dominion/target"
)

// Limits on one call's output as it passes through the overlord.
const (
	maxResult   = 1 << 20 // bytes of one result; a longer one becomes an error result for its machine
	outputChunk = 32 << 10

	largeOutputChunk = 256 << 10 // replaces outputChunk for at most fewStreams
	fewStreams       = 32
)

// Running is an open job. It is the wire of its job.Run and the session.Waiter of its calls.
type Running struct {
	isHeldCopy bool // isHeldCopy marks the copy of a held job, which can be stopped but does not run.

	jm  *Manager
	Run *job.Run
	id  uint64 // of its calls, on every session

	Signer  *x509.Certificate // nil: the certificate cannot be parsed
	work    *recheck.Work
	sending sync.Mutex // held from the judge's answer until the call is written

	redactedBy atomic.Pointer[redactor] // This is set if audit redact met the job open.

	takesLargeOutput atomic.Bool // takesLargeOutput reports whether the watcher has asked for it. No parent does.

	live     chan<- *apipb.Output // to the one watcher of live output
	copied   files.JobFiles       // files that its machines may read; nil: none
	gone     chan struct{}        // closed when the watcher leaves; output is dropped from then on
	leaving  sync.Once            // closes gone
	forwards sync.WaitGroup       // goroutines that forward live output

	mu      sync.Mutex
	again   map[string]uint64             // by machine: the newest id of a resent call
	asks    map[string]*question          // by machine: the newest query
	ended   bool                          // no more streams are accepted
	streams map[streamKey]*session.Stream // live output, one stream per key; nil once ended

	steering sync.Mutex // held while an operator's pause or resume is stored
	unsent   unsent
	waits    waitTable
	offline  waitTable // offline has the times until which sub-overlords await their offline machines.

	unheard map[string]bool // machines that the job gave up on; owned by the goroutine of Run.Do
}

// streamKey names a stream of live output within its job.
type streamKey struct{ machine, name string }

// Send implements job's wire.
func (r *Running) Send(machine string, again bool, shared, part []byte) error {
	if r.finishIfRebooted(machine) {
		return nil
	}
	hint := r.copied.ForMachine(machine).LoadHint(r.Run.Plan)
	r.sending.Lock()
	defer r.sending.Unlock()
	if err := r.whyNot(machine); err != nil {
		return err
	}
	var sent bool
	err := r.jm.Fleet.WithSession(machine, func(s *session.Session) error {
		if err := cmp.Or(r.jm.checkSession(s), r.jm.Fleet.CloneError(machine)); err != nil {
			return err
		}
		if r.isHeldBack() {
			return job.ErrHeld
		}
		if r.claim(machine) != nil { // writeUnsent calls Run.Arrived when the call may be sent
			return errUnclaimed()
		}
		id := r.id
		if again { // a session accepts each id only once
			id = r.newCallID(s, machine)
		}
		sent = true
		return s.Start(id, r, shared, part, hint.ForCall(s))
	})
	if sent && call.CodeOf(err) == call.NoSession {
		return call.Errorf(call.NoSession, "the connection ended: %v", err)
	}
	return err
}

// Cancel implements job's wire.
func (r *Running) Cancel(machine string) {
	for _, s := range r.jm.Fleet.AllSessionsOf(machine) {
		if err := s.Cancel(r.idOf(machine), "withdrawn"); err != nil {
			r.jm.Log.Debug("cannot send the cancellation", "machine", machine, "error", err)
		}
	}
}

// Result implements session.Waiter.
func (r *Running) Result(s *session.Session, id uint64, body []byte) {
	r.jm.resultsTotal.Inc()
	machine := s.Peer().Name
	p, err := session.DecodeResult(body)
	if err != nil {
		r.Run.Deliver(newUnreadable(machine))
		s.Close(call.Invalid, err.Error())
		return
	}
	res := job.FromMachine(call.Result{
		Machine: machine, Code: call.Code(p.Code), Detail: p.Detail, Output: p.Output, Took: job.Micros(p.TookUs),
	})
	r.jm.AllParts.NoteAnswer(s, res.Code)
	res = r.Run.NameTimeout(res)
	if p.OutputStream == 0 {
		r.Run.Deliver(res)
		return
	}
	go r.awaitOutput(s, id, p.OutputStream, res) // one per call; ends with the session at the latest
}

func newUnreadable(machine string) call.Result {
	const detail = "it sent a result that cannot be read"
	return call.Result{Machine: machine, Code: call.Internal, Cause: call.Unreadable, Detail: detail}
}

// Lost implements session.Waiter.
func (r *Running) Lost(s *session.Session, _ uint64, err error) {
	r.Run.Lost(s.Peer().Name)
	r.jm.Log.Debug("session lost during a call", "machine", s.Peer().Name, "job", r.Run.Plan.ID.String(), "error", err)
}

// awaitOutput completes a result whose output comes as a stream. If it breaks off, the machine is queried.
func (r *Running) awaitOutput(s *session.Session, id, stream uint64, res call.Result) {
	out, err := r.jm.outputs.wait(s, id, stream)
	switch {
	case errors.Is(err, errTooLong):
		res.Code, res.Detail = call.Internal, "its output was rejected: "+err.Error()
		res.Cause = call.Unreadable
	case err != nil:
		r.jm.Log.Debug("the machine's output was incomplete", "machine", res.Machine, "error", err)
		r.Run.Lost(res.Machine)
		return
	}
	res.Output = out
	r.Run.Deliver(res)
}

// opened takes a stream that a minion opened for this job. It accepts one stream of each name
// while the machine's answer is pending.
func (r *Running) opened(s *session.Session, st *session.Stream) {
	machine := s.Peer().Name
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || !r.Run.Awaits(machine) {
		st.CloseWithReason("no response is expected from this machine")
		return
	}
	switch key := (streamKey{machine, st.Name()}); key.name {
	case "result":
		r.jm.outputs.expect(s, st, maxResult)
	case "stdout", "stderr":
		if r.streams[key] != nil {
			st.CloseWithReason("a stream with this name is already open")
			return
		}
		if r.streams == nil {
			r.streams = make(map[streamKey]*session.Stream)
		}
		r.streams[key] = st
		st.Accept()
		r.forwards.Go(func() { r.forward(machine, st) })
	default:
		st.CloseWithReason("no such stream")
	}
}

// forward passes live output to the watcher at the watcher's pace, or drops it if the watcher has left.
// A silent watcher counts as having left; see liveWatcher.
func (r *Running) forward(machine string, st *session.Stream) {
	r.jm.forwarding.Add(1)
	defer r.jm.forwarding.Add(-1)
	for {
		waiting := st.AwaitData()
		buf := make([]byte, max(min(waiting, r.limitOutputEvent()), 1)) // An empty Read would not report the end.
		n, err := st.Read(buf)
		if n > 0 {
			r.pass(&apipb.Output{Machine: machine, Stream: st.Name(), Data: buf[:n]})
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				r.jm.Log.Debug("live output ended", "machine", machine, "error", err)
			}
			return
		}
	}
}

// limitOutputEvent returns how many bytes of live output the next event may have. Large events save processor time, but
// each stream holds a few of them while its watcher is slow.
func (r *Running) limitOutputEvent() int {
	if !r.takesLargeOutput.Load() || r.jm.forwarding.Load() > fewStreams {
		return outputChunk
	}
	return largeOutputChunk
}

func (r *Running) pass(out *apipb.Output) {
	select {
	case r.live <- out:
	case <-r.gone:
	}
}

// WatcherLeft drops all further live output.
func (r *Running) WatcherLeft() { r.leaving.Do(func() { close(r.gone) }) }

// Unwatched is closed when the operator or the parent that sent the order no longer watches the job.
func (r *Running) Unwatched() <-chan struct{} { return r.gone }

// endStreams refuses new streams and ends those that are still open, whether or not their machine has
// answered. Data that has already arrived is still forwarded.
func (r *Running) endStreams() {
	r.mu.Lock()
	streams := r.streams
	r.ended, r.streams = true, nil
	r.mu.Unlock()
	for _, st := range streams {
		st.Abandon("the job has finished")
	}
}

// OutputDone returns a channel that is closed when all live output has been forwarded. Call it once the
// job is closed, because it refuses any further stream.
func (r *Running) OutputDone() <-chan struct{} {
	r.endStreams()
	done := make(chan struct{})
	go func() { // ends when the watcher has read the rest or left
		r.forwards.Wait()
		close(done)
	}()
	return done
}

// readRequest reads an operator's order. rules, if set, divides the machines into stages.
func (jm *Manager) readRequest(ctx context.Context, m *apipb.CallRequest, rules *rollout.Rules) (job.Request, error) {
	req := job.Request{Operator: caller.From(ctx).Name}
	var err error
	if req.Unknown, err = target.Unfold(m.Unknown); err != nil {
		return req, call.Errorf(call.Invalid, "unknown: %v", err)
	}
	if req.Continues, err = call.ParseJobID(m.Continues); err != nil && m.Continues != "" {
		return req, call.Errorf(call.Invalid, "continues: %v", err)
	}
	if req.Spec, err = job.SpecFromClient(m); err != nil {
		return req, err
	}
	if req.Whom, req.Scope, err = jm.routes.ScopeOf(m); err != nil {
		return req, err
	}
	visible := caller.ViewOf(ctx).Select(policy.Names, req.Unknown)
	req.Clashing, req.Undecided = jm.routes.ExplainUnknown(m, visible)
	if rules != nil {
		req.Rollout, err = jm.stagesOf(ctx, rules, req.Scope.Machines())
	}
	return req, err
}

// plan checks an order's identity, revocation, policy, method and arguments, and records denials in the
// audit log. The minions check everything again.
func (jm *Manager) plan(ctx context.Context, msg *apipb.CallRequest, rules *rollout.Rules) (*job.Plan, error) {
	req, err := jm.readRequest(ctx, msg, rules)
	if err != nil {
		return nil, err
	}
	p, err := jm.Methods.NewPlan(req)
	if err != nil {
		return nil, err
	}
	c := caller.From(ctx)
	if err := jm.access.VerifySigner(c, p); err != nil {
		jm.access.AuditDenied(ctx, c, p.Order.Method, p.Order.Job.String(), err.Error())
		return nil, err
	}
	if err := CheckExpiry(p.Order); err != nil {
		return nil, err
	}
	if schedules.IsRun(p.Order.Job) { // A machine's history would fold the order as a scheduled run.
		return nil, call.Errorf(call.Invalid, "the job ID %s is reserved for a scheduled run; use a UUIDv7",
			p.Order.Job)
	}
	m, ok := jm.Methods.Lookup(p.Order.Method)
	if !ok {
		return nil, call.Errorf(call.NotFound, "unknown method %q; see: dominion modules", p.Order.Method)
	}
	rights := p.PolicyRequest()
	rights.Who = c.Subject()
	if !c.Local {
		jm.targets.Records.RefreshForRights(ctx, rights, p.Tree.All())
	}
	if err := jm.access.AdmitOn(ctx, rights, p.Tree.All(), p.Order.Job.String()); err != nil {
		return nil, err
	}
	effect := m.Effect()
	if p.Steps != nil {
		if err := p.Steps.Check(); err != nil {
			return nil, private.Error(req.Salt, err)
		}
		effect = p.Steps.Effect
	}
	if err := jm.checkConfirmed(effect, p.Order); err != nil {
		jm.access.AuditDenied(ctx, c, p.Order.Method, p.Order.Job.String(), err.Detail)
		return nil, err
	}
	return p, private.Error(req.Salt, m.Validate(req.Args))
}

// checkConfirmed refuses an order that destroys, or changes many machines, unless it confirms their number.
func (jm *Manager) checkConfirmed(e module.Effect, order *call.Order) *call.Error {
	grave := e == module.Destroy || e == module.Change && order.Count > jm.Config.Guard
	if !grave || order.Confirmed == order.Count {
		return nil
	}
	return call.Errorf(call.Unconfirmed, "%s (effect: %s) on %d machines needs confirmation",
		order.Method, e, order.Count)
}

// begin starts a job for an operator. The job outlives the request and runs until it or the overlord ends.
func (jm *Manager) begin(ctx context.Context, p *job.Plan, live chan<- *apipb.Output) (*Running, error) {
	if err := jm.AllParts.Roster().AdmitOrder(ctx, p); err != nil {
		return nil, err
	}
	c := caller.From(ctx)
	return jm.Start(ctx, p, live, &auditpb.Record{
		Statement: p.Evidence,
		Actor:     c.Actor(), Action: "order", Subject: p.ID.String(),
		Detail: audit.OrderDetail(audit.AddLogin(p.Order.Method, c.Login), c.Address),
		Order: &auditpb.Order{
			Order: p.Signed.Order, Signature: p.Signed.Signature, OperatorCert: p.Signed.Cert,
			Names: p.Folded(), Unknown: target.Fold(p.Unknown),
		},
	})
}

// Start stores a planned job with its audit record, and starts it.
func (jm *Manager) Start(ctx context.Context, p *job.Plan, live chan<- *apipb.Output, rec *auditpb.Record) (*Running, error) {
	if err := jm.Table.reserve(jm.Config.MaxJobs, ticketOf(p)); err != nil {
		return nil, err
	}
	jm.files.AttachManifests(p)
	away := jm.Fleet.AwayOf(p)
	if err := jm.Storage.BeginJob(ctx, p, rec, audit.NewNote(jm.Methods.LineOf(p), p.Comment), away); err != nil {
		jm.Table.release(ticketOf(p))
		return nil, err
	}
	jm.ordersTotal.Inc()
	r := jm.newRunning(context.WithoutCancel(ctx), p, live)
	r.unsent.set(away)
	r.Inherit(p.Refused)
	jm.Table.add(r)
	jm.Background.Go(func() { jm.carryOut(r) })
	jm.AllParts.NoteJobStart(p.Order.Job)
	return r, nil
}

func (jm *Manager) newRunning(ctx context.Context, p *job.Plan, live chan<- *apipb.Output) *Running {
	verified, err := jm.Trust.VerifyRaw([][]byte{p.Signed.Cert}, time.Now()) // its cache saves parsing the certificate
	signer := verified.Leaf
	if err != nil { // expired, or damaged in the store; machines refuse such an order
		signer, _ = x509.ParseCertificate(p.Signed.Cert)
	}
	r := &Running{
		jm: jm, Signer: signer, Run: job.NewRun(p, &jm.shared, jm.Log), id: jm.CallID.Add(1), live: live,
		copied: jm.files.BeginAll(ctx, p), gone: make(chan struct{}),
	}
	if jm.predatesRestore(p) {
		r.Run.MarkRestored()
	}
	r.work = r.describeWork(ctx)
	return r
}

// carryOut runs a job and removes it from Table once it is closed. A job that a shutdown interrupts stays
// in Table; otherwise its machines would be told to discard their results.
func (jm *Manager) carryOut(r *Running) {
	id := r.Run.Plan.ID
	defer jm.removeCopies(r)
	defer r.copied.End()
	defer r.forgetIDs()
	defer r.endStreams()
	if err := r.Run.Do(jm.Life, r, jobKeeper{jm.Storage, r}); err != nil {
		jm.Log.Info("the job will continue at the next start", "job", id.String(), "why", err)
		return
	}
	if len(r.copied.Copies) > 0 {
		if counts := r.Run.Watch(math.MaxInt).Counts; counts.Answered == counts.Targeted {
			r.copied.Confirm(r.Run.Plan.Order.Job.String())
		}
		r.copied.Release(r.Run.Plan, jm.hasCopiedToClosed(id))
	}
	r.forget()
	jm.Table.remove(r)
	jm.redactAgain(r)
	r.sending.Lock() // A refusal that is under way adds its stop first.
	defer r.sending.Unlock()
	jm.stops.markClosed(id)
}

// forget removes the job's waiter from the sessions that did not answer.
func (r *Running) forget() {
	for _, s := range r.jm.Fleet.AllSessionsOf(r.Run.Plan.Own()...) {
		s.Forget(r.id)
	}
}

// busy reports whether the process should wait for the job before it ends. Terminals, tunnels and samples are cut.
func (r *Running) busy() bool {
	if stream.Opens(r.Run.Plan.Order.Method) || r.streamsSamples() {
		return false
	}
	return r.Run.Busy(func(machine string) bool { return r.jm.Fleet.Session(machine) != nil })
}

// streamsSamples reports whether the job only feeds the graphs of its watcher.
func (r *Running) streamsSamples() bool { return r.Run.Plan.Order.Method == metric.WatchMethod }

// FilesOf returns the files that the open jobs of an order let a peer read.
func (jm *Manager) FilesOf(order call.JobID, peer pki.Identity) (out []*files.Copy) {
	for _, r := range jm.Table.Of(order) {
		if r.Run.Awaits(peer.Name) {
			out = append(out, r.copied.ForMachine(peer.Name)...)
		}
		if peer.Role == pki.Overlord && r.Run.Routes.HasHop(peer.Name) {
			isBelow := func(machine string) bool { return r.Run.Routes.Through(machine, peer.Name) }
			out = append(out, r.copied.ForBranch(isBelow)...)
		}
	}
	return out
}

// ErrNotBegun is the error for an order that was withdrawn before a sub-overlord began it.
var ErrNotBegun = call.Errorf(call.Cancelled, "the order was withdrawn before it started on this overlord")

// CheckExpiry returns an error if an order has expired. Such an order must not begin: it may have run already,
// and its job may have been pruned from the store.
func CheckExpiry(order *call.Order) error {
	now := time.Now()
	if !now.After(order.Expiry.Add(call.Tolerance)) {
		return nil
	}
	return call.Errorf(call.Expired, "the order expired at %s, before it started on this overlord, whose clock "+
		"shows %s",
		order.Expiry.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}
