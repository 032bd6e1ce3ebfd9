package jobs

import (
	"maps"
	"slices"
	"sync"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/target"
)

// maxWithdrawn limits the orders in a withdrawnOrders.
const maxWithdrawn = 1000

// withdrawnOrders lists, by order, the machines and sub-overlords from which it was withdrawn after a restore.
type withdrawnOrders struct {
	mu        sync.Mutex
	cancelled map[call.JobID][]string // cancelled has the sorted machines that Cancel has reached.
	from      map[call.JobID][]string
}

// Add notes a peer of an order, and reports whether it has added the order too.
func (w *withdrawnOrders) Add(order call.JobID, from string) (isNew bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.from == nil {
		w.from = make(map[call.JobID][]string)
	}

	names, known := w.from[order]
	if !known && len(w.from) >= maxWithdrawn {
		return false
	}
	if i, there := slices.BinarySearch(names, from); !there {
		w.from[order] = slices.Insert(names, i, from)
	}
	return !known
}

// List returns the orders, oldest first.
func (w *withdrawnOrders) List() (out []*apipb.WithdrawnOrder) {
	w.mu.Lock()
	defer w.mu.Unlock()
	byTime := func(a, b call.JobID) int { return a.Time().Compare(b.Time()) }
	for _, id := range slices.SortedFunc(maps.Keys(w.from), byTime) {
		out = append(out, &apipb.WithdrawnOrder{
			Job: id.String(), OrderedMs: apipb.Millis(id.Time()), Machines: target.Fold(w.from[id]),
		})
	}
	return out
}
