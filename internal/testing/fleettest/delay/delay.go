// Package delay is a TCP relay on loopback that stands for a distant link. It delays bytes and limits their rate, and
// counts round trips and bytes, which a busy machine hardly disturbs.
//
// It has no loss and no slow start, so a real link is slower for every tool. The queue before a limited link holds a
// megabyte and two round trips, as that of a home router may.
package delay

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// The directions of a link.
const (
	up   = 0 // from the side that dialled
	down = 1
)

// mostInFlight is how many bytes may be on the way in one direction of a link without a limit on its rate.
const mostInFlight = 64 << 20

// Counts are what has crossed a link since [Link.Set].
type Counts struct {
	// RoundTrips is half the longest chain of crossings in which each began after the one before had arrived. A new
	// connection costs one, as TCP's handshake does. While both sides keep sending, this is the time that has passed,
	// divided by the round-trip time.
	RoundTrips  int
	Connections int
	// Up is the bytes from the side that dialled, and Down the bytes to it.
	Up, Down int64
	// PeakUp and PeakDown are the most bytes that were on the way at once: a protocol's window.
	PeakUp, PeakDown int64
}

// A tally collects Counts. Bytes that are on the way during [Link.Set] still belong to the old tally.
type tally struct {
	connections int
	depth       [2]int // depth is the longest chain of crossings that has arrived, by the direction of its last.
	bytes, peak [2]int64
}

// A Link relays connections to any number of addresses, which share its rate. It ends with the test.
type Link struct {
	t       testing.TB
	running sync.WaitGroup

	mu       sync.Mutex
	changed  *sync.Cond    // changed tells of fewer bytes on the way, of Set, and of the end.
	oneWay   time.Duration // oneWay is half the round-trip time.
	rate     float64       // rate is the bytes a second in each direction; zero means any.
	inFlight [2]int64
	idleFrom [2]time.Time // idleFrom is when a limited link will have sent what it has queued.
	tally    *tally
	closed   bool
}

// New returns a link without delay or limit.
func New(t testing.TB) *Link {
	l := &Link{t: t, tally: new(tally)}
	l.changed = sync.NewCond(&l.mu)
	t.Cleanup(func() {
		l.mu.Lock()
		l.closed = true
		l.changed.Broadcast()
		l.mu.Unlock()
		l.running.Wait()
	})
	return l
}

// To returns a new address that leads over the link to target. Both are host:port.
func (l *Link) To(target string) string {
	l.t.Helper()
	ctx := l.t.Context()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		l.t.Fatal(err)
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })

	l.running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			l.running.Go(func() { l.relay(ctx, near, target) })
		}
	})
	return listener.Addr().String()
}

// Set sets the round-trip time and the megabits a second of each direction, and begins new counts. Zero megabits mean
// no limit.
func (l *Link) Set(roundTrip time.Duration, megabits float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.oneWay, l.rate, l.tally = roundTrip/2, megabits*1e6/8, new(tally)
	l.changed.Broadcast()
}

// Counts returns what has crossed the link since the last Set.
func (l *Link) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{
		RoundTrips:  max(l.tally.depth[up], l.tally.depth[down]) / 2,
		Connections: l.tally.connections,
		Up:          l.tally.bytes[up],
		Down:        l.tally.bytes[down],
		PeakUp:      l.tally.peak[up],
		PeakDown:    l.tally.peak[down],
	}
}

// limitInFlight returns how many bytes may be on the way in one direction. The caller holds mu.
func (l *Link) limitInFlight() int64 {
	if l.rate == 0 {
		return mostInFlight
	}
	return int64(l.rate*4*l.oneWay.Seconds()) + 1<<20
}
