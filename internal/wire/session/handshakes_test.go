package session

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/sys/retry"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
)

func addHandshake(t *testing.T, q *handshakeQueue, limit int, answered bool) *handshake {
	conn, peer := net.Pipe()
	t.Cleanup(func() { conn.Close(); peer.Close() })
	h := q.add(conn, limit, time.Second)
	if answered {
		h.markAnswered()
	}
	return h
}

func TestAnsweredHandshakesGoFirstAndThenTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &handshakeQueue{stats: new(Stats), free: 1}
		holder := addHandshake(t, q, 10, false)
		if err := holder.awaitSlot(); err != nil {
			t.Fatal(err)
		}
		var order []int
		var all sync.WaitGroup
		for i, answered := range []bool{false, true, false, true, false} {
			h := addHandshake(t, q, 10, answered)
			all.Go(func() {
				if h.awaitSlot() == nil && time.Until(h.deadline) == time.Second {
					order = append(order, i)
				}
				h.finish()
			})
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		holder.finish()
		all.Wait()
		if want := []int{1, 3, 4, 2, 0}; !slices.Equal(order, want) || q.free != 1 || q.stats.Pending.Load() != 0 {
			t.Errorf("%v computed with all their time left, and %d slots are free; want %v and 1", order, q.free, want)
		}
	})
}

func TestUnansweredHandshakeIsDroppedOnlyInAStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &handshakeQueue{stats: new(Stats)}
		defer q.close()
		answered, unanswered := addHandshake(t, q, 10, true), addHandshake(t, q, 10, false)
		go func() { _ = answered.awaitSlot() }()
		began := time.Now()
		time.Sleep(time.Second)   // The peer's patience has run since it dialled.
		for range stormFrom - 1 { // Without the first one, these are no storm.
			h := addHandshake(t, q, 2*stormFrom, false)
			go func() { _ = h.awaitSlot() }()
		}
		if err := unanswered.awaitSlot(); !errors.Is(err, net.ErrClosed) || time.Since(began) != 8*time.Second {
			t.Errorf("the wait ended with %v after %s; want a closed connection after 8s", err, time.Since(began))
		}
		time.Sleep(time.Minute)
		if pending, dropped := q.stats.Pending.Load(), q.stats.Dropped.Load(); pending != stormFrom || dropped != 1 {
			t.Errorf("%d handshakes are pending, and %d were dropped; want %d and 1", pending, dropped, stormFrom)
		}
	})
}

func TestLateHelloLeavesTheWholeTimeForTheReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := addHandshake(t, &handshakeQueue{stats: new(Stats)}, 10, false)
		began := time.Now()
		for range 2 { // Only the first answer counts.
			time.Sleep(900 * time.Millisecond)
			h.markAnswered()
		}
		if _, err := h.read(make([]byte, 1)); err == nil || time.Since(began) != 1900*time.Millisecond {
			t.Errorf("the read ended with %v after %s; want a timeout after 1.9s", err, time.Since(began))
		}
	})
}

func TestFullQueueDropsOldestOfTheLargerKind(t *testing.T) {
	for _, c := range []struct {
		answered []bool
		dropped  int
	}{{[]bool{true, false, false}, 1}, {[]bool{false, true, true}, 1}, {[]bool{true, false}, 1}, {[]bool{true, true}, 0}} {
		synctest.Test(t, func(t *testing.T) {
			q := &handshakeQueue{stats: new(Stats)}
			ended := make(chan int, len(c.answered))
			for i, answered := range c.answered {
				h := addHandshake(t, q, len(c.answered), answered)
				go func() {
					if errors.Is(h.awaitSlot(), net.ErrClosed) && !h.finish() {
						ended <- i
					}
				}()
			}
			synctest.Wait()
			addHandshake(t, q, len(c.answered), false)
			synctest.Wait()
			if got := <-ended; got != c.dropped || len(ended) > 0 {
				t.Errorf("of %v, number %d and %d more were dropped; want only %d", c.answered, got, len(ended), c.dropped)
			}
			q.close()
		})
	}
}

// A storm of more machines than the usual limit waits while the overlord is busy, and costs one handshake for each
// machine that has stayed.
func TestStormComputesNothingInVain(t *testing.T) {
	const machines = 40
	ca := newAuthority(t)
	opt, busy := ca.options(t, "overlord/main", pki.Minion), make(chan struct{})
	certificate := opt.Certificate
	var isBlocked atomic.Bool
	opt.Certificate = func() (*tls.Certificate, error) {
		isBlocked.Store(true)
		<-busy
		return certificate()
	}
	p := listen(t, ListenOptions{Fleet: opt, Pending: 4, Slots: 1, Expected: func() int { return machines }})
	cfg := ClientTLS(ca.options(t, "minion/web1", pki.Overlord))
	impatient, giveUp := context.WithCancel(t.Context())
	var stayed, left sync.WaitGroup
	dial := func(ctx context.Context) {
		conn, err := Dial(ctx, p.addr, cfg)
		if err == nil {
			t.Cleanup(func() { conn.Close() })
		} else if ctx.Err() == nil {
			t.Error(err)
		}
	}
	awaitQueue := func(waiting, gone int) {
		wait.Until(t, "the handshakes have queued", func() bool {
			p.queue.mu.Lock()
			defer p.queue.mu.Unlock()
			return p.queue.free == 0 && p.queue.starting.Len() == waiting && countHungUp(&p.queue.starting) == gone
		})
	}
	for range machines / 2 {
		stayed.Go(func() { dial(t.Context()) })
	}
	wait.Until(t, "a machine that stays keeps the slot", isBlocked.Load)
	awaitQueue(machines/2-1, 0)
	for range machines / 2 {
		left.Go(func() { dial(impatient) })
	}
	awaitQueue(machines-1, 0)
	giveUp()
	left.Wait()
	awaitQueue(machines-1, machines/2) // A cancelled Dial can return before its socket is closed.
	close(busy)
	stayed.Wait()
	wait.Until(t, "all have ended", func() bool { return p.stats.Handshakes.Load()+p.stats.Refused.Load() == machines })
	if s := p.stats; s.Answered.Load() != machines/2 || s.Handshakes.Load() != machines/2 || s.Dropped.Load() != 0 {
		t.Errorf("%d were answered, %d completed and %d dropped; want %d, the same and 0",
			s.Answered.Load(), s.Handshakes.Load(), s.Dropped.Load(), machines/2)
	}
}

func countHungUp(handshakes *list.List) (n int) {
	for e := handshakes.Front(); e != nil; e = e.Next() {
		if hasHungUp(e.Value.(*handshake).conn) {
			n++
		}
	}
	return n
}

func TestHandshakeReadsALimitedNumberOfBytes(t *testing.T) {
	conn, peer := net.Pipe()
	defer conn.Close()
	go func() { _, _ = peer.Write(make([]byte, 4*maxHandshake)) }()
	q := &handshakeQueue{stats: new(Stats), free: 1}
	n, err := io.Copy(io.Discard, &wire{Conn: conn, handshake: q.add(conn, 1, wait.Patience)})
	if !errors.Is(err, errLargeHandshake) || n < maxHandshake || n > 2*maxHandshake {
		t.Errorf("%d bytes were read, until %v; want about %d", n, err, maxHandshake)
	}
}

func TestSlowAttemptIsFollowedByShortWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		longestWait := func(attempt time.Duration) (longest time.Duration) {
			var b retry.Reconnect
			for range 100 {
				began := time.Now()
				_ = b.Wait(t.Context(), 0)
				longest = max(longest, time.Since(began))
				time.Sleep(attempt)
			}
			return longest
		}
		if slow, quick := longestWait(10*time.Second), longestWait(time.Second); slow > 8*time.Second || slow < 4*time.Second || quick < 16*time.Second {
			t.Errorf("the longest wait is %s after slow attempts, and %s after quick ones; want 8 s and 30 s", slow, quick)
		}
	})
}
