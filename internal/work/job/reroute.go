package job

import (
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
)

// reroute moves machines to another route, direct or through a connected sub-overlord, and returns those
// that have none. If lost is set, this sub-overlord lost its session and may have begun the calls;
// otherwise it reported that it cannot reach them. A machine's journal keeps it from running the order
// twice.
func (b *batch) reroute(ctx context.Context, rest []int32, lost bool) (left []int32) {
	r := b.r
	if len(r.Plan.ways.more) == 0 || !b.cancelled.IsZero() {
		return rest
	}
	type to struct {
		hop  int16
		sent bool
	}
	moved := make(map[to][]int32)
	for _, i := range rest {
		if !b.holds(i) {
			continue
		}
		h, ok := b.another(i, lost)
		back := !ok && !lost && r.Routes.backToFirst(i, b.hop)
		if back {
			h, ok = r.Plan.ways.more[i][0].hop, true
		}
		if !ok {
			left = append(left, i)
			continue
		}
		if lost && b.sent {
			r.Routes.markMaybeBegun(i)
		}
		if b.left == nil {
			b.left = make(map[int32]bool)
		}
		b.left[i] = true
		r.forgetOffline(i)
		r.Routes.via[i].Store(int32(h)) // only this batch moves the machines that it holds
		if h == direct {
			r.inbox.postUpdate(int(i), func(u *callUpdate) { u.rerouted = true })
			continue
		}
		x := to{h, back || r.Routes.sentBefore(h)}
		moved[x] = append(moved[x], i)
	}
	for x, at := range moved {
		r.log.Info("using another route to reach the machines", "job", r.Plan.ID.String(), "hop", b.name, "through",
			r.Plan.ways.hops[x.hop].name, "machines", len(at))
		r.Routes.carryBatch(ctx, b.w, x.hop, at, b.deadline, x.sent)
	}
	return left
}

// backToFirst reports whether a machine with no route left should wait for its first sub-overlord, which
// may have delivered the call. If so, it marks that route as tried.
func (rt *Routes) backToFirst(i int32, from int16) bool {
	rt.run.mu.Lock()
	defer rt.run.mu.Unlock()
	ways := rt.ways.more[i]
	if !rt.mayHaveBegunLocked(int(i)) || len(ways) == 0 || ways[0].hop == direct || ways[0].hop == from || rt.tried[i]&1 != 0 {
		return false
	}
	if rt.tried == nil {
		rt.tried = make(map[int32]uint16)
	}
	rt.tried[i] |= 1
	return true
}

// markMaybeBegun records that a machine's call may have begun on the route that it is leaving.
func (rt *Routes) markMaybeBegun(i int32) {
	rt.run.mu.Lock()
	defer rt.run.mu.Unlock()
	if rt.begun == nil {
		rt.begun = make(map[int32]bool)
	}
	rt.begun[i] = true
}

// another returns an untried route to a machine. If the order waits for machines, the sub-overlord is lost
// and the batch is older than retryEvery, routes that were tried count too.
func (b *batch) another(i int32, lost bool) (int16, bool) {
	again := lost && b.r.Plan.Wait && time.Since(b.made) >= retryEvery
	return b.r.Routes.another(i, b.hop, again, func(hop string) bool { return await.Closed(b.w.Arrival(hop)) })
}

// another returns the next route to a machine that is direct or whose sub-overlord is up, and marks it as
// tried. The original route comes last.
func (rt *Routes) another(i int32, from int16, again bool, up func(hop string) bool) (int16, bool) {
	rt.run.mu.Lock()
	defer rt.run.mu.Unlock()
	ways := rt.ways.more[i]
	for n := range ways {
		k := (n + 1) % len(ways)
		w := ways[k]
		if w.hop == from || !again && rt.tried[i]&(1<<k) != 0 {
			continue
		}
		if w.hop != direct && !up(rt.ways.hops[w.hop].name) {
			continue
		}
		if rt.tried == nil {
			rt.tried = make(map[int32]uint16)
		}
		rt.tried[i] |= 1 << k
		return w.hop, true
	}
	return 0, false
}

// acceptedFor returns the machines of at for which the sub-overlord's result counts. For a rerouted machine
// it counts only if the machine itself produced it.
func (b *batch) acceptedFor(at []int32, res call.Result) []int32 {
	if len(b.r.Plan.ways.more) == 0 || !neverBegan(res) && res.Code != call.SessionLost && res.Code != call.NoAnswer {
		return at
	}
	return slices.DeleteFunc(slices.Clone(at), func(i int32) bool { return !b.holds(i) })
}

// neverBegan reports whether a result means that the call did not begin on this route.
func neverBegan(res call.Result) bool {
	switch res.Code {
	case call.OK, call.Failed, call.Timeout, call.Internal, call.Unknown, call.SessionLost, call.NoAnswer, call.Repeated:
		return false
	case call.Cancelled:
		return res.Cause == call.Unsent
	}
	return true
}

// mayHaveBegunLocked reports whether a call may have begun on an earlier route. The caller holds Run.mu.
func (rt *Routes) mayHaveBegunLocked(i int) bool {
	r := rt.run
	if rt.begun[int32(i)] {
		return true
	}
	return r.earlier.resumed && rt.ways != nil && slices.ContainsFunc(rt.ways.more[int32(i)], func(w way) bool {
		if w.hop == direct {
			return !r.earlier.unsent[r.name(i)]
		}
		return !r.earlier.unsent[rt.ways.hops[w.hop].name]
	})
}

// asMaybeBegun rewrites a "never began" result as SessionLost, for a call that an earlier route may have begun.
func asMaybeBegun(res call.Result) call.Result {
	detail := detailMayHaveRun + res.Code.String() + ": " + res.Detail
	return call.Result{Machine: res.Machine, Code: call.SessionLost, Detail: detail}
}

// move sends the order to the sub-overlords that elsewhere picked.
func (d *driver) move(ctx context.Context) {
	for h, at := range d.moved {
		slices.Sort(at)
		d.r.Routes.carryBatch(ctx, d.w, h, at, d.deadline, d.r.Routes.sentBefore(h))
	}
	d.moved = nil
}

// tryOtherRoute moves a disconnected machine to a route through a sub-overlord, and reports whether it did.
func (d *driver) tryOtherRoute(i int) bool {
	r := d.r
	if r.Routes.via == nil || len(r.Plan.ways.more) == 0 || !d.cancelled.IsZero() {
		return false
	}
	h, ok := r.Routes.another(int32(i), direct, false, func(hop string) bool { return await.Closed(d.w.Arrival(hop)) })
	if !ok || h == direct {
		return false
	}
	r.Routes.via[i].Store(int32(h))
	if d.moved == nil {
		d.moved = make(map[int16][]int32)
	}
	d.moved[h] = append(d.moved[h], int32(i))
	return true
}

// excludeRefusedLocked marks a machine whose stored result shows that its sub-overlord never took the order. The
// resumed job leaves the machine out, so that its call does not begin after all.
func (rt *Routes) excludeRefusedLocked(i int, g Group) {
	if rt.ways == nil || g.Cause != call.NotDelegated {
		return
	}
	if rt.spared == nil {
		rt.spared = make(map[int32]bool)
	}
	rt.spared[int32(i)] = true
}
