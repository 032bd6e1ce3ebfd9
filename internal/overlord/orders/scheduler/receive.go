package scheduler

import (
	"cmp"
	"context"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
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

	if err := k.Cleanups.NoteResults(ctx, k.plan.Load().listCleanupResults(from.Name, report.Runs)...); err != nil {
		return err
	}

	in, err := k.sortOut(from, report)
	if err = cmp.Or(k.checkTakesNews(), err); err != nil {
		return err
	}
	return k.ledger.storeReport(ctx, in)
}

// sortOut sets the results aside that fit no slot of the peer's machines. A wrong clock or a restore causes them.
func (k *Keeper) sortOut(from pki.Identity, report schedules.Report) (*intake, error) {
	p := k.plan.Load()
	in := &intake{actor: from.String(), isTop: k.Parent == nil, documents: make(map[string]*schedules.Opened)}
	for _, r := range report.Begun {
		if e := k.matchSlot(p, from, r); e != nil {
			in.begun, in.documents[e.ID] = append(in.begun, r), e.Opened
		}
	}

	for _, r := range report.Runs {
		if e := k.matchSlot(p, from, r); e != nil {
			e.redactRun(&r)
			in.results, in.documents[e.ID] = append(in.results, r), e.Opened
			continue
		}

		in.strange = append(in.strange, r)
		if e := p.findEntry(r.Schedule); e != nil && p.via[r.Machine] == from.Name && time.Since(r.Slot) < keptFor {
			in.unexpected = append(in.unexpected, r)
			in.documents[e.ID] = e.Opened
		}
	}
	if len(in.strange) > 0 && k.peers.awaitsHoldings(p, from.Name) {
		return nil, call.Errorf(call.Busy, "these results belong to schedules that the overlord has not yet "+
			"recovered from the machines")
	}
	return in, nil
}

// matchSlot returns the schedule of a run, or nil if the peer cannot have had that run.
func (k *Keeper) matchSlot(p *plan, from pki.Identity, r schedules.Run) *entry {
	if from.Role == pki.Overlord { // It may have marked a repetition.
		r.Slot = r.Slot.Truncate(time.Second)
	}

	now, sure := k.TrustedTime()
	e, age := p.findEntry(r.Schedule), now.Sub(r.Slot)
	if e != nil && p.via[r.Machine] == from.Name && e.Has(r.Slot) && e.Names(r.Machine) &&
		(!sure || age > -call.Tolerance && age < keptFor) {
		return e
	}
	return nil
}
