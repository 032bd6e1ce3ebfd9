package job

import (
	"errors"
	"slices"
	"time"
)

// roomTime is how long outputs wait for room on a full disk before their results are stored without them.
const roomTime = time.Minute

var errNoRoom = errors.New("the disk with the store is full; free some space")

// outputAccount counts the bytes of a job's output against its own limit and the Budget. Run.mu guards the counts.
type outputAccount struct {
	budget   *Budget
	kept     int64 // So many bytes were not cut off.
	inMemory int64 // This part of kept is charged to the budget.
	dropped  int64 // The disk had no room for so many bytes.
}

// reserve reports whether n more bytes may be kept, and counts them if so.
func (a *outputAccount) reserve(n int) bool {
	if a.kept+int64(n) > MaxJobOutput || !a.budget.take(n) {
		return false
	}
	a.kept += int64(n)
	a.inMemory += int64(n)
	return true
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

// drop records that the disk had no room for n reserved bytes.
func (a *outputAccount) drop(n int64) {
	a.unreserve(int(n))
	a.dropped += n
}

// fitDisk returns the groups without the outputs for which the disk has no room now, and the bytes of those. kept
// counts the job's output so far, these groups included. It counts the other outputs in memory too, which may be
// unwritten, and doubles the sum: the store writes each one to its log and to its file.
func (b *Budget) fitDisk(groups []Group, kept int64) (fitted []Group, cut int64) {
	if b.Spare == nil || kept <= alwaysKept {
		return groups, 0
	}
	var size int64
	for _, g := range groups {
		size += int64(len(g.Output))
	}
	room := max(b.Spare()/2-(b.used.Load()-size), alwaysKept-(kept-size), 0)
	if size <= room {
		return groups, 0
	}
	fitted = slices.Clone(groups)
	for i, g := range groups {
		if n := int64(len(g.Output)); n <= room {
			room -= n
		} else {
			fitted[i].Output, fitted[i].Cut, cut = nil, g.Cut+uint64(n), cut+n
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
