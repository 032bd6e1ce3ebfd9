package scheduler

import (
	"crypto/sha256"
	"maps"
	"reflect"
	"strings"
	"sync"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// hearsay is the last word of each peer, which counts while it is away.
type hearsay struct {
	news     int                          // news counts the changes.
	receipts map[string]schedules.Receipt // receipts leaves out the empty ones.
}

// peers remembers what the own machines and sub-overlords have answered.
type peers struct {
	*core.Core

	mu sync.Mutex // mu comes after Keeper.mu.
	hearsay
	holders
	accepted map[string]int // accepted has the number of the last plan that each peer has confirmed.
}

func newPeers(co *core.Core) *peers {
	return &peers{
		Core: co, accepted: make(map[string]int),
		hearsay: hearsay{receipts: make(map[string]schedules.Receipt)},
		holders: holders{asked: make(map[string]bool), strays: make(map[string]map[string]string)},
	}
}

// load runs before any session.
func (ps *peers) load(stored tree) {
	for peer, receipt := range stored.Receipts {
		classifyExcuses(receipt.Unable)
		ps.receipts[peer] = receipt
	}
}

func (ps *peers) countNews() int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.news
}

// copyHearsay first forgets the peers that have left the fleet.
func (ps *peers) copyHearsay() hearsay {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	members := ps.Fleet.Names()
	keepOnly(ps.receipts, members)
	keepOnly(ps.accepted, members)
	return hearsay{news: ps.news, receipts: maps.Clone(ps.receipts)}
}

func keepOnly[T any](byName map[string]T, sorted []string) {
	maps.DeleteFunc(byName, func(name string, _ T) bool { return !nameset.Contains(sorted, name) })
}

func (ps *peers) noteAccepted(name string, number int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.accepted[name] = number
}

func (ps *peers) keepReceipt(name string, receipt schedules.Receipt) {
	classifyExcuses(receipt.Unable)

	ps.mu.Lock()
	defer ps.mu.Unlock()
	if reflect.DeepEqual(receipt, ps.receipts[name]) {
		return
	}

	ps.receipts[name] = receipt
	if reflect.ValueOf(receipt).IsZero() {
		delete(ps.receipts, name)
	}
	ps.news++
}

// classifyExcuses sets each cause by the sentence, which is all that peers send and the store has.
func classifyExcuses(excuses []schedules.Excuse) {
	for i, x := range excuses {
		switch {
		case strings.HasPrefix(x.Why, errtext.StoppedByRoster):
			excuses[i].Cause = schedules.CauseRosterWithFix
		case strings.Contains(x.Why, errtext.Roster):
			excuses[i].Cause = schedules.CauseRoster
		}
	}
}

// boundReceipt keeps only what a peer of its role may say.
func boundReceipt(r schedules.Receipt, name string, isSub bool) schedules.Receipt {
	for _, id := range r.Lacks {
		r.Unable = append(r.Unable, schedules.Excuse{ID: id, Machines: r.Machines, Why: "the schedule was not " +
			"accepted"})
	}
	r.Lacks, r.Unable = nil, r.Unable[:min(len(r.Unable), 10*schedules.Max)]
	r.Holdings, r.Renames = schedules.Holdings{}, r.Renames[:min(len(r.Renames), schedules.MaxRenames)]
	if !isSub {
		r = schedules.Receipt{Unable: r.Unable[:min(len(r.Unable), schedules.Max)]}
	}
	for i := range r.Unable {
		x := &r.Unable[i]
		if x.ID, x.Why = truncate.Line(x.ID, 2*sha256.Size), truncate.Line(x.Why, maxWhy); !isSub {
			x.Machines = name
		}
	}
	return r
}

// hasConfirmed reports whether a machine is known to have dropped a schedule.
func (ps *peers) hasConfirmed(p *plan, e *entry, machine string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	peer := p.via[machine]
	if ps.accepted[peer] != p.number || ps.news != p.news { // The plan must know the peer's receipt.
		return false
	}

	receipt := p.receipts[peer] // Of a cloned sub-overlord, it speaks only for one.
	return peer == machine || ps.Fleet.CloneText(peer) == "" &&
		!target.Contains(receipt.MayRun[e.ID], machine) && !target.Contains(receipt.Unconfirmed, machine)
}

// listUnconfirmed returns the machines that may run a schedule which the backup of a sub-overlord lacks.
func (ps *peers) listUnconfirmed(p *plan) (names []string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for sub, below := range p.below {
		names = append(names, nameset.Intersect(unfold(p.receipts[sub].Unconfirmed), below)...)
	}
	if !p.isRecentlyRestored(time.Now()) {
		return names
	}

	for name, peer := range p.via {
		if _, hasAccepted := ps.accepted[peer]; !hasAccepted || p.isFromBackup && ps.accepted[peer] != p.number {
			names = append(names, name)
		}
	}
	return names
}
