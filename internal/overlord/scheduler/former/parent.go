package former

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/sessiontable"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

const (
	belowTime   = time.Second               // A sub-overlord waits so long for its machines, and reports the others later.
	reportEvery = 2 * sessiontable.AskEvery // The other half of its requests is for events and other reports.
)

// Inherit answers session.schedules on a sub-overlord.
func (k *Keeper) Inherit(ctx context.Context, raw []byte) (schedules.Receipt, error) {
	var offer schedules.Offer
	if json.Unmarshal(raw, &offer) != nil || len(offer.Grants) > schedules.Max ||
		len(offer.Documents) > len(offer.Grants) {
		return schedules.Receipt{}, call.Errorf(call.Invalid, "the parent's list of schedules is unreadable or too long")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if offer.Inquiry != nil {
		return schedules.Receipt{Holdings: k.listHoldingsLocked(*offer.Inquiry)}, nil
	}

	isPartial := offer.IsPartial
	if isPartial && k.Storage.Held() && !k.hasHeardParent { // Of the backup's offer, nothing may take away.
		k.tree.Offer = schedules.Offer{Grants: k.tree.Offer.Grants, Machines: k.tree.Offer.Machines}
	}
	if isPartial {
		offer = applyPartial(k.tree.Offer, offer)
	}

	err := k.auditRestrictionLocked(ctx, offer)
	isStuck := false // No successor may ever come, as on a full disk.
	for _, signed := range offer.Documents {
		notAdopted := k.adoptLocked(ctx, signed)
		err, isStuck = errors.Join(err, notAdopted), isStuck || notAdopted != nil
	}
	offer.Documents = nil
	lastGrants := k.tree.Offer.Grants
	k.tree.Offer, k.treeDirty = offer, true
	k.usedAbove, k.hasHeardParent = unfoldUsed(offer.Used), true
	k.replanLocked()
	var lacks []string
	granted := make(map[string]bool)
	for _, g := range offer.Grants {
		e := k.findLocked(g.ID)
		if granted[g.ID] = true; e == nil || e.State == withdrawn {
			lacks = append(lacks, g.ID)
		} else if !slices.Equal(e.Lease, g.Lease) {
			k.setLeaseLocked(e, g.Lease)
		}
	}
	if isPartial {
		lacks = nil
	} else {
		k.isCurrent = len(lacks) == 0
	}
	for _, e := range k.entries {
		last := slices.IndexFunc(lastGrants, func(g schedules.Grant) bool { return g.ID == e.ID })
		switch {
		case granted[e.ID], e.State == withdrawn:
		case len(lacks) > 0 && !isStuck && last >= 0 && slices.Contains(offer.Finish, e.ID):
			// It stays until its successor has come, and so do the denials of its grant.
			k.tree.Offer.Grants = append(k.tree.Offer.Grants, lastGrants[last])
		default:
			err = errors.Join(err, k.endLocked(ctx, e, withdrawn, "overlord/"+k.Parent.Name))
		}
	}
	if err = errors.Join(err, k.saveLocked(store.Urgent(ctx))); err != nil {
		k.Log.Warn("schedules of the parent not all stored", "error", err)
	}
	k.awaitPeersLocked(ctx, belowTime)
	receipt := k.makeReceiptLocked()
	k.toldParent, receipt.Lacks = receipt, lacks
	return receipt, nil
}

// auditRestrictionLocked records a new maintenance or denial of the parent. Machines witness the record, so that no
// snapshot of this sub-overlord undoes it.
func (k *Keeper) auditRestrictionLocked(ctx context.Context, offer schedules.Offer) error {
	last := k.tree.Offer
	isNewRest := func(r schedules.Rest) bool { return !hasRest(last, r) }
	deniesMore := func(g schedules.Grant) bool {
		return slices.ContainsFunc(last.Grants, func(old schedules.Grant) bool {
			return old.ID == g.ID && len(nameset.Subtract(unfold(g.Denied), unfold(old.Denied))) > 0
		})
	}
	if !slices.ContainsFunc(offer.Rests, isNewRest) && !slices.ContainsFunc(offer.Grants, deniesMore) {
		return nil
	}

	return k.Storage.DB.Update(store.Urgent(ctx), func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{
			Actor: "overlord/" + k.Parent.Name, Action: "schedule.withdrawn", Detail: "for a maintenance or a lost right",
		})
		return err
	})
}

func (k *Keeper) adoptLocked(ctx context.Context, signed schedules.Signed) error {
	e, _, err := k.newEntry(signed)
	if err != nil {
		return err
	}
	old := k.findLocked(e.ID)
	if old != nil && old.State != withdrawn {
		return nil
	}
	if old == nil && len(k.entries) >= 2*maxVersions {
		return errors.New("the overlord has too many versions of schedules")
	}
	if k.Storage.Held() { // Its audit log may take no ordinary record.
		ctx = store.Urgent(ctx)
	}
	record, row := e.describeSetting("overlord/"+k.Parent.Name), e.row()
	if err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(record)
		return errors.Join(err, tx.PutSchedule(ctx, row))
	}); err != nil {
		return err
	}
	if old != nil {
		e.MayRun, e.MayRunUntil = old.MayRun, old.MayRunUntil
		k.entries = slices.DeleteFunc(k.entries, func(other *entry) bool { return other == old })
	}
	k.addLocked(e)
	return nil
}

func (k *Keeper) makeReceiptLocked() schedules.Receipt {
	all := slices.Collect(maps.Keys(k.via))
	r := schedules.Receipt{
		Machines: fold(all), Resting: fold(filter(all, k.isRestingLocked)), MayRun: k.collectMayRunLocked(),
		Unconfirmed: fold(k.listUnconfirmedLocked()), Outdated: fold(k.findOutdatedLocked()),
		Renames: k.listRenamesLocked(),
	}
	for _, e := range k.entries {
		for _, why := range slices.Sorted(maps.Keys(e.unable)) {
			r.Unable = append(r.Unable, schedules.Excuse{ID: e.ID, Machines: fold(e.unable[why]), Why: why})
		}
	}
	k.toldVersion = k.version
	return r
}

func (k *Keeper) collectMayRunLocked() map[string]string {
	mayRun := make(map[string]string)
	for _, e := range k.entries {
		if e.MayRun != "" {
			mayRun[e.ID] = e.MayRun
		}
	}
	return mayRun
}

// isParentStale reports whether the parent's last receipt no longer holds.
func (k *Keeper) isParentStale() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.toldParent.MayRun == nil { // The parent has made this process no offer.
		return false
	}
	if k.toldVersion == k.version {
		return !maps.Equal(k.collectMayRunLocked(), k.toldParent.MayRun) ||
			fold(k.listUnconfirmedLocked()) != k.toldParent.Unconfirmed
	}
	stale := !reflect.DeepEqual(k.makeReceiptLocked(), k.toldParent)
	if stale {
		k.toldVersion = -1
	}
	return stale
}

// Forward sends the parent the waiting results. Only one goroutine calls it.
func (k *Keeper) Forward(ctx context.Context) (err error) {
	if !k.Parent.Status().GetConnected() || time.Now().Before(k.nextReport) {
		return nil
	}
	report := schedules.Report{Stale: k.isParentStale()}
	if report.Runs, err = k.takeUnseen(ctx, schedules.MaxPage); err != nil || len(report.Runs) == 0 && !report.Stale {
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
