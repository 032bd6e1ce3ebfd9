package former

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// Limits on the bytes of the results that wait in the store.
const (
	maxWaitingOutputs = 64 << 20  // Further results lose their outputs.
	maxWaiting        = 256 << 20 // Further results stay with their machines.
)

// answerRuns answers session.runs.
func (k *Keeper) answerRuns(ctx context.Context, s *session.Session, args []byte) error {
	report, err := schedules.ParseReport(args)
	if err != nil {
		return err
	}
	if report.Runs, err = k.dropCopiedRuns(ctx, s, report.Runs); err != nil {
		return err
	}
	return k.receiveReport(ctx, s.Peer(), report)
}

// receiveReport only stores the results, so that many machines share one write.
func (k *Keeper) receiveReport(ctx context.Context, from pki.Identity, report schedules.Report) error {
	if report.Stale {
		k.sender.Repeat(from.Name)
	}
	if len(report.Runs)+len(report.Begun) == 0 {
		return nil
	}

	if err := k.Cleanups.NoteResults(ctx, k.listCleanupResults(from.Name, report.Runs)...); err != nil {
		return err
	}

	in, err := k.sortOut(from, report)
	if err = cmp.Or(k.Storage.CheckNotHeld(), err); err != nil {
		return err
	}
	if k.waiting.Load() > maxWaiting {
		return call.Errorf(call.Unavailable, "too many results of schedules wait here")
	}
	for i := range in.results {
		if k.waiting.Load() > maxWaitingOutputs {
			in.results[i].DropOutput()
		}
		k.waiting.Add(int64(in.results[i].Size()))
	}

	defer k.arrived.Store(true)
	ctx = context.WithoutCancel(ctx) // The cache must learn the outcome.
	if err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return in.write(ctx, tx) }); err != nil {
		return err
	}
	if in.lastEvent > 0 {
		k.Events.Stored(in.lastEvent)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	for _, h := range in.histories {
		k.cacheHistoryLocked(h)
	}
	return nil
}

// sortOut sets the results aside that fit no slot of the peer's machines. A wrong clock or a restore causes them.
func (k *Keeper) sortOut(from pki.Identity, report schedules.Report) (*intake, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	in := &intake{actor: from.String(), isTop: k.Parent == nil, documents: make(map[string]*schedules.Opened)}
	for _, r := range report.Begun {
		if e := k.matchSlotLocked(from, r); e != nil {
			in.begun, in.documents[e.ID] = append(in.begun, r), e.Opened
		}
	}

	for _, r := range report.Runs {
		if e := k.matchSlotLocked(from, r); e != nil {
			e.redactRun(&r)
			in.results, in.documents[e.ID] = append(in.results, r), e.Opened
			continue
		}

		in.strange = append(in.strange, r)
		if k.isInquiring() && k.outdated[from.Name] { // Only its results tell what it has.
			k.noteStrayLocked(from.Name, r.Schedule, "")
		}
	}
	if len(in.strange) > 0 && k.awaitsHoldingsLocked(from.Name) {
		return nil, call.Errorf(call.Busy, "the overlord has not yet recovered the schedules of these results from "+
			"the machines")
	}
	return in, nil
}

// matchSlotLocked returns the schedule of a run, or nil if the peer cannot have had that run.
func (k *Keeper) matchSlotLocked(from pki.Identity, r schedules.Run) *entry {
	if from.Role == pki.Overlord { // It may have marked a repetition.
		r.Slot = r.Slot.Truncate(time.Second)
	}

	now, sure := k.TrustedTime()
	e, age := k.findLocked(r.Schedule), now.Sub(r.Slot)
	if e != nil && k.via[r.Machine] == from.Name && e.Has(r.Slot) && e.Names(r.Machine) &&
		(!sure || age > -call.Tolerance && age < keptFor) {
		return e
	}
	return nil
}

func auditStrange(tx *store.Tx, actor string, runs []schedules.Run) error {
	if len(runs) == 0 {
		return nil
	}
	texts := []string{phrase.Plural(len(runs), "result") + " without a job"}
	for _, r := range runs {
		texts = append(texts, fmt.Sprintf("%s, %.12s of %s: %s", r.Machine, r.Schedule, phrase.StampOf(&r.Slot), r.Code))
	}
	detail := truncate.Marked(strings.Join(texts, "; "), 4000)
	_, err := tx.Audit(&auditpb.Record{Actor: actor, Action: "schedule.results", Detail: detail})
	return err
}

// takeUnseen reads waiting results, if there may be any.
func (k *Keeper) takeUnseen(ctx context.Context, size int) ([]schedules.Run, error) {
	if !k.arrived.Swap(false) {
		return nil, nil
	}
	runs, err := k.Storage.DB.UnseenRuns(ctx, size)
	total, unknown := k.Storage.DB.SizeOfRuns(ctx)
	if k.waiting.Store(total); len(runs) > 0 || err != nil {
		k.arrived.Store(true)
	}
	return runs, errors.Join(err, unknown)
}
