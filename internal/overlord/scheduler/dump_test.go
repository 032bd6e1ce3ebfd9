package scheduler

import (
	"fmt"

	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// Dump describes the plan, the offers and what users see.
func (k *Keeper) Dump() (lines []string) {
	p := k.readPlan()
	add := func(v ...any) { lines = append(lines, fmt.Sprintln(v...)) }
	for _, e := range p.entries {
		add(e.Name, e.Serial, e.State, e.allowed, e.denied, e.cloned, e.pausedOn, e.isBlocked, encode(e.refusals))
		add(encode(k.describeEntry(p, e)))
	}
	for _, name := range k.Fleet.Names() {
		peer := pki.Identity{Role: pki.Minion, Name: name}
		if k.Fleet.IsSub(name) {
			peer.Role = pki.Overlord
		}
		if p.isInUse() {
			add(name, encode(p.makeOffer(peer)), encode(k.ledger.listUsed(p, p.listMachines(peer))))
		}
	}
	if p.isInUse() {
		add(encode(k.makeReceipt(p)))
	}
	add(encode(k.Notices()), k.ledger.problems)
	return lines
}

// Hear takes a peer's receipt.
func (k *Keeper) Hear(name string, r schedules.Receipt) { k.peers.keepReceipt(name, r) }

// Accept lets a peer confirm the plan.
func (k *Keeper) Accept(name string) { k.peers.noteAccepted(name, k.readPlan().number) }

// Report takes a peer's results.
func (k *Keeper) Report(from pki.Identity, r schedules.Report) error {
	return k.receiveReport(k.Life, from, r)
}

// Return takes a schedule back.
func (k *Keeper) Return(from pki.Identity, text []byte) error { return k.takeBack(from, text) }
