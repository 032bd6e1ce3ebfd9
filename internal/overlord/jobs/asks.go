package jobs

import (
	"encoding/json"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/job"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// maxTold bounds what a machine says about a job, in bytes of JSON: its output
// is in it, at most maxResult bytes, some of them perhaps escaped.
const maxTold = session.MaxCallOutput

// maxFinished is how many jobs in one ACK FINISHED are looked at; the minion
// says at most so many after HELLO.
const maxFinished = 4000

// maxFinishing bounds those of all machines that wait for the store: a whole fleet may come back at once.
const maxFinishing = 1 << 16

// question is a question to one machine about its call of a job. It is the
// session.Waiter of the answer.
type question struct {
	r       *Running
	machine string
	number  uint64 // job.Answer.Number
	id      uint64 // of the call that asks
	session *session.Session
	birth   time.Time // of the machine's journal
}

// newCallID returns an id for sending a machine its call once more. What comes for
// the one before is still taken.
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

// idOf returns the id with which a machine was sent its call last.
func (r *Running) idOf(machine string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id, ok := r.again[machine]; ok {
		return id
	}
	return r.id
}

// forgetIDs drops everything that is kept under ids of the job.
func (r *Running) forgetIDs() {
	r.mu.Lock()
	again, asks := r.again, r.asks
	r.again, r.asks = nil, nil
	r.mu.Unlock()
	r.jm.outputs.forget(r.id)
	for machine, id := range again {
		if s := r.jm.Fleet.Session(machine); s != nil {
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
		return call.Errorf(call.Internal, "encode the question: %v", err)
	}
	body, err := proto.Marshal(&fleetpb.Call{Method: session.MethodJob, Args: args})
	if err != nil {
		return call.Errorf(call.Internal, "encode the question: %v", err)
	}
	a := &question{r: r, machine: machine, number: number, id: r.jm.CallID.Add(1), session: s, birth: birth}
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
	for _, s := range r.jm.Fleet.SessionsOf(machines) {
		if r.unheard[s.Peer().Name] {
			r.jm.collectLate(s, r.Run.Plan.ID, r.Run.Plan.Order.Job)
		} else {
			s.Acknowledge(r.Run.Plan.Order.Job)
		}
	}
}

// done forgets a question that is answered, or will not be.
func (a *question) done() {
	a.r.jm.Table.removeQuestion(a)
	a.r.jm.outputs.forget(a.id)
	a.r.mu.Lock()
	defer a.r.mu.Unlock()
	if a.r.asks[a.machine] == a {
		delete(a.r.asks, a.machine)
	}
}

// drop withdraws a question: its answer is not wanted any more.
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
		err = call.Errorf(call.SessionLost, "its answer did not arrive whole: %v", err)
	}
	a.tell(out, err)
}

// tell passes the answer on.
func (a *question) tell(doc []byte, err error) {
	a.done()
	a.r.Run.Told(a.machine, a.answer(doc, err))
}

// answer reads what a machine said. What cannot be read is its last word.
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
	case err == nil && p.State == session.JobNone:
		out.State = job.None
	case err == nil && p.State == session.JobRunning:
		out.State = job.Running
	case err == nil && p.State == session.JobFinished:
		out.State = job.Finished
		out.Result = call.Result{
			Code: call.Code(p.Code), Detail: truncate.Bytes(p.Detail, session.MaxDetail), Output: p.Output, Took: job.Micros(p.TookUs),
		}
	default:
		out.Err, out.State = nil, job.Finished
		out.Result = call.Result{Code: call.Internal, Detail: "it sent a result that cannot be read"}
	}
	return out
}

// opened takes a stream that the machine opened for its answer.
func (a *question) opened(s *session.Session, st *session.Stream) {
	if s != a.session || st.Name() != "result" {
		st.CloseWithReason("no such stream")
		return
	}
	a.r.jm.outputs.expect(s, st, maxTold)
}

// takeFinished takes a minion's word that results of jobs wait with it: those that
// are awaited are asked for, as are late ones, and the others need not be kept.
func (jm *Manager) takeFinished(s *session.Session, jobs [][]byte) {
	var closed []call.JobID // or another host's, should that have taken over
	for i, b := range jobs {
		if len(b) != len(call.JobID{}) || i >= maxFinished {
			break
		}
		id := call.JobID(b)
		switch r := jm.Table.awaiting(id, s.Peer().Name); {
		case !jm.unwanted(r, s.Peer().Name):
			if r != nil {
				r.Run.Finishing(s.Peer().Name)
			}
		default:
			closed = append(closed, id)
		}
	}
	if len(closed) == 0 || !jm.finishing.TryAcquire(int64(len(closed))) { // the machine says it again in its next session
		return
	}
	jm.Background.Go(func() {
		defer jm.finishing.Release(int64(len(closed)))
		if err := jm.Storage.CheckLease(jm.Life); err != nil {
			jm.Log.Debug("results not given up", "machine", s.Peer().Name, "error", err)
			return
		}
		for _, id := range closed {
			switch givenUp, late, err := jm.Storage.DB.Unheard(jm.Life, id); {
			case target.Contains(givenUp, s.Peer().Name) && !target.Contains(late, s.Peer().Name):
				jm.collectLate(s, id, id)
			case err == nil || errors.Is(err, store.ErrNotFound):
				s.Acknowledge(id)
			}
		}
	})
}

// unwanted says that a machine need not keep its result of a job; r is nil when
// the job is not open. A store that is older than what machines remember does not
// know the jobs of the time between, and somebody may put the newer one back.
func (jm *Manager) unwanted(r *Running, machine string) bool {
	if r != nil {
		return r.Run.Kept(machine)
	}
	return jm.resumed.Load() && jm.Storage.AuditProblem() == ""
}
