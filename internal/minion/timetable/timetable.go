// Package timetable is the part of an agent that keeps the machine's signed schedules, starts their steps when a slot
// is due, and reports the results. The core runs the steps. See internal/work/steps/DESIGN.md.
package timetable

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/minion/agent"
	"dominion/internal/sys/await"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/statefile"
	"dominion/internal/sys/wallclock"
	"dominion/internal/text/private"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

var (
	// dirSchedules has each sealed document under its id.
	dirSchedules = statefile.Declare[schedules.Signed]("schedules", statefile.StartAfresh,
		statefile.OfIdentity|statefile.OfRoot)
	fileTimetable = statefile.DeclareJSON[savedTimetable]("schedules/state", statefile.StartAfresh, dirSchedules.Scope)
	// dirRuns has a file for each job.
	dirRuns = statefile.DeclareJSON[*waitingRun]("runs", statefile.StartAfresh, dirSchedules.Scope)
)

// Part declares the part.
func Part() agent.Part {
	return agent.Part{
		Files:         []statefile.Entry{dirSchedules.Entry, fileTimetable.Entry, dirRuns.Entry},
		IsMachineOnly: true,
		Open: func(a *agent.Agent) (agent.Hooks, error) {
			t := openTimetable(a)
			t.announceMissedLocked()
			return agent.Hooks{
				Routes:        []session.Route{session.Handle(session.MethodSchedules, t.answerOffer)},
				Reports:       []*agent.Report{t.runs.report},
				Run:           t.run,
				Review:        t.review,
				ResumeSteps:   t.adopt,
				MayBeginSteps: t.mayBegin,
				LoseSteps:     t.reportLostRun,
			}, nil
		},
	}
}

// timetable keeps the schedules of this machine. Their steps stay on the disk between two runs.
type timetable struct {
	agent *agent.Agent
	dir   *pki.Dir
	runs  *runQueue
	wake  chan struct{} // It has room for one signal that something has changed.

	mu        sync.Mutex
	saved     savedTimetable
	written   []byte   // The file has this content.
	leftovers []string // leftovers has the ids of dropped schedules whose documents are still on the disk.
	clock     *schedules.Clock
	settled   time.Time // settled is when this process last had an offer, or gave up waiting for one.
	askedNews time.Time // askedNews is zero unless a late slot waits for an offer.
	askedTime time.Time // It has last asked for the overlord's time then.
	sureSince time.Time // It is zero while the clock is in doubt.
}

type savedTimetable struct {
	Held map[string]*heldSchedule `json:"held"`
	Sure time.Time                `json:"sure"` // The clock was right then.
}

// heldSchedule is the state of one schedule on this machine.
type heldSchedule struct {
	Via       string          `json:"via"` // This overlord has brought it.
	Lease     schedules.Lease `json:"lease"`
	Last      time.Time       `json:"last"` // No slot up to this time starts any more.
	RestUntil time.Time       `json:"rest_until,omitzero"`
	Output    []byte          `json:"output,omitempty"` // It is the digest of the last run's output.
	// Planned has the maintenances that had not begun at the last offer.
	Planned []schedules.Rest `json:"planned,omitempty"`
	// SignedLease proves to a restored overlord that it had admitted the schedule.
	SignedLease []byte `json:"signed_lease,omitempty"`
	// GuardJudged is from the last grant.
	GuardJudged bool `json:"guard_judged,omitempty"`

	doc *schedules.Opened
	// queued is the latest slot that this process has given to the agent. It becomes Last when its turn comes.
	queued time.Time
	excuse string // The overlord was told this reason why it cannot run.
	// awaitsSuccessor says that it is withdrawn, and stays only so that a new version can inherit its last slot.
	awaitsSuccessor bool
}

func openTimetable(a *agent.Agent) *timetable {
	saved, err := fileTimetable.Read(a.Dir())
	if err != nil {
		a.Log().Warn("cannot read the saved schedules; they will not run until the agent next connects", "error", err)
	}
	t := &timetable{agent: a, dir: a.Dir(), runs: openRunQueue(a), wake: make(chan struct{}, 1), saved: saved}
	before := t.saved.Held
	t.saved.Held, t.clock = make(map[string]*heldSchedule), schedules.NewClock(wallclock.Of(a.Now), t.saved.Sure)
	ids, _ := t.dir.List(dirSchedules.Name) // The overlord sends again what is missing.
	isState := func(id string) bool { return dirSchedules.In(id).Name == fileTimetable.Name }
	for _, id := range slices.DeleteFunc(ids, isState) {
		h := before[id]
		signed, err := t.readDocument(id)
		if err == nil && h != nil {
			h.doc, err = signed.Open(a.Trust())
		}
		if t.saved.Held[id] = h; err != nil || h == nil {
			dirSchedules.In(id).Warn(a.Log(), cmp.Or(err, errors.New("the schedule's saved state is missing")))
			t.dropLocked(id, "the saved schedule cannot be read")
		}
	}
	return t
}

func (t *timetable) readDocument(id string) (signed schedules.Signed, err error) {
	text, err := dirSchedules.In(id).Read(t.dir)
	if err == nil {
		text, err = t.agent.SealKey().Open([]byte(id), text)
	}
	if err == nil {
		err = json.Unmarshal(text, &signed)
	}
	return signed, err
}

func (t *timetable) saveLocked() error {
	text, err := json.Marshal(t.saved)
	if err != nil || len(t.saved.Held) == 0 || slices.Equal(text, t.written) {
		return err
	}
	if err = fileTimetable.Write(t.dir, t.saved); err == nil {
		t.written = text
	}
	return err
}

// dropLocked needs no free disk: without its document, a schedule's state counts for nothing.
func (t *timetable) dropLocked(id, why string) {
	delete(t.saved.Held, id)
	t.agent.Log().Info("schedule dropped", "id", id, "why", why)
	if err := t.dir.Remove(dirSchedules.In(id).Name); err != nil {
		t.agent.Log().Error("cannot remove the schedule from disk", "id", id, "error", err)
		t.leftovers = append(t.leftovers, id)
	}
}

// removeLeftovers tries again to remove the documents of dropped schedules. The next process would run them, so no
// offer is confirmed while one is left.
func (t *timetable) removeLeftovers() (failure error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leftovers = slices.DeleteFunc(t.leftovers, func(id string) bool {
		if t.saved.Held[id] != nil { // It was granted again.
			return true
		}

		err := t.dir.Remove(dirSchedules.In(id).Name)
		if err != nil {
			failure = call.Errorf(call.Failed, "remove a withdrawn schedule from the agent's disk: %v", fileop.Cause(err))
		}
		return err == nil
	})
	return failure
}

// review drops the schedules that a revocation has ended, since the list forgets a certificate after its end. It also
// notes the schedules that the policy or the modules allow or forbid anew.
func (t *timetable) review() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, h := range t.saved.Held {
		if _, err := t.prepareLocked(h, time.Time{}); call.CodeOf(err) == call.Revoked {
			t.dropLocked(id, call.DetailOf(err))
		}
	}
}

// prepareLocked makes all checks, and returns the work of a slot. If their outcome is new, the overlord hears of it.
func (t *timetable) prepareLocked(h *heldSchedule, slot time.Time) (w *agent.Work, err error) {
	defer func() {
		if excuse := call.DetailOf(cmp.Or(err, errors.New(""))); excuse != h.excuse {
			h.excuse = excuse
			t.runs.askForOffer()
		}
	}()
	a, doc := t.agent, h.doc
	who := policy.Request{Who: policy.Subject{Name: doc.Operator()}}
	if err := a.MayRun(h.Via, doc.Signer.Leaf, doc.Claim, who); err != nil {
		return nil, err
	}
	signed, err := t.readDocument(doc.ID)
	if err != nil {
		return nil, err
	}
	w, err = a.NewStepWork(agent.StepOrder{
		Order: doc.OrderOf(slot), Operator: doc.Operator(), Cert: signed.Cert, Comment: "schedule " + doc.Name,
		Salt: signed.Salt, Args: signed.Args, Overlord: h.Via, Evidence: doc.Claim.Keep(),
		Slot: &agent.SlotRun{Schedule: doc.ID, Name: doc.Name, Owner: doc.Overlord, Slot: slot, Output: h.Output},
	})
	if err != nil {
		return nil, private.Error(signed.Salt, err)
	}
	if err := w.CheckGuardRights(h.GuardJudged); err != nil {
		return nil, err
	}
	return w, a.MayRunCall(w)
}

// answerOffer answers session.schedules.
func (t *timetable) answerOffer(_ context.Context, s *session.Session, args []byte) (any, error) {
	var offer schedules.Offer
	if err := agent.DecodeArgs(args, &offer); err != nil {
		return nil, err
	}
	if len(offer.Grants) > schedules.Max || len(offer.Documents) > len(offer.Grants) {
		return nil, call.Errorf(call.Invalid, "this agent does not take %d schedules", len(offer.Grants))
	}
	if offer.Inquiry != nil {
		return schedules.Receipt{Holdings: t.listHoldings(s.Peer().Name, *offer.Inquiry)}, nil
	}
	receipt := t.take(s.Peer().Name, offer, t.agent.LinkOf(s).CheckAuditLog())
	return receipt, t.removeLeftovers()
}

// take puts an offer in force. An overlord whose audit log is refused can only take schedules away.
func (t *timetable) take(via string, offer schedules.Offer, distrust error) schedules.Receipt {
	defer await.Notify(t.wake)
	receipt, granted := t.updateHeld(via, offer, distrust)
	t.stopWithdrawn(via, granted, offer)
	return receipt
}

// updateHeld adds, renews and drops schedules. It also returns the ids that are granted.
func (t *timetable) updateHeld(
	via string, offer schedules.Offer, distrust error,
) (receipt schedules.Receipt, granted map[string]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.settleLocked()
	t.clock.Hear(offer.Now, offer.Sure)
	a, refused, granted := t.agent, make(map[string]error), make(map[string]bool)
	for _, signed := range offer.Documents {
		if doc, err := signed.Open(a.Trust()); err == nil && t.saved.Held[doc.ID] == nil {
			if refused[doc.ID] = distrust; distrust == nil {
				refused[doc.ID] = t.addLocked(via, doc, signed, offer.Now)
			}
		}
	}
	for _, g := range offer.Grants {
		h, err := t.saved.Held[g.ID], refused[g.ID]
		if h != nil {
			h.Via = via
			h.GuardJudged = g.GuardJudged
			h.renewLease(a.Trust().Root(), g, a.Now())
			_, err = t.prepareLocked(h, time.Time{})
		} else if err == nil {
			receipt.Lacks = append(receipt.Lacks, g.ID)
		}
		if granted[g.ID] = call.CodeOf(err) != call.Revoked; err != nil {
			receipt.Unable = append(receipt.Unable, schedules.Excuse{ID: g.ID, Machines: a.Name(), Why: call.DetailOf(err)})
		}
	}
	for id, h := range t.saved.Held {
		if !a.IsSameOverlord(via, h.Via) {
			continue
		}

		h.skipSlots(offer, a.Name(), a.Now())
		isWithdrawn := !granted[id] && (!offer.IsPartial || offer.Withdraws(id))
		h.awaitsSuccessor = isWithdrawn && len(receipt.Lacks) > 0 && slices.Contains(offer.Finish, id)
		if isWithdrawn && !h.awaitsSuccessor {
			t.dropLocked(id, "the overlord withdrew the schedule")
		}
	}
	if err := t.saveLocked(); err != nil {
		a.Log().Error("cannot save the state of the schedules", "error", err)
	}
	return receipt, granted
}

func (h *heldSchedule) renewLease(root *x509.Certificate, g schedules.Grant, now time.Time) {
	if lease := schedules.OpenLease(root, g.ID, g.Lease); lease.Covers(now) || !h.Lease.Covers(now) {
		h.Lease, h.SignedLease = lease, g.Lease
	}
}

// listHoldings answers an overlord's inquiry about the schedules that it has brought.
func (t *timetable) listHoldings(via string, q schedules.Inquiry) schedules.Holdings {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := schedules.Holdings{Names: make(map[string]string)}
	for id, h := range t.saved.Held {
		if t.agent.IsSameOverlord(via, h.Via) {
			out.Names[id] = h.doc.Name
		}
	}

	if out.Names[q.ID] == "" {
		return out
	}
	if signed, err := t.readDocument(q.ID); err == nil { // Otherwise the overlord reports the missing document.
		out.Piece = schedules.Returned{Signed: signed, Lease: t.saved.Held[q.ID].SignedLease}.CutPiece(q.Offset)
	}
	return out
}

func latestOf(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// addLocked keeps a new document. Its slots begin now, so that a machine that has lost its state repeats none.
func (t *timetable) addLocked(via string, doc *schedules.Opened, signed schedules.Signed, overlords time.Time) error {
	a := t.agent
	if !doc.Names(a.Name()) {
		return errors.New("its signed target does not name this machine")
	}
	h := &heldSchedule{Via: via, Last: latestOf(a.Now().Round(0), overlords), doc: doc}
	for id, old := range t.saved.Held {
		if old.doc.Name != doc.Name || old.doc.Overlord != doc.Overlord {
			continue
		}
		if old.doc.Serial > doc.Serial {
			return errors.New("this machine has a newer version of it")
		}
		h.Last, h.RestUntil = old.Last, old.RestUntil // The last slot may still be due, if the new version has it.
		h.queued, h.Planned = old.queued, old.Planned
		t.dropLocked(id, "the schedule was replaced")
	}
	text, err := json.Marshal(signed)
	if err == nil {
		err = dirSchedules.In(doc.ID).Write(t.dir, a.SealKey().Seal([]byte(doc.ID), text))
	}
	if err != nil {
		return fmt.Errorf("keep it on the agent's disk: %w", fileop.Cause(err))
	}
	t.saved.Held[doc.ID] = h
	a.Log().Info("schedule taken", "name", doc.Name, "id", doc.ID, "operator", doc.Operator())
	return nil
}

// listRunning returns the runs that have begun, or wait for their turn.
func (t *timetable) listRunning() []*agent.Work {
	return slices.DeleteFunc(t.agent.ListCalls(), func(w *agent.Work) bool { return w.Slot() == nil })
}
