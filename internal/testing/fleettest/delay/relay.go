package delay

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// A crossing is the bytes of one read, on their way over the link. One without bytes carries the end of the stream.
type crossing struct {
	data  []byte
	due   time.Time
	tally *tally
	depth int // depth is the length of the longest chain that ends with this crossing.
}

// queuedCrossings is how many reads of one connection may be on the way in one direction. Even small ones do not fill
// it within a round trip.
const queuedCrossings = 1 << 13

// A lane is one direction of a connection.
type lane struct {
	way      int
	from, to net.Conn
	queue    chan crossing
}

// relay carries one connection until both directions have ended, or ctx has.
func (l *Link) relay(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	l.shakeHands(ctx)

	far, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	defer context.AfterFunc(ctx, func() {
		_ = near.Close()
		_ = far.Close()
	})()

	var lanes sync.WaitGroup
	for _, ln := range []lane{{way: up, from: near, to: far}, {way: down, from: far, to: near}} {
		ln.queue = make(chan crossing, queuedCrossings)
		lanes.Go(func() { l.readLane(ln) })
		lanes.Go(func() { l.writeLane(ctx, ln) })
	}
	lanes.Wait()
}

// shakeHands takes and counts the round trip of TCP's handshake.
func (l *Link) shakeHands(ctx context.Context) {
	l.mu.Lock()
	tally, depth, due := l.tally, l.tally.depth[down]+2, time.Now().Add(2*l.oneWay)
	tally.connections++
	l.mu.Unlock()

	sleepUntil(ctx, due)

	l.mu.Lock()
	tally.depth[down] = max(tally.depth[down], depth)
	l.mu.Unlock()
}

func (l *Link) readLane(ln lane) {
	defer close(ln.queue)
	buf := make([]byte, 256<<10)
	for {
		n, _ := ln.from.Read(buf[:l.limitRead(len(buf))]) // Any error ends the lane, and brings no bytes.
		ln.queue <- l.depart(ln.way, bytes.Clone(buf[:n]))
		if n == 0 {
			return
		}
		l.awaitRoom(ln.way)
	}
}

// limitRead keeps the crossings of a thin link small, because each arrives at once.
func (l *Link) limitRead(size int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate == 0 {
		return size
	}
	return min(size, max(1500, int(l.rate/200)))
}

func (l *Link) depart(way int, data []byte) crossing {
	l.mu.Lock()
	defer l.mu.Unlock()

	sent := time.Now()
	if l.rate > 0 {
		if sent.Before(l.idleFrom[way]) {
			sent = l.idleFrom[way]
		}
		sent = sent.Add(time.Duration(float64(len(data)) / l.rate * float64(time.Second)))
		l.idleFrom[way] = sent
	}

	l.inFlight[way] += int64(len(data))
	l.tally.bytes[way] += int64(len(data))
	l.tally.peak[way] = max(l.tally.peak[way], l.inFlight[way])
	return crossing{data: data, due: sent.Add(l.oneWay), tally: l.tally, depth: l.tally.depth[1-way] + 1}
}

func (l *Link) awaitRoom(way int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.inFlight[way] >= l.limitInFlight() && !l.closed {
		l.changed.Wait()
	}
}

func (l *Link) writeLane(ctx context.Context, ln lane) {
	for c := range ln.queue {
		sleepUntil(ctx, c.due)
		l.arrive(ln.way, c)

		if len(c.data) == 0 {
			_ = ln.to.(*net.TCPConn).CloseWrite()
		} else if _, err := ln.to.Write(c.data); err != nil {
			_ = ln.from.Close() // The sender learns that nobody listens.
		}
	}
}

func (l *Link) arrive(way int, c crossing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight[way] -= int64(len(c.data))
	if len(c.data) > 0 {
		c.tally.depth[way] = max(c.tally.depth[way], c.depth)
	}
	l.changed.Broadcast()
}

func sleepUntil(ctx context.Context, due time.Time) {
	rest := time.Until(due)
	if rest <= 0 {
		return
	}
	select {
	case <-time.After(rest):
	case <-ctx.Done():
	}
}
