package job

import (
	"bytes"
	"crypto/sha256"
	"hash/maphash"
	"math"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/target"
)

// Group is a set of machines with equal results. A run builds it and the store keeps it as one row with
// one audit record, so thousands of equal answers cost a few rows. Output is there even if it was streamed
// live, because a stream may be dropped.
type Group struct {
	Number int      // within its job, from 0
	Names  []string // sorted, read-only; the store neither reads nor sets it
	Folded string   // the names, folded
	Count  int      // machines
	Status call.Status
	Code   call.Code
	Cause  call.Cause
	Detail string
	Output []byte            // JSON; nil when there is none; with Cut, at most what steps.Abridge leaves
	Cut    uint64            // bytes of output that were not kept
	Sum    [sha256.Size]byte // of the output as the machines sent it; zero: of Output. Only the audit record keeps it
	Took   []time.Duration   // per machine, in the order of Names; read-only

	Record  int64 // index of its audit record; the store sets it
	Dropped bool  // the store has removed or abridged the output
}

// Result returns the result that the machines share, with the longest of their times.
func (g *Group) Result() call.Result {
	res := call.Result{Code: g.Code, Cause: g.Cause, Detail: g.Detail, Output: g.Output, Cut: g.Cut}
	if len(g.Took) > 0 {
		res.Took = slices.Max(g.Took)
	}
	return res
}

// FromMachine returns a result that a machine has sent, with its cause. One of a method that has run has none.
func FromMachine(res call.Result) call.Result {
	if res.Took == 0 {
		res.Cause = errtext.ReadCause(res)
	}
	return res
}

// folder folds equal results into groups. It identifies a machine by its place: its index in Plan.Machines
// followed by Plan.Unknown.
type folder struct {
	plan   *Plan
	seed   maphash.Seed
	took   []time.Duration // by place; set once the result is known
	groups []*gathering
	byHash map[uint64][]*gathering
}

// gathering is a group that can still grow; at holds the places of its machines.
type gathering struct {
	Group
	at []int32
}

func newFolder(p *Plan) *folder {
	f := &folder{plan: p, seed: maphash.MakeSeed(), byHash: make(map[uint64][]*gathering)}
	f.took = make([]time.Duration, f.places())
	return f
}

// places returns the number of machines that the job accounts for.
func (f *folder) places() int { return len(f.plan.Machines()) + len(f.plan.Unknown) }

// add adds the machines at the given places to the group of r, and may retain at. The caller has set their
// times. A new group keeps r.Output if the account has room for it, and otherwise abridges it.
func (f *folder) add(at []int32, r call.Result, account *outputAccount) {
	h := maphash.Bytes(f.seed, r.Output) ^ maphash.String(f.seed, r.Detail) ^ uint64(r.Code)
	for _, g := range f.byHash[h] {
		hasSameEnd := g.Code == r.Code && g.Cause == r.Cause && g.Status == r.Status()
		if hasSameEnd && g.Detail == r.Detail && g.sameOutput(r) {
			if n := len(g.at); n+len(at) > cap(g.at) { // one group usually ends up with all machines
				g.at = slices.Grow(g.at, min(max(4*n, len(at)), f.places()))
			}
			g.at = append(g.at, at...)
			return
		}
	}
	g := &gathering{
		Group: Group{Status: r.Status(), Code: r.Code, Cause: r.Cause, Detail: r.Detail, Output: r.Output, Cut: r.Cut},
		at:    slices.Clip(at),
	}
	if len(r.Output) > 0 && !account.reserve(len(r.Output)) {
		g.Sum = sha256.Sum256(r.Output)
		g.Group = g.abridge()
		account.charge(len(g.Output))
	}
	f.byHash[h] = append(f.byHash[h], g)
	f.groups = append(f.groups, g)
}

func (g *Group) sameOutput(r call.Result) bool {
	switch {
	case r.Cut > 0 && len(r.Output) == 0: // A sub-overlord has kept nothing that could be compared.
		return false
	case g.Cut > r.Cut:
		return g.Sum == sha256.Sum256(r.Output)
	}
	return g.Cut == r.Cut && bytes.Equal(g.Output, r.Output)
}

// fold returns the groups gathered so far, numbered from first, and resets the folder.
func (f *folder) fold(first int) []Group {
	out := make([]Group, len(f.groups))
	for i, g := range f.groups {
		g.Number, g.Count = first+i, len(g.at)
		f.name(g)
		if g.Sum == ([sha256.Size]byte{}) {
			g.Sum = sha256.Sum256(g.Output)
		}
		out[i] = g.Group
	}
	f.groups = f.groups[:0]
	clear(f.byHash)
	return out
}

// name fills in the group's Names, Took and Folded.
func (f *folder) name(g *gathering) {
	machines := f.plan.Machines()
	if len(g.at) == len(machines) && len(f.plan.Unknown) == 0 {
		g.Names, g.Took, g.Folded = machines, f.took, f.plan.FoldedMachines()
		return
	}
	f.sort(g)
	g.Names, g.Took = make([]string, len(g.at)), make([]time.Duration, len(g.at))
	for i, at := range g.at {
		g.Took[i] = f.took[at]
		if int(at) < len(machines) {
			g.Names[i] = machines[at]
		} else {
			g.Names[i] = f.plan.Unknown[int(at)-len(machines)]
		}
	}
	if n := len(g.at); n == 0 || int(g.at[n-1]) < len(machines) {
		g.Folded = f.plan.roster().Fold(g.at)
		return
	}
	// Unknown names share one result and have no times, so Took need not be sorted with Names.
	slices.Sort(g.Names)
	g.Folded = target.Fold(g.Names)
}

// sort sorts a group by place. Machines answer in any order, so a large group is sorted with a bitmap
// instead of comparisons.
func (f *folder) sort(g *gathering) {
	if slices.IsSorted(g.at) {
		return
	}
	g.at = slices.Clone(g.at) // the scope may share the slice
	if 16*len(g.at) < f.places() {
		slices.Sort(g.at)
		return
	}
	in := make([]bool, f.places())
	for _, at := range g.at {
		in[at] = true
	}
	sorted := g.at[:0]
	for at, is := range in {
		if is {
			sorted = append(sorted, int32(at))
		}
	}
	g.at = sorted
}

// Micros converts the microseconds that a machine reports to a duration, without overflow.
func Micros(us uint64) time.Duration {
	return time.Duration(min(us, uint64(math.MaxInt64/time.Microsecond))) * time.Microsecond
}
