package overlord

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"dominion/call"
	"dominion/internal/await"
	"dominion/internal/event"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
)

const (
	cloneEvent = "cloned"
	cloneProbe = 10 * time.Second // for both sessions to answer
	maxTwins   = 16               // older sessions of one name that stay open
)

// clone says that several machines use one key. fleet.mu covers it.
type clone struct {
	key   string    // fingerprint
	text  string    // for people
	twins int       // sessions beside the newest
	seen  time.Time // when there was a twin last
}

// retire ends a session whose name has a newer one, unless it belongs to another machine.
//
// An agent closes its old session before it answers on its new one, and a dead agent answers on
// none. So two sessions that go on answering have two agents behind them. Then both stay open,
// which keeps the machines from pushing each other out.
func (o *Overlord) retire(old, newer *session.Session) {
	defer old.Close(call.Conflict, "a newer session of this machine takes its place")
	ctx, stop := context.WithTimeout(o.life, cloneProbe)
	defer stop()
	key := pki.FingerprintOf(newer.PeerCert())
	if key != pki.FingerprintOf(old.PeerCert()) || !o.answers(ctx, newer) || await.Sleep(ctx, time.Second/2) != nil || !o.answers(ctx, old) || !o.answers(ctx, newer) {
		return
	}
	name := newer.Peer().Name
	o.log.Error("two machines use one certificate", "machine", name, "address", old.RemoteAddr().String(), "other_address", newer.RemoteAddr().String())
	twins, leave := o.fleet.addTwin(name, key, fmt.Sprintf("two machines use its certificate, at %s and %s, and neither gets orders; "+
		"on the clone run: sudo dominion setup minion --new-identity --name NEW-NAME", old.RemoteAddr(), newer.RemoteAddr()))
	defer leave()
	if twins <= maxTwins {
		select {
		case <-old.Done():
		case <-newer.Done():
		}
	}
}

// pongWaiter learns whether a ping was answered.
type pongWaiter chan bool

// Result implements session.Waiter.
func (w pongWaiter) Result(*session.Session, uint64, []byte) { w <- true }

// Lost implements session.Waiter.
func (w pongWaiter) Lost(*session.Session, uint64, error) { w <- false }

func (o *Overlord) answers(ctx context.Context, s *session.Session) bool {
	id, pong := o.callID.Add(1), make(pongWaiter, 1)
	if s.StartPing(id, pong) != nil {
		return false
	}
	select {
	case ok := <-pong:
		return ok
	case <-ctx.Done():
		s.Forget(id)
		return false
	}
}

func (f *fleet) addTwin(name, key, text string) (twins int, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := cmp.Or(f.clones[name], &clone{key: key})
	f.clones[name], c.text = c, text
	c.twins++
	return c.twins, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.twins, c.seen = c.twins-1, time.Now()
	}
}

// cloneError says why a name gets no order; nil: it is not cloned.
func (f *fleet) cloneError(name string) error {
	if text := f.cloneText(name); text != "" {
		return call.Errorf(call.Unavailable, "%s", text)
	}
	return nil
}

func (f *fleet) cloneText(name string) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if c := f.clones[name]; c != nil {
		return c.text
	}
	return ""
}

// parted takes a new machine's word that it gave up a name. That only saves the wait of cloneEvents.
func (f *fleet) parted(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.clones[name]; c != nil && c.twins == 0 {
		delete(f.clones, name)
	}
}

// cloneEvents forgets the clones that stayed away for a while, and returns the events that are
// due. Without that wait, a clone would get the orders while the original restarts.
func (f *fleet) cloneEvents(open []store.Event, now time.Time, after time.Duration) (due []store.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.clones, func(_ string, c *clone) bool { return c.twins == 0 && now.Sub(c.seen) >= after })
	untold := maps.Clone(f.clones)
	for _, e := range open {
		if e.Name != cloneEvent {
			continue
		}
		if delete(untold, e.Machine); f.clones[e.Machine] == nil {
			due = append(due, store.Event{Machine: e.Machine, Name: cloneEvent, Text: "no second machine uses its certificate any more", Since: now})
		}
	}
	for name, c := range untold {
		due = append(due, store.Event{Machine: name, Name: cloneEvent, Level: int(event.Critical), Text: c.text, Value: c.key, Since: now})
	}
	return due
}
