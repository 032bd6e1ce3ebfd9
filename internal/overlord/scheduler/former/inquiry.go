package former

import (
	"context"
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

func (k *Keeper) isInquiring() bool { return k.Parent == nil && k.isRecentlyRestored() }

// takeHoldingsLocked takes one answer, and prepares the next question or the offer.
func (x *exchange) takeHoldingsLocked(ctx context.Context, answer schedules.Holdings) {
	k, q := x.k, x.inquiry
	if q.id == "" {
		q.names, q.left = answer.Names, slices.Sorted(maps.Keys(answer.Names))
		q.left = q.left[:min(len(q.left), 2*schedules.Max)]
	} else {
		q.text = append(q.text, answer.Piece...)
		if len(answer.Piece) == schedules.MaxPiece && len(q.text) <= schedules.MaxReturned {
			return
		}
		if err := k.takeBackLocked(ctx, x.peer, q.text); err != nil {
			k.Log.Warn("schedule not taken back", "machine", x.peer.Name, "error", err)
		}
	}

	for len(q.left) > 0 {
		q.id, q.left, q.text = q.left[0], q.left[1:], nil
		if k.noteStrayLocked(x.peer.Name, q.id, q.names[q.id]) && k.holders.allowFetch(q.id) {
			return
		}
	}

	k.greeted[x.session], k.holders.asked[x.peer.Name] = greeting{}, true
	k.planLocked()
	x.inquiry, x.offer = nil, k.makeSessionOfferLocked(x.session)
}

func (h *holders) allowFetch(id string) bool {
	if time.Since(h.fetchesSince) > time.Minute {
		h.fetches, h.fetchesSince = make(map[string]int), time.Now()
	}
	h.fetches[id]++
	return h.fetches[id] <= maxFetches
}

// noteStrayLocked reports whether a peer's schedule is unknown here, and then remembers it. name may be empty.
func (k *Keeper) noteStrayLocked(peer, id, name string) bool {
	strays := k.holders.strays
	if len(id) != 2*sha256.Size || k.findLocked(id) != nil || len(strays[peer]) >= 2*schedules.Max {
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

// listStoppedStraysLocked returns the ids of a peer's unknown schedules whose runs are to be cancelled.
func (k *Keeper) listStoppedStraysLocked(peer string) (ids []string) {
	for id, name := range k.holders.strays[peer] {
		if !k.grounds.isHeld || k.isWithdrawnInHoldLocked(name) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// awaitsHoldingsLocked reports whether a peer is about to return its schedules.
func (k *Keeper) awaitsHoldingsLocked(peer string) bool {
	s := k.Fleet.Session(peer)
	return k.isInquiring() && !k.holders.asked[peer] && s != nil && !isOutdated(s)
}

// findUnaskedLocked returns the machines that may have schedules, or versions, that a restore has lost.
func (k *Keeper) findUnaskedLocked() []string {
	if !k.isInquiring() {
		return nil
	}
	return filter(k.judged, func(name string) bool {
		return !k.holders.asked[k.via[name]] || len(k.holders.strays[k.via[name]]) > 0
	})
}

// listUnaskedLocked folds the machines that may have had a newer version of a schedule that a restore has stopped.
func (k *Keeper) listUnaskedLocked(e *entry) string {
	if e.State != restored {
		return ""
	}
	return fold(e.Among(k.findUnaskedLocked()))
}

// listHoldingsLocked answers the parent's inquiry.
func (k *Keeper) listHoldingsLocked(q schedules.Inquiry) schedules.Holdings {
	out := schedules.Holdings{Names: make(map[string]string)}
	for _, e := range k.entries {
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
