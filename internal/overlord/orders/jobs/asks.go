package jobs

import (
	"encoding/json"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/target"
)

// maxTold bounds a machine's JSON answer to a query, in bytes. It fits maxResult bytes of escaped output.
const maxTold = session.MaxCallOutput

// maxFinished is how many jobs of one ACK FINISHED are read. A minion sends no more than that after HELLO.
const maxFinished = 4000

// maxFinishing bounds the finished jobs, of all machines, that wait for a store lookup: a fleet may
// reconnect at once.
const maxFinishing = 1 << 16

// question is a query to one machine about its call. It is the session.Waiter for the answer.
type question struct {
	r       *Running
	machine string
	number  uint64 // job.Answer.Number
	id      uint64 // call id of the query
	session *session.Session
	birth   time.Time // of the machine's journal

	isHandedOver bool // isHandedOver reports whether the machine has announced a restart for this call.
}

// newCallID returns an id for resending a machine's call. A result under the job's first id still counts.
func (r *Running) newCallID(s *session.Session, machine string) uint64 {
	id := r.jm.CallID.Add(1)
	r.mu.Lock()
	if r.again == nil {
		r.again = make(map[string]uint64)
	}
	old := r.again[machine]
	r.again[machine] = id
	r.mu.Unlock()
	r.jm.Table.rename(r, old, id)
	if old != 0 {
		s.Forget(old)
		r.jm.outputs.forget(old)
	}
	return id
}

// idOf returns the id under which a machine's call was last sent.
func (r *Running) idOf(machine string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id, ok := r.again[machine]; ok {
		return id
	}
	return r.id
}

// forgetIDs drops everything that is registered under the job's call ids.
func (r *Running) forgetIDs() {
	r.mu.Lock()
	again, asks := r.again, r.asks
	r.again, r.asks = nil, nil
	r.mu.Unlock()
	r.jm.outputs.forget(r.id)
	for machine, id := range again {
		for _, s := range r.jm.Fleet.AllSessionsOf(machine) {
			s.Forget(id)
		}
		r.jm.Table.rename(r, id, 0)
		r.jm.outputs.forget(id)
	}
	for _, a := range asks {
		a.drop()
	}
	r.jm.Table.rename(r, r.id, 0)
}

// Ask implements job's wire.
func (r *Running) Ask(machine string, number uint64, cancel bool) error {
	s, birth := r.jm.Fleet.Journal(machine)
	if s == nil {
		return call.Errorf(call.NoSession, "%s", r.jm.Fleet.WhyAway(machine))
	}
	args, err := json.Marshal(session.JobArgs{Job: r.Run.Plan.Order.Job.String(), Cancel: cancel})
	if err != nil {
		return call.Errorf(call.Internal, "encode the request: %v", err)
	}
	body, err := proto.Marshal(&fleetpb.Call{Method: session.MethodJob, Args: args})
	if err != nil {
		return call.Errorf(call.Internal, "encode the request: %v", err)
	}
	a := &question{r: r, machine: machine, number: number, id: r.jm.CallID.Add(1), session: s, birth: birth}
	_, a.isHandedOver = r.jm.restarts.Load(nameRestart(r.Run.Plan.Order.Job.String(), machine))
	if r.jm.Fleet.MayHaveTwin(machine) {
		r.jm.Background.Go(func() { a.askTwins(args) })
		return nil
	}

	r.mu.Lock()
	if r.asks == nil {
		r.asks = make(map[string]*question)
	}
	old := r.asks[machine]
	r.asks[machine] = a
	r.mu.Unlock()
	if old != nil {
		old.drop()
	}
	r.jm.Table.addQuestion(a)
	if err := s.Start(a.id, a, body); err != nil {
		a.done()
		return err
	}
	return nil
}

// Stored implements job's wire.
func (r *Running) Stored(machines []string) {
	for _, s := range r.jm.Fleet.AllSessionsOf(machines...) {
		if r.unheard[s.Peer().Name] {
			r.jm.collectLate(s, r.Run.Plan.ID, r.Run.Plan.Order.Job)
		} else {
			s.Acknowledge(r.Run.Plan.Order.Job)
		}
	}
}

// done unregisters a question that is answered or abandoned.
func (a *question) done() {
	a.r.jm.Table.removeQuestion(a)
	a.r.jm.outputs.forget(a.id)
	a.r.mu.Lock()
	defer a.r.mu.Unlock()
	if a.r.asks[a.machine] == a {
		delete(a.r.asks, a.machine)
	}
}

// drop abandons a question whose answer is no longer wanted.
func (a *question) drop() {
	a.session.Forget(a.id)
	a.done()
}

// Result implements session.Waiter.
func (a *question) Result(s *session.Session, _ uint64, body []byte) {
	p, err := session.DecodeResult(body)
	switch {
	case err != nil:
		s.Close(call.Invalid, err.Error())
		a.tell(nil, call.Errorf(call.SessionLost, "%v", err))
	case p.Code != 0:
		a.tell(nil, &call.Error{Code: call.Code(p.Code), Node: a.machine, Detail: p.Detail})
	case p.OutputStream != 0:
		go a.awaitOutput(p.OutputStream) // ends with the session
	default:
		a.tell(p.Output, nil)
	}
}

// Lost implements session.Waiter.
func (a *question) Lost(_ *session.Session, _ uint64, err error) { a.tell(nil, err) }

func (a *question) awaitOutput(stream uint64) {
	out, err := a.r.jm.outputs.wait(a.session, a.id, stream)
	if err != nil && !errors.Is(err, errTooLong) {
		err = call.Errorf(call.SessionLost, "its response was incomplete: %v", err)
	}
	a.tell(out, err)
}

func (a *question) tell(doc []byte, err error) {
	a.done()
	a.r.Run.DeliverAnswer(a.machine, a.answer(doc, err))
}

// answer decodes a machine's answer. An unreadable one becomes the call's final result.
func (a *question) answer(doc []byte, err error) job.Answer {
	out := job.Answer{Number: a.number, Birth: a.birth, Err: err}
	if err != nil && !errors.Is(err, errTooLong) {
		return out
	}
	var p session.JobResult
	if err == nil {
		err = json.Unmarshal(doc, &p)
	}
	if err == nil && len(p.Output) > maxResult {
		err = errTooLong
	}
	switch {
	case err == nil && p.State == session.JobNone && a.isHandedOver:
		out.State = job.Running // followRestarts finishes the call.
	case err == nil && p.State == session.JobNone:
		out.State = job.None
	case err == nil && p.State == session.JobRunning:
		out.State = job.Running
		a.r.waits.set(a.machine, p.WaitsFor, nil)
		if p.HasWaited {
			a.r.Run.NoteWaited(a.machine)
		}
	case err == nil && p.State == session.JobFinished:
		out.State = job.Finished
		out.Result = a.r.Run.NameTimeout(job.FromMachine(call.Result{
			Code: call.Code(p.Code), Detail: truncate.Bytes(p.Detail, session.MaxDetail), Output: p.Output, Took: job.Micros(p.TookUs),
		}))
	default:
		out.Err, out.State = nil, job.Finished
		out.Result = newUnreadable(a.machine)
	}
	return out
}

// opened accepts the stream that carries a long answer.
func (a *question) opened(s *session.Session, st *session.Stream) {
	if s != a.session || st.Name() != "result" {
		st.CloseWithReason("no such stream")
		return
	}
	a.r.jm.outputs.expect(s, st, maxTold)
}

// takeFinished handles a minion's list of jobs whose results it holds. It fetches the pending and late
// results, and lets the minion discard the others.
func (jm *Manager) takeFinished(s *session.Session, jobs [][]byte) {
	var kept []call.JobID   // These results stay on the machine during the hold.
	var closed []call.JobID // or run by another host, if one has taken over
	for i, b := range jobs {
		if len(b) != len(call.JobID{}) || i >= maxFinished {
			break
		}
		id := call.JobID(b)
		jm.tellWaiting(s, id)
		switch r := jm.Table.awaiting(id, s.Peer().Name); {
		case jm.isLeftOnMachine(r):
			kept = append(kept, id)
		case !jm.mayDiscardResult(r, s.Peer().Name):
			if r != nil {
				r.Run.Finishing(s.Peer().Name)
			}
		default:
			closed = append(closed, id)
		}
	}
	jm.fetchHeldCleanups(s, kept)
	if len(closed) == 0 || !jm.finishing.TryAcquire(int64(len(closed))) { // the machine repeats the list in its next session
		return
	}
	jm.Background.Go(func() {
		defer jm.finishing.Release(int64(len(closed)))
		if err := jm.Storage.CheckLease(jm.Life); err != nil {
			jm.Log.Debug("cannot tell the machine to discard its results", "machine", s.Peer().Name, "error", err)
			return
		}
		for _, id := range closed {
			jm.takeClosed(s, id)
		}
	})
}

// takeClosed handles a job that a machine has announced although its result is stored.
func (jm *Manager) takeClosed(s *session.Session, id call.JobID) {
	name := s.Peer().Name
	givenUp, late, err := jm.Storage.DB.Unheard(jm.Life, id)
	var j store.Job
	if err == nil {
		j, err = jm.Storage.DB.Job(jm.Life, id)
	}
	switch {
	case target.Contains(givenUp, name) && !target.Contains(late, name):
		if jm.stops.reasonFor(id, name) == nil {
			jm.reviewClosed(j, name)
			jm.tellWaiting(s, id)
		}
		jm.collectLate(s, id, id)
	case errors.Is(err, store.ErrNotFound):
		if jm.fetchLostCleanup(s, id) == nil { // Otherwise the next session announces the job again.
			s.Acknowledge(id)
		}
	case err == nil:
		jm.stopRepeat(s, j.Order)
		s.Acknowledge(id)
	}
}

// mayDiscardResult reports whether a machine may discard its result; r is nil if the job is not open. It may not
// while the audit log has a problem: the store may be an old copy that lacks recent jobs, and an operator
// may yet restore the newer one.
func (jm *Manager) mayDiscardResult(r *Running, machine string) bool {
	if r != nil {
		return r.Run.Kept(machine)
	}
	return jm.resumed.Load() && jm.Storage.IsSound()
}
