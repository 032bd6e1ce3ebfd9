package sessiontable

import (
	"context"
	"sync"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// maxDialling limits concurrent connection attempts.
const maxDialling = 64

// settled is the session length after which a machine is redialled without backoff: an agent may end its
// session to present a fresh certificate.
const settled = time.Minute

// Dialer keeps a session open to each minion that has a dial address.
type Dialer struct {
	addresses func() map[string]string // of those minions, by name
	connected func(name string) bool   // has a session, whoever dialled
	connect   func(ctx context.Context, name, addr string) (serve func(), err error)

	wake   chan struct{} // capacity 1: an address changed or a session ended
	news   chan dialProgress
	next   map[string]*attempt
	inHand int // connection attempts in progress
}

// dialProgress reports the progress of an attempt.
type dialProgress struct {
	name   string
	made   bool // dialling has succeeded or failed
	over   bool // the session has ended, or never began
	lasted bool // longer than settled
}

// attempt is the retry state for one minion. Run's goroutine owns it.
type attempt struct {
	backoff retry.Reconnect
	due     time.Time
	busy    bool
}

// NewDialer returns a dialer for the machines of f that have an address.
func NewDialer(f *Fleet, connect func(ctx context.Context, name, addr string) (serve func(), err error)) *Dialer {
	return &Dialer{
		addresses: f.dialled, connected: func(name string) bool { return f.Session(name) != nil }, connect: connect,
		wake: make(chan struct{}, 1), news: make(chan dialProgress), next: make(map[string]*attempt),
	}
}

// Wake makes the dialer recheck addresses and sessions.
func (d *Dialer) Wake() {
	await.Notify(d.wake)
}

// Run dials until ctx ends, then waits for all attempts and their sessions.
func (d *Dialer) Run(ctx context.Context) error {
	var attempts sync.WaitGroup
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			done := make(chan struct{})
			go func() { // ends with the attempts
				for range d.news {
				}
				close(done)
			}()
			attempts.Wait()
			close(d.news)
			<-done
			return nil
		case <-d.wake:
		case <-timer.C:
		case n := <-d.news:
			d.applyProgress(n)
		}
		timer.Reset(d.start(ctx, &attempts))
	}
}

func (d *Dialer) applyProgress(n dialProgress) {
	a := d.next[n.name]
	if n.made {
		d.inHand--
	}
	if n.over {
		a.busy = false
		if a.due = time.Now(); !n.lasted {
			a.due = a.due.Add(a.backoff.Next())
		}
	}
}

// start begins the attempts that are due and returns the delay until the next check.
func (d *Dialer) start(ctx context.Context, attempts *sync.WaitGroup) time.Duration {
	wait := time.Minute
	addresses := d.addresses()
	for name, a := range d.next {
		if addresses[name] == "" && !a.busy {
			delete(d.next, name)
		}
	}
	for name, addr := range addresses {
		a := d.next[name]
		if a == nil {
			a = new(attempt)
			d.next[name] = a
		}
		if a.busy || d.connected(name) {
			continue
		}
		if due := time.Until(a.due); due > 0 {
			wait = min(wait, due)
			continue
		}
		if d.inHand >= maxDialling {
			continue // Run calls start again when an attempt finishes
		}
		a.busy = true
		d.inHand++
		attempts.Go(func() { d.session(ctx, name, addr, &a.backoff) })
	}
	return wait
}

// session dials one minion and serves the session until it ends.
func (d *Dialer) session(ctx context.Context, name, addr string, b *retry.Reconnect) {
	serve, err := d.connect(ctx, name, addr)
	if err != nil {
		d.news <- dialProgress{name: name, made: true, over: true}
		return
	}
	b.Reset()
	d.news <- dialProgress{name: name, made: true}
	began := time.Now()
	serve()
	d.news <- dialProgress{name: name, over: true, lasted: time.Since(began) > settled}
}
