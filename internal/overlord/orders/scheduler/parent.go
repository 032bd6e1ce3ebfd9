package scheduler

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

const (
	belowTime = time.Second // A sub-overlord waits so long for its machines, and reports the others later.
	// The parent sends no stop while it waits for an answer, so the answer waits for the store only so long.
	saveTime, adoptTime = 2 * time.Second, 10 * time.Second
)

// Inherit answers session.schedules on a sub-overlord.
func (k *Keeper) Inherit(ctx context.Context, raw []byte) (schedules.Receipt, error) {
	var offer schedules.Offer
	if json.Unmarshal(raw, &offer) != nil || len(offer.Grants) > schedules.Max ||
		len(offer.Documents) > len(offer.Grants) {
		return schedules.Receipt{}, call.Errorf(call.Invalid, "the parent's list of schedules is unreadable or too long")
	}
	if offer.Inquiry != nil {
		return schedules.Receipt{Holdings: k.readPlan().listHoldings(*offer.Inquiry)}, nil
	}

	documents := offer.Documents
	offer.Documents = nil
	k.change(func(d *draft) { d.takeOffer(offer, true) })
	if len(documents) > 0 && !offer.IsPartial {
		k.adoptDocuments(offer, documents)
	}

	awaitStored := k.saveStops()
	p := k.awaitPeers(ctx, belowTime)
	ctx, stop := context.WithTimeout(ctx, saveTime)
	defer stop()
	if err := awaitStored(ctx); err != nil {
		k.Log.Warn("cannot store all schedules from the parent", "error", err)
	}

	receipt := k.makeReceipt(p)
	k.toldParent.Store(&toldReceipt{receipt, p.number})
	receipt.Lacks = p.listLacking(offer)
	return receipt, nil
}

// listLacking returns the ids of the documents that a complete offer has yet to bring.
func (v *versions) listLacking(offer schedules.Offer) (ids []string) {
	for _, g := range offer.Grants {
		if e := v.findEntry(g.ID); !offer.IsPartial && (e == nil || e.State == withdrawn) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// takeOffer withdraws the versions that the parent no longer grants. mayAdopt is false if the successor of a replaced
// one may never come, as on a full disk.
func (d *draft) takeOffer(offer schedules.Offer, mayAdopt bool) {
	last := d.findLastOffer(offer)
	isLacking := d.listLacking(offer) != nil
	if offer.IsPartial {
		offer = applyPartial(last, offer)
	} else {
		d.isCurrent = !isLacking
	}
	d.above, d.hasHeardParent = offer, true

	parent := "overlord/" + d.Parent.Name
	if isStricter(offer, last) { // Machines witness the record, so that no snapshot of this sub-overlord undoes it.
		d.records = append(d.records, &auditpb.Record{
			Actor: parent, Action: "schedule.withdrawn", Detail: "for a maintenance or a lost right",
		})
	}

	for _, e := range d.entries {
		switch grant, before := findGrant(offer, e.ID), findGrant(last, e.ID); {
		case e.State == withdrawn:
		case grant.ID != "":
			e.setLease(d.Trust.Root(), grant.Lease)
		case isLacking && mayAdopt && before.ID != "" && slices.Contains(offer.Finish, e.ID):
			// It stays until its successor has come, and so do the denials of its grant.
			d.above.Grants = append(slices.Clip(d.above.Grants), before)
		default:
			d.endEntry(e, withdrawn, parent)
		}
	}
}

// findGrant returns the zero value if the offer does not grant the version.
func findGrant(offer schedules.Offer, id string) (none schedules.Grant) {
	for _, g := range offer.Grants {
		if g.ID == id {
			return g
		}
	}
	return none
}

// isStricter reports whether an offer has a maintenance or a denial that the last one lacked.
func isStricter(offer, last schedules.Offer) bool {
	known := slices.Concat(last.Rests, last.Planned)
	hasNewRest := len(schedules.UniteRests(known, slices.Concat(offer.Rests, offer.Planned))) > len(known)
	deniesMore := func(g schedules.Grant) bool {
		old := findGrant(last, g.ID)
		return old.ID != "" && len(nameset.Subtract(unfold(g.Denied), unfold(old.Denied))) > 0
	}
	return hasNewRest || slices.ContainsFunc(offer.Grants, deniesMore)
}

// adoptDocuments stores the documents of an offer that is in force. A write that takes too long goes on by itself.
func (k *Keeper) adoptDocuments(offer schedules.Offer, documents []schedules.Signed) {
	done := make(chan error, 1)
	k.Background.Go(func() {
		var err error
		for _, signed := range documents {
			err = errors.Join(err, k.adoptDocument(k.Life, offer, signed))
		}
		done <- err
	})

	err := context.DeadlineExceeded
	select {
	case err = <-done:
	case <-time.After(adoptTime):
	}
	if err != nil {
		k.Log.Warn("cannot store all schedules from the parent", "error", err)
	}
	k.change(func(d *draft) {
		if d.above.Now.Equal(offer.Now) {
			d.takeOffer(offer, err == nil)
		}
	})
}

func (k *Keeper) adoptDocument(ctx context.Context, offer schedules.Offer, signed schedules.Signed) error {
	e, _, err := k.newEntry(signed)
	if err != nil {
		return err
	}
	ctx = k.withAuditAccess(ctx)

	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	return k.grant(ctx, func(d *draft) error {
		switch old := d.findEntry(e.ID); {
		case !d.above.Now.Equal(offer.Now), old != nil && old.State != withdrawn: // A newer offer may not grant it.
			return nil
		case old != nil:
			e.MayRun, e.MayRunUntil = old.MayRun, old.MayRunUntil
			d.removeEntry(old)
		case len(d.entries) >= 2*maxVersions:
			return errors.New("the overlord has too many versions of schedules")
		}
		d.records = append(d.records, d.addEntry(*e).describeSetting("overlord/"+k.Parent.Name))
		d.takeOffer(offer, true)
		return nil
	})
}
