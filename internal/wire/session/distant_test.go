package session

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/compress"
)

// A way is one direction of a link with an endless queue, in the time of synctest.
type way struct {
	mu       sync.Mutex
	delay    time.Duration
	megabits float64
	idleFrom time.Time
	bytes    int
	work     func() time.Duration // work is how long the receiver was busy with what it got since the last call.
}

func (w *way) setWork(work func() time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.work = work
}

func (w *way) awaitReceiver() {
	w.mu.Lock()
	work := w.work
	w.mu.Unlock()
	if work != nil {
		time.Sleep(work())
	}
}

func (w *way) carried() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes
}

// relay carries bytes until an end is closed.
func (w *way) relay(from, to net.Conn, running *sync.WaitGroup) {
	type crossing struct {
		data []byte
		due  time.Time
	}
	queue := make(chan crossing, 1<<14) // No test has that many on the way.
	running.Go(func() {
		defer to.Close()
		for c := range queue {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.data)
			w.awaitReceiver()
		}
	})

	defer close(queue)
	for buf := make([]byte, 16<<10); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		w.mu.Lock()
		w.bytes += n
		w.idleFrom = time.Now().Add(max(time.Until(w.idleFrom), 0) + time.Duration(float64(n)*8e3/w.megabits))
		due := w.idleFrom.Add(w.delay)
		w.mu.Unlock()
		queue <- crossing{append([]byte(nil), buf[:n]...), due}
	}
}

// A distantFleet is a session over two ways.
type distantFleet struct {
	*fleet
	up, down way
	streams  chan *Stream // streams are those that either side has accepted.
}

// overLink runs a test in a bubble. Both sides have the given options, and accept every stream.
func overLink(t *testing.T, rtt time.Duration, megabits float64, opt Options, test func(*testing.T, *distantFleet)) {
	t.Helper()
	// The shared codecs have channels, which must not belong to a bubble.
	must(compress.Expand(make([]byte, 1000), packZeros(1000)))(t)

	synctest.Test(t, func(t *testing.T) {
		d := &distantFleet{up: way{delay: rtt / 2, megabits: megabits}, down: way{delay: rtt / 2, megabits: megabits}}
		minionEnd, minionSide := net.Pipe()
		overlordEnd, overlordSide := net.Pipe()
		var running sync.WaitGroup
		running.Go(func() { d.up.relay(minionSide, overlordSide, &running) })
		running.Go(func() { d.down.relay(overlordSide, minionSide, &running) })
		t.Cleanup(running.Wait)

		ca := newAuthority(t)
		oc := tls.Server(Wrap(overlordEnd, false), ServerTLS(ca.options(t, "overlord/main", pki.Minion)))
		mc := tls.Client(Wrap(minionEnd, true), ClientTLS(ca.options(t, "minion/web1", pki.Overlord)))
		shaken := make(chan error, 1)
		go func() { shaken <- mc.HandshakeContext(t.Context()) }()
		must(0, oc.HandshakeContext(t.Context()))(t)
		must(0, <-shaken)(t)

		h, streams := accepting(16)
		if given, ok := opt.Handler.(*handler); ok {
			h.call = given.call
		}
		overlord, minion := opt, opt
		overlord.Handler, minion.Handler = h, h
		d.fleet, d.streams = serveBoth(t, oc, mc, &overlord, &minion), streams
		test(t, d)
	})
}

func pacedHello() []byte { return frame(TypeHello, 0, encode(&fleetpb.Hello{Paced: true})) }

func packZeros(n int) []byte {
	packed, _ := new(compress.Encoder).Shrink(nil, make([]byte, n))
	return packed
}
