package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"dominion/internal/work/steps"
)

// roomTime is how long outputs wait for room on a full disk before their results are stored without them.
const roomTime = time.Minute

var errNoRoom = errors.New("the disk with the store is full; free some space")

// outputAccount counts the bytes of a job's output against its own limit and the Budget. Run.mu guards the counts.
type outputAccount struct {
	budget   *Budget
	kept     int64 // So many bytes were not cut off.
	inMemory int64 // This part of kept is charged to the budget.
	dropped  int64 // The store had no room for so many bytes.
}

// reserve reports whether n more bytes may be kept, and counts them if so.
func (a *outputAccount) reserve(n int) bool {
	if a.inMemory+int64(n) > MaxJobOutput || !a.budget.take(n) {
		return false
	}
	a.kept += int64(n)
	a.inMemory += int64(n)
	return true
}

// charge counts n bytes that are kept whatever the limits say.
func (a *outputAccount) charge(n int) {
	a.budget.used.Add(int64(n))
	a.kept += int64(n)
	a.inMemory += int64(n)
}

// unreserve undoes reserve.
func (a *outputAccount) unreserve(n int) {
	a.release(int64(n))
	a.kept -= int64(n)
}

// release gives n bytes that have left the memory back to the budget.
func (a *outputAccount) release(n int64) {
	a.inMemory -= n
	a.budget.used.Add(-n)
}

// drop records that the store had no room for n reserved bytes.
func (a *outputAccount) drop(n int64) {
	a.unreserve(int(n))
	a.dropped += n
}

// abridge returns the group with only the small fields of its output.
func (g *Group) abridge() Group {
	short := *g
	short.Output = steps.Abridge(g.Output)
	short.Cut += uint64(len(g.Output) - len(short.Output))
	return short
}

// findDiskRoom returns how many of size bytes the disk takes, after old outputs have made room. It counts the other
// outputs in memory too, which may be unwritten, and doubles the sum: the store writes each to its log and its file.
func (b *Budget) findDiskRoom(ctx context.Context, size int64) int64 {
	if b.Spare == nil {
		return size
	}
	measure := func() int64 { return b.Spare()/2 - (b.used.Load() - size) }
	room := measure()
	if room >= size || b.MakeRoom == nil {
		return room
	}
	b.MakeRoom(ctx, 2*size)
	return measure()
}

// fitStore abridges the outputs for which the job's limit or the disk has no room now, and returns the bytes that this
// saves. kept counts the job's output so far, these groups included.
func (b *Budget) fitStore(ctx context.Context, groups []Group, kept int64) (fitted []Group, cut int64) {
	var size int64
	for _, g := range groups {
		size += int64(len(g.Output))
	}
	if kept <= alwaysKept || size == 0 {
		return groups, 0
	}
	earlier := kept - size
	room := max(min(b.findDiskRoom(ctx, size), MaxJobOutput-earlier), alwaysKept-earlier, 0)
	if size <= room {
		return groups, 0
	}

	fitted = slices.Clone(groups)
	for i, g := range groups {
		if n := int64(len(g.Output)); n <= room {
			room -= n
		} else {
			fitted[i] = g.abridge()
			cut += n - int64(len(fitted[i].Output))
		}
	}
	return fitted, cut
}

// awaitsRoom reports whether outputs that have not fitted since began should wait. A disk that is quite full is
// usually cleared soon, whereas one that is nearly full may stay so, and must not delay every job.
func (r *Run) awaitsRoom(began time.Time) bool {
	full := r.output.budget.Full
	return full != nil && time.Since(began) < roomTime && !r.Cancelled() && full()
}
