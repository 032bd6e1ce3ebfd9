package jobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/work/job"
)

// Table holds the open jobs.
type Table struct {
	mu       sync.RWMutex
	reserved int
	shares   map[string]jobShare // by ticket.owner
	byCall   map[uint64]*Running
	byJob    map[call.JobID]*Running   // by the job's id on this overlord
	byOrder  map[call.JobID][]*Running // by the order's id, which machines use; several jobs if it came by several routes
	asks     map[uint64]*question
	hops     map[uint64]*hopCall
}

// Limits on the memory that one owner's jobs use.
const (
	maxOwnerCost = 1 << 30 // bytes, estimated
	costOfName   = 128     // bytes per machine of an order, including its share of the tree
)

// ownerAbove is the owner of the jobs that come from the parent.
const ownerAbove = "the parent overlord"

// ticket is a job's claim on the table.
type ticket struct {
	owner string // for display; empty: root on this host, who has no quota
	cost  int    // bytes of memory, estimated
}

type jobShare struct{ jobs, cost int }

func ticketOf(p *job.Plan) ticket {
	t := ticket{cost: 1 + 3*proto.Size(p.Reach) + 2*len(p.Args) + len(p.Target) + costOfName*(p.Tree.Len()+len(p.Unknown))}
	switch {
	case p.Part:
		t.owner = ownerAbove
	case p.Operator != caller.Root:
		t.owner = "operator " + p.Operator
	}
	return t
}

// reserve takes one of most slots for a job. One owner may use half of them and up to maxOwnerCost, but
// its first job may have any cost. The error has code Busy.
func (t *Table) reserve(most int, x ticket) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.shares[x.owner]; x.owner != "" && s.jobs > 0 && (s.jobs >= most/2 || s.cost+x.cost > maxOwnerCost) {
		return call.Errorf(call.Busy, "%s has too many running jobs here, or they are too large; try again later",
			x.owner)
	}
	if t.reserved >= most {
		return call.Errorf(call.Busy, "the limit of %d running jobs has been reached; try again later", most)
	}
	t.takeLocked(1, x)
	return nil
}

// resume takes a slot for a job regardless of the limits.
func (t *Table) resume(x ticket) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.takeLocked(1, x)
}

func (t *Table) release(x ticket) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.takeLocked(-1, x)
}

func (t *Table) takeLocked(n int, x ticket) {
	if t.shares == nil {
		t.shares = make(map[string]jobShare)
	}
	t.reserved += n
	s := t.shares[x.owner]
	if t.shares[x.owner] = (jobShare{s.jobs + n, s.cost + n*x.cost}); s.jobs+n == 0 {
		delete(t.shares, x.owner)
	}
}

func (t *Table) add(r *Running) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byCall == nil {
		t.byCall, t.byJob, t.byOrder = make(map[uint64]*Running), make(map[call.JobID]*Running), make(map[call.JobID][]*Running)
	}
	t.byCall[r.id] = r
	t.byJob[r.Run.Plan.ID] = r
	order := r.Run.Plan.Order.Job
	t.byOrder[order] = append(t.byOrder[order], r)
}

func (t *Table) remove(r *Running) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byJob, r.Run.Plan.ID)
	order := r.Run.Plan.Order.Job
	if left := slices.DeleteFunc(t.byOrder[order], func(x *Running) bool { return x == r }); len(left) > 0 {
		t.byOrder[order] = left
	} else {
		delete(t.byOrder, order)
	}
	t.takeLocked(-1, ticketOf(r.Run.Plan))
}

// rename moves a job from call id old to id; either may be 0.
func (t *Table) rename(r *Running, old, id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byCall, old)
	if id != 0 {
		t.byCall[id] = r
	}
}

func (t *Table) addQuestion(a *question) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.asks == nil {
		t.asks = make(map[uint64]*question)
	}
	t.asks[a.id] = a
}

func (t *Table) removeQuestion(a *question) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.asks, a.id)
}

func (t *Table) question(id uint64) *question {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.asks[id]
}

func (t *Table) call(id uint64) *Running {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byCall[id]
}

func (t *Table) job(id call.JobID) *Running {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byJob[id]
}

// Of returns the open jobs of an order.
func (t *Table) Of(order call.JobID) []*Running {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Clone(t.byOrder[order])
}

// awaiting returns the open job of an order that includes machine, or nil.
func (t *Table) awaiting(order call.JobID, machine string) *Running {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, r := range t.byOrder[order] {
		if r.Run.Concerns(machine) {
			return r
		}
	}
	return nil
}

func (t *Table) addHop(c *hopCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hops == nil {
		t.hops = make(map[uint64]*hopCall)
	}
	t.hops[c.id] = c
}

func (t *Table) removeHop(c *hopCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.hops, c.id)
}

func (t *Table) hop(id uint64) *hopCall {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.hops[id]
}

// hopsOf returns the orders of a job that a sub-overlord has not answered yet.
func (t *Table) hopsOf(r *Running, hop string) (out []*hopCall) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, c := range t.hops {
		if c.r == r && c.hop == hop {
			out = append(out, c)
		}
	}
	return out
}

// All returns the open jobs.
func (t *Table) All() []*Running {
	t.mu.RLock()
	defer t.mu.RUnlock()
	out := make([]*Running, 0, len(t.byJob))
	for _, r := range t.byJob {
		out = append(out, r)
	}
	return out
}

// Wait returns when no job is busy (see job.Run.Busy), or ctx has ended.
func (t *Table) Wait(ctx context.Context) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for slices.ContainsFunc(t.All(), (*Running).busy) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Count returns the number of open jobs.
func (t *Table) Count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byJob)
}
