// Package pace keeps a link full without filling the queue in front of it, so that an order does not wait behind a
// copy.
//
// The sender marks its data at intervals, and the receiver reports when each mark has arrived, by its own clock. What a
// mark took longer than the quickest one, it has spent in a queue. Traffic in the other direction does not count.
// docs/protocol/flow.md describes the reports.
package pace

import (
	"slices"
	"time"
)

// Sizes in bytes.
const (
	// MaxInFlight is the largest limit: 160 MB/s at 50 ms.
	MaxInFlight = 8 << 20
	// ReportEvery is the distance between the reports of a receiver that sees no marks.
	ReportEvery = 32 << 10

	minInFlight = 2 * ReportEvery
	firstFlight = 128 << 10 // takes 0.1 s at 10 Mbit/s
	firstJump   = 1 << 20   // is the most that a first flight proves about an unknown link
	minMarkStep = 15 << 10  // is less than one frame of a session
)

const (
	targetQueue = 50 * time.Millisecond // is how long a byte may wait in front of the link
	emptyQueue  = 20 * time.Millisecond // is the wait below which the link may have room
	nearRTT     = 5 * time.Millisecond  // is the round trip below which the CPU is the limit, and not the link
	minIdle     = 20 * time.Millisecond
)

// slowProofs is how many measurements in a row must find a link slow. A busy host looks slow for moments, and the queue
// of a large window would then hide that it is not.
const slowProofs = 2

// A Window limits the bytes that one sender has in flight. Times are readings of a steady clock with any origin. The
// zero value is ready; it is not for concurrent use.
type Window struct {
	limit   int // limit is the bytes that may be in flight.
	largest int // largest is the highest limit that the link had at the end of a transfer.

	sent, marked, confirmed int64  // These are offsets in the data.
	marks                   []mark // marks are those that have not arrived, oldest first.
	activeAt                time.Duration
	arrivedAt               time.Duration // arrivedAt is when the last report came.

	// These fields describe the link since the last restart.
	hasSample    bool
	first        mark          // first is the first mark that arrived.
	firstArrival time.Duration // firstArrival is its arrival by the receiver's clock.
	baseDelay    time.Duration // baseDelay is the shortest way there, plus the difference between the clocks.
	baseRTT      time.Duration // baseRTT keeps its value from a restart to the next sample.

	slowTimes  int           // slowTimes counts the finished measurements since the link last seemed near.
	queuedFor  time.Duration // queuedFor is how long the queue has been above its target.
	patience   time.Duration // patience is the least queuedFor that drains the link. Each drain doubles it.
	isDraining bool
	isBulk     bool // isBulk saves the measurements that only IsSlow needs.
}

type mark struct {
	offset        int64
	inFlight      int // inFlight includes the data before the mark.
	at            time.Duration
	inFirstFlight bool
}

// Room returns how many bytes may be sent now. If it is positive, the sender may exceed it by one frame. If it is
// zero, the sender waits for a report, which is certain to come.
func (w *Window) Room(now time.Duration) int {
	isDrained := len(w.marks) == 0
	switch {
	case w.limit == 0:
		w.limit, w.largest = firstFlight, firstJump
	case isDrained && w.isDraining:
		w.restart(now)
	case isDrained && now-w.activeAt > max(minIdle, 3*w.baseRTT):
		w.patience = 0
		w.restart(now)
	case w.isDraining:
		return 0
	}

	if isDrained {
		return max(w.limit-w.inFlight(), 1)
	}
	return max(w.limit-w.inFlight(), 0)
}

// restart measures the link anew, since it may have changed. If the first flight shows that it has not, the limit
// returns to what it was.
func (w *Window) restart(now time.Duration) {
	w.confirmed = max(w.confirmed, w.sent-minMarkStep) // No mark has followed the last bytes.
	if w.hasSample && w.baseRTT >= nearRTT {
		w.slowTimes = min(w.slowTimes+1, slowProofs)
	}
	w.largest = max(w.largest, w.limit)
	w.limit = min(w.limit, firstFlight)
	w.hasSample, w.isDraining, w.queuedFor, w.activeAt = false, false, 0, now
}

func (w *Window) inFlight() int { return int(w.sent - w.confirmed) }

// Send counts n bytes. It returns the offset behind them, and whether a mark must follow.
func (w *Window) Send(now time.Duration, n int) (offset int64, isMarked bool) {
	w.sent += int64(n)
	w.activeAt = now
	if int(w.sent-w.marked) < max(minMarkStep, w.limit/16) {
		return w.sent, false
	}

	w.marked = w.sent
	w.marks = append(w.marks, mark{offset: w.sent, inFlight: w.inFlight(), at: now, inFirstFlight: !w.hasSample})
	return w.sent, true
}

// Confirm takes a report: the data up to offset had arrived when the receiver's clock showed arrival. It returns false
// if that much was never sent. A receiver that lies about its clock changes only the speed of its own link.
func (w *Window) Confirm(now time.Duration, offset int64, arrival time.Duration) bool {
	if offset < 0 || offset > w.sent {
		return false
	}
	w.confirmed = max(w.confirmed, offset)
	w.activeAt = now

	arrived := 0
	for arrived < len(w.marks) && w.marks[arrived].offset <= offset {
		arrived++
	}
	if arrived > 0 {
		w.learn(now, w.marks[arrived-1], arrival)
		w.marks = slices.Delete(w.marks, 0, arrived)
	}
	return true
}

func (w *Window) learn(now time.Duration, m mark, arrival time.Duration) {
	rtt, delay := max(now-m.at, time.Microsecond), arrival-m.at
	if !w.hasSample {
		w.hasSample, w.first, w.firstArrival, w.baseDelay, w.baseRTT = true, m, arrival, delay, rtt
	}
	w.baseDelay, w.baseRTT = min(w.baseDelay, delay), min(w.baseRTT, rtt)
	queue := min(max(delay-w.baseDelay, 0), rtt)

	w.adjustLimit(m, rtt, queue)
	if m.inFirstFlight && m.inFlight >= firstFlight*3/4 && queue < targetQueue {
		// The spread of the first flight shows the link's rate.
		carried := scale(int(m.offset-w.first.offset), w.baseRTT, max(arrival-w.firstArrival, time.Microsecond))
		w.limit = max(w.limit, min(carried, w.largest))
	}

	passed := min(now-w.arrivedAt, rtt)
	w.arrivedAt = now
	w.watchQueue(passed, rtt, queue)

	if w.baseRTT < nearRTT {
		w.slowTimes = 0
	} else if !w.IsSlow() && !w.isBulk {
		w.isDraining = true
	}
}

// adjustLimit uses that the link has carried the bytes before a mark within the mark's round trip.
func (w *Window) adjustLimit(m mark, rtt, queue time.Duration) {
	fitting := scale(m.inFlight, rtt-queue+targetQueue, rtt)
	switch {
	case queue > targetQueue && w.queuedFor > w.baseRTT/2: // A burst or a busy moment makes a queue that passes.
		w.limit = min(w.limit, fitting)
	case queue > emptyQueue:
		w.limit = max(w.limit, fitting)
	default:
		w.limit = max(w.limit, fitting, scale(m.inFlight, rtt+w.baseRTT, rtt)) // That doubles it on an idle link.
	}
	w.limit = min(max(w.limit, minInFlight), MaxInFlight)
}

// watchQueue drains the link if a lower limit does not shorten the queue. Then the route has become longer, or the
// queue is of other traffic, to which the sender must not yield for ever.
func (w *Window) watchQueue(passed, rtt, queue time.Duration) {
	if queue <= targetQueue {
		w.queuedFor = 0
		return
	}
	w.queuedFor += passed
	if !w.isDraining && w.queuedFor > max(4*rtt, w.patience) {
		w.isDraining, w.patience = true, 2*w.queuedFor
	}
}

// scale returns n*times/per, but at most MaxInFlight.
func scale(n int, times, per time.Duration) int {
	return int(min(float64(n)*float64(times)/float64(per), MaxInFlight))
}

// IsSlow reports whether the link has proved long or thin. Then large windows and compression pay.
func (w *Window) IsSlow() bool { return w.slowTimes >= slowProofs }

// Foresee returns a number of bytes that the limit will hardly exceed within two round trips, or zero unless the link
// is slow.
func (w *Window) Foresee() int {
	switch {
	case !w.IsSlow():
		return 0
	case !w.hasSample:
		return 2 * w.largest
	}
	return 4 * w.limit
}
