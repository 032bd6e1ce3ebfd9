package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/internal/work/journal"
	"dominion/internal/work/steps"
	"dominion/module"
)

// Limits of calls that end after a restart of the agent.
const (
	maxNotes   = 16               // at a time; there is one way to restart a machine
	resumeTime = 10 * time.Second // for a method to report its outcome; sessions wait meanwhile
)

// later holds the notes of such calls.
type later struct {
	mu    sync.Mutex
	notes map[string]note // by job
}

// note is the state that a method saved for its call.
type note struct {
	Operator string `json:"operator"`
	Digest   []byte `json:"digest"` // of the arguments, for the record
	Note     []byte `json:"note"`
	Line     string `json:"line,omitempty"` // begins the record's detail
	kept     bool   // the call is not over
	resumed  *Work  // resumed is nil unless the method has left the result open after a restart.
}

// restore loads the notes of an earlier process.
func (l *later) restore(saved savedFiles) (err error) {
	if l.notes, err = fileLater.Read(saved); err != nil {
		return err
	}
	if len(l.notes) > maxNotes {
		return fmt.Errorf("the file lists %d calls that are waiting for a restart; the limit is %d",
			len(l.notes), maxNotes)
	}
	return nil
}

// keeper returns module.Env.Keep for a call, or nil if the call cannot outlive this process.
func (a *Agent) keeper(w *Work) func([]byte) error {
	if a.save == nil || w.states != callStates(a.states.disk) || !w.verdict.method.Resumes() {
		return nil
	}
	return func(b []byte) error {
		if len(b) > module.MaxNote {
			return call.Errorf(call.Internal, "the call's state is too large to save for after the restart (%d "+
				"bytes)", len(b))
		}
		job := w.verdict.order.Job.String()
		l := &a.later
		l.mu.Lock()
		defer l.mu.Unlock()
		if _, again := l.notes[job]; !again && len(l.notes) >= maxNotes {
			return call.Errorf(call.Busy, "%d calls are already waiting for this machine or its agent to restart",
				len(l.notes))
		}
		if l.notes == nil {
			l.notes = make(map[string]note)
		}
		l.notes[job] = note{
			Operator: w.verdict.operator, Digest: w.verdict.order.ArgsDigest[:], Note: b, kept: true,
			Line: audit.MinionDetail(w.verdict.line, w.verdict.comment, ""),
		}
		err := a.saveNotes()
		if err != nil {
			delete(l.notes, job)
		}
		return err
	}
}

// saveNotes writes fileLater. The caller holds a.later.mu.
func (a *Agent) saveNotes() error {
	a.saving.Lock()
	defer a.saving.Unlock()
	if err := fileLater.Write(a.save, a.later.notes); err != nil {
		return call.Errorf(call.Failed, "save the call's state: %v", err)
	}
	return nil
}

// resume returns the result of a job that was running when the agent went down, and completes its record
// m. The method derives the result from its note. Without a note the result is Unknown. resume returns nil
// if the job is still running.
func (a *Agent) resume(lost journal.Lost, m *auditpb.MinionRecord) *fleetpb.Result {
	if lost.Method == steps.Method {
		return &fleetpb.Result{Code: lost.Result.Code, Detail: lost.Result.Detail + "; " + detailLostSteps}
	}

	l := &a.later
	l.mu.Lock()
	defer l.mu.Unlock()
	n, ok := l.notes[lost.Job.String()]
	if !ok {
		return lost.Result
	}
	method, ok := a.verifier.methods.Lookup(lost.Method)
	if !ok || !method.Resumes() {
		return lost.Result
	}
	ctx, stop := context.WithTimeoutCause(context.Background(), resumeTime, &call.Error{Code: call.Timeout})
	defer stop()
	w := a.restoreWork(lost, n, method)
	a.describeTurn(w)
	ctx = a.workers.turns.Enter(a.withParts(ctx), &w.turn)
	defer w.turn.Leave()

	began := time.Now()
	env := &module.Env{Machine: a.name, Job: lost.Job, Operator: n.Operator, Version: a.version, Log: a.log}
	output, err := method.Resume(ctx, env, n.Note)
	if errors.Is(err, module.ErrLater) {
		n.kept = true
		n.resumed = w
		l.notes[lost.Job.String()] = n
		return nil
	}
	r := &fleetpb.Result{Output: output, TookUs: uint64(max(time.Since(began).Microseconds(), 1))}
	if err != nil {
		f := Failure(err)
		r.Code, r.Detail = f.Code, f.Detail
	}
	m.Operator, m.ArgsDigest, m.Detail = n.Operator, n.Digest, n.Line
	if len(output) > 0 {
		sum := sha256.Sum256(output)
		m.OutputSha256 = sum[:]
	}
	return r
}

// restoreWork returns as much of a call of an earlier process as failReboot needs.
func (a *Agent) restoreWork(lost journal.Lost, n note, method module.Method) *Work {
	d := verdict{order: &call.Order{Job: lost.Job, Method: lost.Method}, operator: n.Operator, method: method}
	copy(d.order.ArgsDigest[:], n.Digest)
	d.line, d.comment, _ = audit.SplitMinionDetail(n.Line)
	return &Work{overlord: lost.Overlord, verdict: d, states: a.states.disk}
}

// failReboot fails an order or a step that waits for a restart which will not come.
func (a *Agent) failReboot(w *Work, why error) {
	if s := w.verdict.steps; s != nil {
		s.FailReboot(why)
		return
	}

	a.finishWithRecord(w, Failure(why))
}

// FinishResumed asks a method again for the result that it has left open after a restart. For a job that is over, it
// only calls Hooks.Finished.
func (a *Agent) FinishResumed(ctx context.Context, job call.JobID) {
	a.later.mu.Lock()
	n := a.later.notes[job.String()]
	a.later.mu.Unlock()
	w := n.resumed
	if w == nil {
		if a.workers.find(job) == nil { // Otherwise it is a list of steps, which asks by itself.
			a.releaseJob(job)
		}
		return
	}

	env := &module.Env{Machine: a.name, Job: job, Operator: n.Operator, Version: a.version, Log: a.log}
	output, err := w.verdict.method.Resume(a.withParts(ctx), env, n.Note)
	r := new(fleetpb.Result)
	if err != nil {
		r = Failure(err)
	}
	r.Output = output
	r.TookUs = 1 // The call has run, but for how long is not known.
	a.finishWithRecord(w, r)
}

// finishWithRecord finishes a call that no worker has.
func (a *Agent) finishWithRecord(w *Work, r *fleetpb.Result) {
	if err := a.own.ran(record(a.now(), w.verdict, w.overlord, r)); err != nil {
		a.log.Error("cannot record the call in the audit log", "job", w.verdict.order.Job, "error", err)
	}
	a.finish(w, r)
}

// cancelRestartOf takes back the restart for which only a cancelled order waits, as a list of steps does by itself.
// That fails the order.
func (a *Agent) cancelRestartOf(job call.JobID) {
	c := &turn.Call{Job: a.workers.turns.FindSoleWaiter()}
	method, ok := a.verifier.methods.Lookup("reboot.cancel")
	if !ok || c.Job.ID != job {
		return
	}

	ctx, stop := context.WithTimeout(context.Background(), resumeTime)
	defer stop()
	ctx = a.workers.turns.Enter(ctx, c)
	defer c.Leave()
	if _, err := method.Run(ctx, &module.Env{Machine: a.name, Job: job}, []byte("{}")); err != nil {
		a.log.Error("the job was cancelled, but its planned restart could not be cancelled", "job", job, "error", err)
	}
}

// dropNote frees the note of a call that ended without a restart.
func (a *Agent) dropNote(job call.JobID) {
	l := &a.later
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.notes[job.String()]; !ok {
		return
	}
	delete(l.notes, job.String())
	if err := a.saveNotes(); err != nil {
		a.log.Error("cannot remove the saved state of a finished call", "error", err)
	}
}

// forgetNotes drops the notes of calls that are over.
func (a *Agent) forgetNotes() {
	l := &a.later
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.notes)
	for job, n := range l.notes {
		if !n.kept {
			delete(l.notes, job)
		}
	}
	if len(l.notes) == before || a.save == nil {
		return
	}
	if err := a.saveNotes(); err != nil {
		a.log.Error("cannot remove the saved state of finished calls", "error", err)
	}
}
