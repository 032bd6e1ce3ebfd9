package agent

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/text/truncate"
)

// The rate limit for logging and recording refused calls, so that no peer can fill the disk. Calls that
// ran are always recorded.
const (
	refusalRate  = 10  // records per second
	refusalBurst = 100 // records at once
)

// An ownLog is the machine's own log of the calls that it ran. *audit.FileLog implements it.
type ownLog interface {
	// Append returns the record's index once it is durable.
	Append(r *auditpb.MinionRecord) (int64, error)
}

// A carriedLog is an own log whose newest records become durable with the next result in the journal.
type carriedLog interface {
	AppendUnsynced(r *auditpb.MinionRecord) error
	Sync() error
}

// recorder writes to the own log, unless that is nil. If a write fails, the record is queued and retried
// before the next call starts. No call starts while the queue has a record, so only the calls that were
// running when the log failed can be unrecorded.
type recorder struct {
	log     ownLog
	carried carriedLog   // the same log, or nil
	tell    *slog.Logger // required when there is a log

	retry sync.Mutex // held while queued records are retried

	mu        sync.Mutex
	refusals  *rate.Limiter           // nil until the first refusal
	dropped   uint64                  // refusals since the last recorded one
	unwritten []*auditpb.MinionRecord // one for each call that was running at the failure, and at most one refusal
}

// record makes the leaf of one call.
func record(now time.Time, d verdict, overlord string, r *fleetpb.Result) *auditpb.MinionRecord {
	m := &auditpb.MinionRecord{
		TimeMs: now.UnixMilli(), Operator: d.operator, Code: r.Code, Detail: audit.MinionDetail(d.line, d.comment, r.Detail), Overlord: overlord,
	}
	if d.steps != nil && d.steps.slot != nil {
		m.Overlord = d.steps.slot.Owner
	}
	if d.order != nil {
		m.Job, m.Method, m.ArgsDigest = d.order.Job[:], d.order.Method, d.order.ArgsDigest[:]
	}
	if len(r.Output) > 0 {
		sum := sha256.Sum256(r.Output)
		m.OutputSha256 = sum[:]
	}
	return m
}

// label saves the operator and the line of a starting call, for recordLost.
func (a *Agent) label(w *Work) {
	if w.states != callStates(a.states.disk) {
		return
	}
	d := w.verdict
	if err := a.states.disk.Label(d.order.Job, d.operator+"\n"+audit.MinionDetail(d.line, d.comment, "")); err != nil {
		a.log.Warn("cannot save the order's description; it would be lost in a crash", "job", d.order.Job, "error", err)
	}
}

// recordLost records the jobs that were running when the machine, or its agent, went down. Their outcome
// is unknown unless they left a note, but the log must show that they started. Each job is then concluded
// in the journal, so that it is not recorded twice. It takes only the jobs of the methods that wanted accepts.
func (a *Agent) recordLost(wanted func(method string) bool) {
	if a.states.disk == nil {
		return
	}
	defer a.forgetNotes()
	for _, lost := range a.states.disk.Lost() {
		if !wanted(lost.Method) {
			continue
		}
		m := &auditpb.MinionRecord{TimeMs: a.now().UnixMilli(), Job: lost.Job[:], Method: lost.Method, Overlord: lost.Overlord}
		m.Operator, m.Detail, _ = strings.Cut(lost.Label, "\n")
		r := a.resume(lost, m)
		if r == nil {
			a.states.disk.Continue(lost.Job)
			continue
		}
		m.Code, m.Detail = r.Code, m.Detail+r.Detail
		if a.own.log != nil {
			if _, err := a.own.log.Append(m); err != nil {
				a.own.keep(m, true, err) // written before the next call starts
				continue
			}
		}
		if err := a.states.disk.Conclude(lost.Job, r); err != nil {
			a.log.Error("cannot save the outcome of an interrupted job to disk", "job", lost.Job, "error", err)
		}
	}
}

// ready writes the queued records. A call may start only if it succeeds. The error is a *call.Error with
// code Unavailable.
func (k *recorder) ready() error {
	if k.waiting() == nil {
		return nil
	}
	k.retry.Lock()
	defer k.retry.Unlock()
	late := 0
	for m := k.waiting(); m != nil; m = k.waiting() {
		if _, err := k.log.Append(m); err != nil {
			return call.Errorf(call.Unavailable, "this machine's own audit log cannot be written: %s; nothing was run", call.DetailOf(err))
		}
		k.mu.Lock()
		k.unwritten = k.unwritten[1:]
		k.mu.Unlock()
		late++
	}
	if late > 0 {
		k.tell.Info("this machine's own audit log is writable again; accepting calls", "late_records", late)
	}
	return nil
}

// waiting returns the oldest unwritten record, or nil.
func (k *recorder) waiting() *auditpb.MinionRecord {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.unwritten) == 0 {
		k.unwritten = nil
		return nil
	}
	return k.unwritten[0]
}

// ran records an accepted call. If the log cannot be written, the record is queued for ready. An error
// means that the record itself is invalid.
func (k *recorder) ran(m *auditpb.MinionRecord) error {
	if k.log == nil {
		return nil
	}
	_, err := k.log.Append(m)
	return k.keepIfUnwritten(m, err)
}

// ranWithJournal is ran for a call whose result the journal writes next. If that fails, call syncCarried.
func (k *recorder) ranWithJournal(m *auditpb.MinionRecord) error {
	if k.carried == nil {
		return k.ran(m)
	}
	return k.keepIfUnwritten(m, k.carried.AppendUnsynced(m))
}

func (k *recorder) syncCarried() {
	if k.carried != nil {
		_ = k.carried.Sync() // The log tells of its failure, and refuses the next record.
	}
}

func (k *recorder) keepIfUnwritten(m *auditpb.MinionRecord, err error) error {
	switch {
	case errors.Is(err, audit.ErrRecord):
		return fmt.Errorf("record the call in this machine's audit log: %w", err)
	case err != nil:
		k.keep(m, true, err)
	}
	return nil
}

// keep queues an unwritten record if must is set or the queue is empty, and reports whether it did.
func (k *recorder) keep(m *auditpb.MinionRecord, must bool, cause error) (kept bool) {
	k.mu.Lock()
	first := len(k.unwritten) == 0
	if kept = must || first; kept {
		k.unwritten = append(k.unwritten, m)
	}
	k.mu.Unlock()
	if first {
		k.tell.Error("this machine's own audit log cannot be written; refusing calls until it is writable", "error",
			cause)
	}
	return kept
}

// skip counts a refusal that is not recorded.
func (k *recorder) skip(n uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dropped += n
}

// wants reports whether to record a refusal now, and how many were skipped since the last one.
func (k *recorder) wants(now time.Time) (before uint64, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.refusals == nil {
		k.refusals = rate.NewLimiter(refusalRate, refusalBurst)
	}
	if !k.refusals.AllowN(now, 1) {
		k.dropped++
		return 0, false
	}
	before, k.dropped = k.dropped, 0
	return before, true
}

// refused records a refused call. k.log must not be nil. If the log cannot be written, the first refusal
// is queued, which keeps calls from starting, and later ones are only counted. An error means that the
// record itself is invalid.
func (k *recorder) refused(m *auditpb.MinionRecord, before uint64) error {
	if before > 0 {
		m.Detail = truncate.Marked(fmt.Sprintf("%s (%d refusals before it are not recorded)", m.Detail, before), maxDetail)
	}
	_, err := k.log.Append(m)
	switch {
	case errors.Is(err, audit.ErrRecord):
		return fmt.Errorf("record the refusal in this machine's audit log: %w", err)
	case err != nil && !k.keep(m, false, err):
		k.skip(before + 1)
	}
	return nil
}

func codeText(r *fleetpb.Result) string { return call.Code(r.Code).String() }

// FlushRecords writes the records that the own log could not take before. Call it before that log is closed.
func (a *Agent) FlushRecords() {
	if err := a.own.ready(); err != nil {
		a.log.Error("cannot write the audit records of completed calls; they are lost", "error", err)
	}
}

// RecordStart records a call that a part runs without an order. After an error the call must not run.
func (a *Agent) RecordStart(m *auditpb.MinionRecord, yieldsToMaintenance bool) error {
	if a.own.log == nil {
		return call.Errorf(call.Unavailable, "this machine has no audit log; nothing was run")
	}
	if err := a.own.ready(); err != nil {
		return err
	}
	if err := a.CheckMaintenance(a.now()); err != nil && yieldsToMaintenance {
		return err
	}

	_, err := a.own.log.Append(m)
	if err == nil || errors.Is(err, audit.ErrRecord) {
		return err
	}
	return call.Errorf(call.Unavailable, "this machine's own audit log cannot be written: %s; nothing was run",
		call.DetailOf(err))
}

// RecordEnd records the end of such a call. An error means that the record itself is invalid.
func (a *Agent) RecordEnd(m *auditpb.MinionRecord) error { return a.own.ran(m) }

// RecordRefusal records that such a call was refused, within the rate limit of all refusals. skipped counts those
// since the last recorded one.
func (a *Agent) RecordRefusal(m *auditpb.MinionRecord) (skipped uint64, isRecorded bool) {
	skipped, ok := a.own.wants(a.now())
	if !ok || a.own.log == nil {
		return 0, false
	}
	if err := a.own.refused(m, skipped); err != nil {
		a.log.Error("cannot record the refused call in the audit log", "error", err)
	}
	return skipped, true
}
