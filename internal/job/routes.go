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

// Routes brings the order of a Run through sub-overlords. For an order that does not go by the map it
// does nothing, so the other files can be read without route*.go and reroute.go.
type Routes struct {
	run  *Run
	ways *ways // nil: every machine is our own

	via     []atomic.Int32 // by position in Plan.Machines: the present hop, as in ways
	batches sync.WaitGroup
	flowing atomic.Int32 // pieces of live output that are being passed on
	flowed  atomic.Int64 // when the last one was, in nanoseconds of Unix time

	// Run.mu covers these.
	tried   map[int32]uint16    // of machines with several ways: a bit for each way that was tried
	begun   map[int32]bool      // machines whose call may have begun by an earlier way
	spared  map[int32]bool      // machines whose order a sub-overlord refused before the run was resumed
	foreign map[string][]string // by sub-overlord: machines that it answered for and was not sent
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

// wait returns when every batch has ended.
func (rt *Routes) wait() { rt.batches.Wait() }

// A carrier passes the order on to sub-overlords.
type carrier interface {
	// Delegate sends a sub-overlord the order and gives take each group of results
	// that it answers, in their order; a group that comes again is given again. It returns nil
	// when the sub-overlord says that it has answered for all. When withdraw is
	// closed it tells it so and goes on; when ctx ends, it returns ctx's cause, and tells
	// it so if that wraps ErrGivenUp. Other errors are *call.Error: NoSession (it was not sent), SessionLost and
	// Unavailable (it can be asked again), NoAnswer (what it answers is none), Cancelled (it is withdrawn, and the
	// sub-overlord had not begun), or why the sub-overlord refuses.
	Delegate(ctx context.Context, hop string, d *fleetpb.Delegate, withdraw <-chan struct{}, take func(Told)) error
	// Arrival gives a channel that is closed when a machine has a session; one
	// that is closed already when it has one now.
	Arrival(hop string) <-chan struct{}
}

// Told is a group of equal results as a sub-overlord tells them.
type Told struct {
	At     []int32  // positions in Plan.Machines, ascending
	Others []string // names that are none of Plan.Machines
	Code   call.Code
	Detail string
	Output []byte   // JSON
	Cut    uint64   // bytes of output that were not kept
	Took   []uint64 // microseconds, of each of At; nil: not told
}

// ErrGivenUp is wrapped by the cause of a delegation's end when the sub-overlord is
// to stop; otherwise the job goes on without us, for now or as all results are known.
var ErrGivenUp = errors.New("given up")

// carried reports whether a machine's call goes through a sub-overlord.
func (rt *Routes) carried(i int) bool { return rt.via != nil && rt.via[i].Load() >= 0 }

// hopOf names the sub-overlord that a machine's call goes through; empty: none.
func (rt *Routes) hopOf(i int) string {
	if rt.via == nil {
		return ""
	}
	if h := rt.via[i].Load(); h >= 0 {
		return rt.ways.hops[h].name
	}
	return ""
}

// Through reports whether a machine's call goes through that sub-overlord.
func (rt *Routes) Through(machine, hop string) bool {
	i, ok := rt.run.Plan.index(machine)
	return ok && rt.hopOf(i) == hop
}

// carry sends every sub-overlord the order, and ends the machines that nothing leads to.
// at are the positions of those it is about, ascending; nil: all.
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
			for _, i := range through { // its calls begin now, whoever fails while they are on their way
				rt.run.advance(int(i), call.Sent)
			}
		}
		rt.carryBatch(ctx, w, int16(h), through, deadline, rt.sentBefore(int16(h)))
	}
}

// sentBefore reports whether an overlord before this one may have sent a sub-overlord the order.
func (rt *Routes) sentBefore(hop int16) bool {
	return rt.run.resumed && !rt.run.unsent[rt.ways.hops[hop].name]
}

// carryBatch sends a sub-overlord the order for some machines; sent says that it may
// have been sent it for them before.
func (rt *Routes) carryBatch(ctx context.Context, w carrier, h int16, at []int32, deadline time.Time, sent bool) {
	if len(at) == 0 {
		return
	}
	hop := &rt.ways.hops[h]
	b := &batch{r: rt.run, w: w, hop: h, name: hop.name, depth: hop.depth, at: at, reach: hop.branch, deadline: deadline, made: time.Now(), sent: sent}
	if len(b.rest()) == 0 {
		return
	}
	if len(rt.spared) > 0 { // it is not changed any more
		b.at = slices.DeleteFunc(slices.Clone(at), func(i int32) bool { return rt.spared[i] })
	}
	if len(rt.ways.more) > 0 || len(b.at) < len(hop.best) {
		var err error
		b.reach, err = only(hop.branch, func(name string) bool {
			i, ok := rt.run.Plan.index(name)
			if ok {
				_, ok = slices.BinarySearch(b.at, int32(i))
			}
			return ok
		})
		if err != nil { // it was read before
			b.end(b.at, call.CodeOf(err), err.Error())
			return
		}
	}
	rt.batches.Go(func() { b.run(ctx) })
}

// finishAll gives machines one result, except those that have one. took are their
// times in microseconds; nil: not known. The list of machines is not changed.
func (rt *Routes) finishAll(at []int32, res call.Result, took []uint64) {
	r := rt.run
	r.mu.Lock()
	defer r.mu.Unlock()
	doubted := len(at) > 0 && (len(rt.begun) > 0 || r.resumed) && neverBegan(res)
	ended, all := at, true
	for k, i := range at {
		counts := r.advance(int(i), call.Finished)
		if counts && doubted && rt.otherwiseLocked(int(i)) {
			r.addAllLocked([]int32{i}, honest(res))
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

// among returns those of some positions that are in others too, both ascending; nil: in all.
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

// tailTime is how long live output of sub-overlords that have given all results is
// awaited when none comes.
const tailTime = 10 * time.Second

// drain waits for live output that is still on its way behind the results: until the
// sub-overlords say that it has ended, or nothing more of it comes. It gives a channel
// that is closed when their batches have ended.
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

// Flow says that a piece of live output from a sub-overlord came; done is to be called when it was passed on.
func (rt *Routes) Flow() (done func()) {
	rt.flowing.Add(1)
	return func() {
		rt.flowed.Store(time.Now().UnixNano())
		rt.flowing.Add(-1)
	}
}
