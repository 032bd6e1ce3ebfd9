package scheduler

import (
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"dominion/internal/work/schedules"
)

// maxFetches is how many peers are asked for the same document in a minute. A whole fleet may have it.
const maxFetches = 16

// inquiry is the progress of asking one session for the schedules that a backup lacks.
type inquiry struct {
	names map[string]string // names is the peer's first answer.
	left  []string          // left has the ids that are still to be considered.
	id    string            // id names the schedule that is being fetched.
	text  []byte            // text has its pieces so far.
}

// holders is what a restored overlord knows about the schedules of its peers. Each process asks anew.
type holders struct {
	asked  map[string]bool              // asked has the peers that have answered.
	strays map[string]map[string]string // strays has, by peer and id, the names of schedules that it did not return.

	fetches      map[string]int // fetches counts, by id, the peers that were asked since fetchesSince.
	fetchesSince time.Time
}

// takeHoldings takes one answer, and prepares the next question or the offer.
func (x *exchange) takeHoldings(answer schedules.Holdings) {
	k, q := x.k, x.inquiry
	if q.id == "" {
		q.names, q.left = answer.Names, slices.Sorted(maps.Keys(answer.Names))
		q.left = q.left[:min(len(q.left), 2*schedules.Max)]
	} else {
		q.text = append(q.text, answer.Piece...)
		if len(answer.Piece) == schedules.MaxPiece && len(q.text) <= schedules.MaxReturned {
			return
		}
		if err := k.takeBack(x.peer, q.text); err != nil {
			k.Log.Warn("cannot recover a schedule from the machine", "machine", x.peer.Name, "error", err)
		}
	}

	for len(q.left) > 0 {
		q.id, q.left, q.text = q.left[0], q.left[1:], nil
		if k.peers.noteStray(k.plan.Load(), x.peer.Name, q.id, q.names[q.id]) && k.peers.allowFetch(q.id) {
			return
		}
	}

	k.inquired[x.session] = true
	k.peers.noteAsked(x.peer.Name)
	x.inquiry, x.offer = nil, k.makeSessionOffer(k.readOfferedPlan(), x.session)
}

// allowFetch is called only by the sender.
func (h *holders) allowFetch(id string) bool {
	if time.Since(h.fetchesSince) > time.Minute {
		h.fetches, h.fetchesSince = make(map[string]int), time.Now()
	}
	h.fetches[id]++
	return h.fetches[id] <= maxFetches
}

func (ps *peers) noteAsked(name string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.asked[name] = true
}

// noteStray reports whether a peer's schedule is unknown here, and then remembers it. name may be empty.
func (ps *peers) noteStray(p *plan, peer, id, name string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	strays := ps.strays
	if len(id) != 2*sha256.Size || p.findEntry(id) != nil || len(strays[peer]) >= 2*schedules.Max {
		return false
	}

	if strays[peer] == nil {
		strays[peer] = make(map[string]string)
	}
	if schedules.CheckName(name) != nil {
		name = strays[peer][id]
	}
	strays[peer][id] = name
	return true
}

// listStoppedStrays returns the ids of a peer's unknown schedules whose runs are to be cancelled.
func (ps *peers) listStoppedStrays(p *plan, peer string) (ids []string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for id, name := range ps.strays[peer] {
		if !p.isFromBackup || p.isWithdrawnInHold(name) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// awaitsHoldings reports whether a peer is about to return its schedules.
func (ps *peers) awaitsHoldings(p *plan, peer string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return p.isInquiring(time.Now()) && !ps.asked[peer] && ps.Fleet.Session(peer) != nil
}

// findUnasked returns the machines that may have schedules, or versions, that a restore has lost.
func (ps *peers) findUnasked(p *plan) []string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if !p.isInquiring(time.Now()) {
		return nil
	}
	return filter(p.judged, func(name string) bool {
		return !ps.asked[p.via[name]] || len(ps.strays[p.via[name]]) > 0
	})
}

func (ps *peers) forgetStray(id string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, strays := range ps.strays {
		delete(strays, id)
	}
}

// listHoldings answers the parent's inquiry.
func (v *versions) listHoldings(q schedules.Inquiry) schedules.Holdings {
	out := schedules.Holdings{Names: make(map[string]string)}
	for _, e := range v.entries {
		if e.State != active {
			continue
		}

		out.Names[e.ID] = e.Name
		if e.ID == q.ID {
			out.Piece = schedules.Returned{Signed: e.signed, Lease: e.Lease}.CutPiece(q.Offset)
		}
	}
	return out
}
