package scheduler

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// reportEvery leaves the other half of a sub-overlord's requests for events and other reports.
const reportEvery = 2 * sessiontable.AskEvery

// toldReceipt is the parent's last receipt, with the number of the last plan for which it is known to hold.
type toldReceipt struct {
	schedules.Receipt
	number int
}

func (k *Keeper) makeReceipt(p *plan) schedules.Receipt {
	all, now := slices.Collect(maps.Keys(p.via)), time.Now()
	resting := filter(all, func(name string) bool { return p.isResting(name, now) })
	r := schedules.Receipt{
		Machines: fold(all), Resting: fold(resting), MayRun: p.collectMayRun(),
		Unconfirmed: fold(k.listUnconfirmed(p)), Renames: p.listRenames(),
	}
	for _, e := range p.entries {
		for _, why := range slices.Sorted(maps.Keys(e.unable)) {
			r.Unable = append(r.Unable, schedules.Excuse{ID: e.ID, Machines: fold(e.unable[why]), Why: why})
		}
	}
	return r
}

// listUnconfirmed names all machines while a stop is not stored, since a restart would bring the schedule back.
func (k *Keeper) listUnconfirmed(p *plan) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.unaudited) > 0 {
		return slices.Collect(maps.Keys(p.via))
	}
	return k.peers.listUnconfirmed(p)
}

// isParentStale reports whether the parent's last receipt no longer holds.
func (k *Keeper) isParentStale() bool {
	switch p, told := k.readPlan(), k.toldParent.Load(); {
	case told == nil:
		return false
	case told.number == p.number:
		return !maps.Equal(p.collectMayRun(), told.MayRun) || fold(k.listUnconfirmed(p)) != told.Unconfirmed
	case reflect.DeepEqual(k.makeReceipt(p), told.Receipt):
		k.toldParent.CompareAndSwap(told, &toldReceipt{told.Receipt, p.number})
		return false
	}
	return true
}

// Forward sends the parent the waiting results. Only one goroutine calls it.
func (k *Keeper) Forward(ctx context.Context) (err error) {
	if !k.Parent.Status().GetConnected() || time.Now().Before(k.nextReport) {
		return nil
	}
	report := schedules.Report{Stale: k.isParentStale()}
	report.Runs, err = k.ledger.takeUnseen(ctx, schedules.MaxPage)
	if err != nil || len(report.Runs) == 0 && !report.Stale {
		return err
	}
	k.nextReport = time.Now().Add(reportEvery)
	ctx, stop := context.WithTimeout(ctx, sessiontable.CallTimeout)
	defer stop()
	if err := k.Parent.Agent.Ask(ctx, session.MethodRuns, report, new(struct{})); err != nil {
		return err
	}
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.DeleteRuns(ctx, report.Runs) })
}

// findNextReport returns the end of the pause after a report, or zero if that is over. Only Forward's task calls it.
func (k *Keeper) findNextReport() time.Time {
	if time.Now().After(k.nextReport) {
		return time.Time{}
	}
	return k.nextReport
}
