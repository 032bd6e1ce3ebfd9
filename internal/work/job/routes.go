package job

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
)

// Routes sends the order of a Run through sub-overlords. It does nothing for an order that does not use
// the map, so the other files can be read without route*.go and reroute.go.
type Routes struct {
	run  *Run
	ways *ways // nil: all machines are reached directly

	via     []atomic.Int32 // by position in Plan.Machines: the current hop, encoded as in ways.best
	batches sync.WaitGroup
	flowing atomic.Int32 // chunks of live output that are being forwarded
	flowed  atomic.Int64 // when the last chunk was forwarded, in Unix nanoseconds

	// Run.mu guards these.
	tried   map[int32]uint16    // for machines with several routes: one bit per route tried
	begun   map[int32]bool      // machines whose call may have begun on an earlier route
	spared  map[int32]bool      // machines whose order a sub-overlord refused before the run was resumed
	foreign map[string][]string // by sub-overlord: machines that it answered for but was not delegated
}

func (rt *Routes) init(r *Run) {
	if rt.run, rt.ways = r, r.Plan.ways; rt.ways == nil {
		return
	}
	rt.via = make([]atomic.Int32, len(r.state))
	for i, h := range rt.ways.best {
		rt.via[i].Store(int32(h))
	}
}

func (rt *Routes) wait() { rt.batches.Wait() }

// A carrier passes the order on to sub-overlords.
type carrier interface {
	// Delegate sends a sub-overlord the order and calls take for each group of results, in order, repeats
	// included. It returns nil once the sub-overlord has answered for all machines. When withdraw is
	// closed, it forwards the cancellation and keeps reading. When ctx ends, it returns ctx's cause, and
	// cancels the order there if the cause wraps ErrGivenUp. Other errors are *call.Error: NoSession (not
	// sent), SessionLost or Unavailable (may be retried), NoAnswer (an invalid answer), Cancelled
	// (withdrawn before the sub-overlord began), or the sub-overlord's refusal.
	Delegate(ctx context.Context, hop string, d *fleetpb.Delegate, withdraw <-chan struct{}, take func(HopResults)) error
	// Arrival returns a channel that is closed once hop has a session, which may be at once.
	Arrival(hop string) <-chan struct{}
	// FindReturnEnd returns until when an order that was given at some time waits for a peer that is restarting, or
	// has yet to notice this overlord's restart. It is zero or in the past for any other peer.
	FindReturnEnd(peer string, given time.Time) time.Time
}

// HopResults is a group of equal results as a sub-overlord reports it.
type HopResults struct {
	At     []int32  // positions in Plan.Machines, ascending
	Others []string // names that are not in Plan.Machines
	Code   call.Code
	Cause  call.Cause
	Detail string
	Output []byte   // JSON
	Cut    uint64   // bytes of output that were not kept
	Took   []uint64 // microseconds for each of At; nil: not reported
}

// ErrGivenUp tells the sub-overlord to stop, if the cause that ends a delegation wraps it. With any other
// cause its job continues: this overlord is stopping, or has all results.
var ErrGivenUp = errors.New("given up")

// isDelegated reports whether a machine's call goes through a sub-overlord.
func (rt *Routes) isDelegated(i int) bool { return rt.via != nil && rt.via[i].Load() >= 0 }

// hopOf returns the sub-overlord that a machine's call goes through, or "".
func (rt *Routes) hopOf(i int) string {
	if rt.via == nil {
		return ""
	}
	if h := rt.via[i].Load(); h >= 0 {
		return rt.ways.hops[h].name
	}
	return ""
}

// NextHop returns the sub-overlord that a machine's call goes through, or else the machine.
func (r *Run) NextHop(machine string) string {
	if i, ok := r.Plan.index(machine); ok && r.Routes.isDelegated(i) {
		return r.Routes.hopOf(i)
	}
	return machine
}

// Through reports whether a machine's call goes through that sub-overlord.
func (rt *Routes) Through(machine, hop string) bool {
	i, ok := rt.run.Plan.index(machine)
	return ok && rt.hopOf(i) == hop
}

// carry sends the order to each sub-overlord and ends the calls of machines without a route. at limits it
// to those positions, ascending; nil means all.
func (rt *Routes) carry(ctx context.Context, w carrier, at []int32, deadline time.Time) {
	if rt.ways == nil {
		return
	}
	for _, i := range among(rt.ways.none, at) {
		rt.run.finish(int(i), call.Result{Machine: rt.run.name(int(i)), Code: call.UnknownName, Detail: detailNoWay})
	}
	for h := range rt.ways.hops {
		through := among(rt.ways.hops[h].best, at)
		if at != nil {
			for _, i := range through { // the stage has begun, so a failure elsewhere must not leave them out
				rt.run.advance(int(i), call.Sent)
			}
		}
		rt.carryBatch(ctx, w, int16(h), through, deadline, rt.sentBefore(int16(h)))
	}
}

// sentBefore reports whether an earlier process may have sent hop the order.
func (rt *Routes) sentBefore(hop int16) bool {
	return rt.run.earlier.resumed && !rt.run.earlier.unsent[rt.ways.hops[hop].name]
}

// carryBatch starts a batch for the machines at; sent means that hop h may have their order already.
func (rt *Routes) carryBatch(ctx context.Context, w carrier, h int16, at []int32, deadline time.Time, sent bool) {
	if len(at) == 0 {
		return
	}
	hop := &rt.ways.hops[h]
	b := &batch{
		r: rt.run, w: w, hop: h, name: hop.name, depth: hop.depth, at: at, reach: hop.branch, deadline: deadline,
		made: time.Now(), sent: sent, mayRun: sent,
	}
	if len(b.rest()) == 0 {
		return
	}
	if len(rt.spared) > 0 { // read-only by now, so no lock is needed
		b.at = slices.DeleteFunc(slices.Clone(at), func(i int32) bool { return rt.spared[i] })
	}
	if len(rt.ways.more) > 0 || len(b.at) < len(hop.best) {
		names := make([]string, len(b.at))
		for k, i := range b.at {
			names[k] = rt.run.name(int(i))
		}
		b.reach = rt.run.Plan.filterBranch(hop.branch, names)
	}
	rt.batches.Go(func() { b.run(ctx) })
}

// finishAll gives res to the machines of at that have no result yet. took holds their times in
// microseconds, or is nil. It does not modify at.
func (rt *Routes) finishAll(at []int32, res call.Result, took []uint64) {
	r := rt.run
	r.mu.Lock()
	defer r.mu.Unlock()
	doubted := len(at) > 0 && (len(rt.begun) > 0 || r.earlier.resumed) && neverBegan(res)
	ended, all := at, true
	for k, i := range at {
		counts := r.advance(int(i), call.Finished)
		if counts && doubted && rt.mayHaveBegunLocked(int(i)) {
			r.addAllLocked([]int32{i}, asMaybeBegun(res))
			counts = false
		}
		switch {
		case counts && took != nil:
			r.fold.took[i] = Micros(took[k])
		case !counts && all:
			ended, all = slices.Clone(at[:k]), false
		}
		if counts && !all {
			ended = append(ended, i)
		}
	}
	if len(ended) > 0 {
		r.addAllLocked(ended, res)
	}
}

// among returns the intersection of two ascending lists of positions. A nil others stands for all.
func among(some, others []int32) []int32 {
	if others == nil {
		return some
	}
	var out []int32
	for _, i := range some {
		if _, ok := slices.BinarySearch(others, i); ok {
			out = append(out, i)
		}
	}
	return out
}

// tailTime is how long drain waits for more live output after the sub-overlords have sent all results.
const tailTime = 10 * time.Second

// drain waits for live output that trails the results, until the sub-overlords end it or it has been idle
// for tailTime. The returned channel is closed when their batches have ended.
func (rt *Routes) drain(ctx context.Context) (ended <-chan struct{}) {
	over := make(chan struct{})
	go func() { // ends with the batches, which Do waits for
		rt.batches.Wait()
		close(over)
	}()
	tick := time.NewTicker(tailTime / 10)
	defer tick.Stop()
	for since := time.Now(); ; {
		select {
		case <-over:
			return over
		case <-ctx.Done():
			return over
		case now := <-tick.C:
			if since = later(since, time.Unix(0, rt.flowed.Load())); rt.flowing.Load() > 0 {
				since = now
			}
			if now.Sub(since) >= tailTime {
				return over
			}
		}
	}
}

// Flow records that live output from a sub-overlord has arrived. Call done once it has been forwarded.
func (rt *Routes) Flow() (done func()) {
	rt.flowing.Add(1)
	return func() {
		rt.flowed.Store(time.Now().UnixNano())
		rt.flowing.Add(-1)
	}
}
