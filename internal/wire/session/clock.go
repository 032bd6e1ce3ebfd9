package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

// ErrDead ends a session whose peer has been silent for too long.
var ErrDead = errors.New("timed out waiting for data from the peer")

// Default times of the heartbeat.
const (
	PingEvery = 15 * time.Second
	DeadAfter = 45 * time.Second
)

// Clock sends the heartbeats of all sessions of a process from one goroutine. An overlord sends each session a PING
// per interval. Sessions ping in batches, each at a random time of the interval: waking up costs more than a PING,
// but a large fleet must not ping at once. A machine pings only if the overlord's PING is late. A session that
// receives no frame for the dead time is ended.
type Clock struct {
	interval, dead time.Duration

	mu   sync.Mutex
	heap []*beat // ordered by due time
	wake chan struct{}

	added    int       // added counts the sessions so far.
	batchDue time.Time // batchDue is a time at which the newest batch pings.
}

const batchSize = 50

// beat is a session's entry in the clock.
type beat struct {
	s     *Session
	due   time.Time
	index int // in the heap, from 1; 0: not there
	in    bool
}

// NewClock makes a clock. Zero times mean PingEvery and DeadAfter.
func NewClock(interval, dead time.Duration) *Clock {
	interval = cmp.Or(interval, PingEvery)
	dead = cmp.Or(dead, DeadAfter)
	return &Clock{interval: interval, dead: dead, wake: make(chan struct{}, 1)}
}

// Run pings until ctx ends, and returns its cause. It must run as long as sessions use the clock.
func (c *Clock) Run(ctx context.Context) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := time.Hour
		now := time.Now()
		for b := c.pop(now); b != nil; b = c.pop(now) {
			c.visit(b, now)
		}
		c.mu.Lock()
		if len(c.heap) > 0 {
			wait = max(time.Until(c.heap[0].due), c.interval/100, time.Millisecond)
		}
		c.mu.Unlock()
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-c.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// visit pings a session, or ends it. If the visit is late, the delay does not count as the peer's silence:
// this process or its machine was suspended and has not yet read the frames that arrived. The sessions of one
// round get the same next time, and so stay together.
func (c *Clock) visit(b *beat, round time.Time) {
	now := time.Now()
	silent := now.Sub(b.s.LastHeard()) - max(0, now.Sub(b.due))
	if silent >= c.dead {
		b.s.stats.Dead.Add(1)
		b.s.fail(fmt.Errorf("%w: %s", ErrDead, silent.Round(time.Millisecond)))
		return // Serve removes it
	}
	next := b.s.untilOwnPing(now, c.interval)
	if next <= 0 {
		b.s.ping()
		next = c.interval - now.Sub(round)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if b.in {
		b.due = now.Add(min(next, c.dead-silent))
		c.push(b)
	}
}

// untilOwnPing returns how long a machine's PONG still stands for its heartbeat. Other frames of the overlord do not
// count: on a slow line they may hold its PING back, and it would hear nothing.
func (s *Session) untilOwnPing(now time.Time, interval time.Duration) time.Duration {
	pinged := s.pinged.Load()
	if pinged == 0 {
		return 0
	}
	return s.since.Add(time.Duration(pinged) + interval + interval/3).Sub(now)
}

func (c *Clock) add(b *beat) {
	if c == nil {
		return
	}
	c.mu.Lock()
	b.in = true
	if c.added%batchSize == 0 {
		c.batchDue = time.Now().Add(rand.N(c.interval))
	}
	c.added++
	b.due = c.batchDue
	if past := time.Since(b.due); past > 0 {
		b.due = b.due.Add(past.Truncate(c.interval) + c.interval)
	}
	c.push(b)
	first := c.heap[0] == b
	c.mu.Unlock()
	if first {
		await.Notify(c.wake)
	}
}

func (c *Clock) remove(b *beat) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	b.in = false
	if b.index > 0 {
		c.drop(b.index - 1)
	}
}

// pop removes and returns the first beat that is due, or nil.
func (c *Clock) pop(now time.Time) *beat {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.heap) == 0 || c.heap[0].due.After(now) {
		return nil
	}
	b := c.heap[0]
	c.drop(0)
	return b
}

// push, drop, up and down implement a binary heap. The caller holds c.mu. (container/heap would allocate
// for every element that passes through its interface.)
func (c *Clock) push(b *beat) {
	c.heap = append(c.heap, b)
	b.index = len(c.heap)
	c.up(len(c.heap) - 1)
}

func (c *Clock) drop(i int) {
	last := len(c.heap) - 1
	c.heap[i].index = 0
	if i != last {
		c.heap[i] = c.heap[last]
		c.heap[i].index = i + 1
	}
	c.heap[last] = nil
	c.heap = c.heap[:last]
	if i < last {
		c.down(i)
		c.up(i)
	}
}

func (c *Clock) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !c.heap[i].due.Before(c.heap[parent].due) {
			return
		}
		c.swap(i, parent)
		i = parent
	}
}

func (c *Clock) down(i int) {
	for {
		child := 2*i + 1
		if child >= len(c.heap) {
			return
		}
		if child+1 < len(c.heap) && c.heap[child+1].due.Before(c.heap[child].due) {
			child++
		}
		if !c.heap[child].due.Before(c.heap[i].due) {
			return
		}
		c.swap(i, child)
		i = child
	}
}

func (c *Clock) swap(i, j int) {
	c.heap[i], c.heap[j] = c.heap[j], c.heap[i]
	c.heap[i].index, c.heap[j].index = i+1, j+1
}
