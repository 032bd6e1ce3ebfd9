package scheduler

import (
	"encoding/json"
	"slices"

	"dominion/call"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// exchange is one offer to one session. It is repeated with the documents that the peer lacks.
type exchange struct {
	k       *Keeper
	session *session.Session
	peer    pki.Identity
	offer   schedules.Offer
	sent    map[string]bool // sent has the ids of the documents that the peer has got.

	inquiry  *inquiry           // inquiry comes before the offer, and is nil when it is over.
	withheld []schedules.Excuse // withheld names the documents that the peer does not get during a hold.
}

func (x *exchange) encodeOffer() []byte {
	k, p, offer := x.k, x.k.plan.Load(), x.offer
	if x.inquiry != nil {
		offer = schedules.Offer{Inquiry: &schedules.Inquiry{ID: x.inquiry.id, Offset: len(x.inquiry.text)}}
	} else { // The digest leaves this out, or each slot would cause an offer.
		offer.Used = k.ledger.listUsed(p, p.listMachines(x.peer))
	}

	offer.Now, offer.Sure = k.TrustedTime()
	return []byte(encode(offer))
}

func (x *exchange) readReceipt(answer []byte) (delivery.Outcome, error) {
	var receipt schedules.Receipt
	if err := json.Unmarshal(answer, &receipt); err != nil {
		return 0, call.Errorf(call.Invalid, "the response to %s is invalid: %v", session.MethodSchedules, err)
	}

	k, p := x.k, x.k.readOfferedPlan()
	if x.inquiry != nil {
		x.takeHoldings(receipt.Holdings)
		return delivery.Incomplete, nil
	}

	x.offer.Documents = nil
	switch {
	case len(receipt.Lacks) == 0:
	case p.isFromBackup:
		if x.withholdGrants(receipt) {
			return delivery.Incomplete, nil
		}
	case k.awaitsWitnesses(p, receipt.Lacks):
		return 0, call.Errorf(call.Busy, "the overlord has just started")
	default:
		x.offer.Documents = x.takeDocuments(p, receipt.Lacks)
		if x.offer.Documents != nil {
			return delivery.Incomplete, nil
		}
	}

	receipt.Unable = append(receipt.Unable, x.withheld...)
	receipt = boundReceipt(receipt, x.peer.Name, x.peer.Role == pki.Overlord)
	if k.Fleet.Session(x.peer.Name) == x.session { // The receipts of two clones would replace each other for ever.
		k.peers.keepReceipt(x.peer.Name, receipt)
	}
	if len(receipt.Unable) > 0 {
		return delivery.Recheck, nil
	}
	return delivery.Confirmed, nil
}

// withholdGrants takes back the grants whose documents the peer lacks, and reports whether there were any. The peer
// would otherwise keep replaced and paused schedules while it waits.
func (x *exchange) withholdGrants(receipt schedules.Receipt) bool {
	why := "overlord/" + x.k.Config.Name + " is in a restore hold"
	all := x.offer.Grants
	x.offer.Grants = nil
	for _, g := range all {
		if slices.Contains(receipt.Lacks, g.ID) {
			x.withheld = append(x.withheld, schedules.Excuse{ID: g.ID, Machines: receipt.Machines, Why: why})
		} else {
			x.offer.Grants = append(x.offer.Grants, g)
		}
	}
	return len(x.offer.Grants) < len(all)
}

// takeDocuments returns the next page of the granted documents that the peer lacks. It gives each only once.
func (x *exchange) takeDocuments(p *plan, lacks []string) (page []schedules.Signed) {
	size := len(x.offer.Machines)
	for _, g := range x.offer.Grants {
		e := p.findEntry(g.ID)
		if e == nil || e.State != active || x.sent[g.ID] || !slices.Contains(lacks, g.ID) {
			continue
		}
		if size += len(e.signed.Body) + len(e.signed.Args); size < schedules.MaxPage || page == nil {
			page, x.sent[g.ID] = append(page, e.signed), true
		}
	}
	return page
}
