package former

import (
	"fmt"

	"dominion/internal/trust/pki"
	"dominion/internal/work/schedules"
)

// Dump describes the plan, the offers and what users see.
func (k *Keeper) Dump() (lines []string) {
	k.planLocked()
	add := func(v ...any) { lines = append(lines, fmt.Sprintln(v...)) }
	for _, e := range k.entries {
		add(e.Name, e.Serial, e.State, e.allowed, e.denied, e.cloned, e.pausedOn, e.isBlocked, encode(e.refusals))
		add(encode(k.describeLocked(e)))
	}
	for _, name := range k.Fleet.Names() {
		peer := pki.Identity{Role: pki.Minion, Name: name}
		if k.Fleet.IsSub(name) {
			peer.Role = pki.Overlord
		}
		if k.isInUseLocked() {
			add(name, encode(k.makeOfferLocked(peer)), encode(k.listUsedLocked(k.listMachinesLocked(peer))))
		}
	}
	if k.isInUseLocked() {
		add(encode(k.makeReceiptLocked()))
	}
	add(encode(k.Notices()), k.problems)
	return lines
}

// Hear takes a peer's receipt.
func (k *Keeper) Hear(name string, r schedules.Receipt) { k.keepReceiptLocked(name, r) }

// Accept lets a peer confirm the plan.
func (k *Keeper) Accept(name string) { k.accepted[name] = k.version }

// Report takes a peer's results.
func (k *Keeper) Report(from pki.Identity, r schedules.Report) error {
	return k.receiveReport(k.Life, from, r)
}

// Return takes a schedule back.
func (k *Keeper) Return(from pki.Identity, text []byte) error {
	return k.takeBackLocked(k.Life, from, text)
}
