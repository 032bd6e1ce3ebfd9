package cleanups

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/store"
	"dominion/internal/work/steps"
)

// Result is how a list of steps has ended on some machines.
type Result struct {
	Job      call.JobID
	Machines []string
	// PeerOf returns the sub-overlord that leads to a machine, or else the machine. If it is nil, the result opens no
	// event for a step that has none.
	PeerOf func(machine string) string

	Code   call.Code
	Output []byte
	IsCut  bool // IsCut reports whether the output was dropped on its way.
	IsLate bool // IsLate reports whether the results of later jobs may have overtaken this one.

	Plan *steps.Plan // Plan is nil if the overlord does not know the steps.
	Salt []byte
}

// NoteResults opens and closes events. Call it before the results are stored: a repeated result changes nothing.
func (k *Keeper) NoteResults(ctx context.Context, results ...Result) error {
	var reports []report
	for _, r := range results {
		reports = append(reports, k.listReports(r)...)
	}
	if len(reports) == 0 {
		return nil
	}

	var last int64
	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for _, r := range reports {
			history, err := tx.EventsAbout(ctx, eventstore.OwnSource, r.machine, eventPrefix)
			if err != nil {
				return err
			}
			for _, e := range r.decideEvents(history, time.Now()) {
				if last, err = tx.AddNewEvent(ctx, e); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err == nil {
		k.events.Stored(last)
	}
	return err
}

// listReports returns a report for each name whose events a result may change.
func (k *Keeper) listReports(r Result) (reports []report) {
	read := sync.OnceValue(func() report { return k.readResult(r) })
	for _, machine := range r.Machines {
		mayOpen := r.Code != call.OK && r.PeerOf != nil && k.isResponsible(machine, r.PeerOf(machine))
		if mayOpen && slices.ContainsFunc(read().outcomes, func(o steps.Outcome) bool { return o.CleanupMissing }) {
			k.affected.Store(machine, true)
		}

		for _, name := range append(k.listFormerNames(machine), machine) {
			if _, isAffected := k.affected.Load(name); isAffected {
				one := read()
				one.machine, one.mayOpen = name, mayOpen && name == machine
				reports = append(reports, one)
			}
		}
	}
	return reports
}

func (k *Keeper) readResult(r Result) report {
	out := report{job: r.Job, code: r.Code, isLate: r.IsLate, isCut: r.IsCut}
	if r.Plan != nil {
		out.outcomes, out.continues = r.Plan.ReadOutcomes(r.Salt, r.Code, r.Output, r.IsCut), r.Plan.Continues
		return out
	}

	if told := steps.ParseResult(r.Output); !told.DryRun {
		out.outcomes = told.Steps
	}
	return out
}

// isResponsible reports whether no sub-overlord can be relied on to raise a machine's events.
func (k *Keeper) isResponsible(machine, peer string) bool {
	return peer == machine || !k.isReliable(peer)
}

// isReliable reports whether a peer is connected and not revoked.
func (k *Keeper) isReliable(peer string) bool {
	s := k.Fleet.Session(peer)
	if s == nil {
		return false
	}
	_, isRevoked := k.access.PeerRevoked(s)
	return !isRevoked
}

// listFormerNames leaves out the names that other machines have taken since.
func (k *Keeper) listFormerNames(machine string) []string {
	former := k.Storage.FormerNames(func(name string) bool { return name == machine })
	return slices.DeleteFunc(slices.Collect(maps.Keys(former)), func(name string) bool {
		_, isTaken := k.Fleet.State(name)
		return isTaken
	})
}
