package overlord

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"dominion/call"
	"dominion/internal/pki"
	"dominion/internal/session"
)

// fleet knows the minions: which exist, and which have a session.
type fleet struct {
	mu     sync.RWMutex
	known  map[string]*minionState
	names  []string // sorted keys of known; replaced, never changed
	up     int
	clones map[string]*clone // by name
}

// minionState is what the overlord knows of one minion. fleet.mu covers it.
type minionState struct {
	session *session.Session // nil: not connected
	since   time.Time        // of the session, or when it was lost
	birth   time.Time        // of the journal that the session's HELLO showed
	reason  string           // why there is no session
	ends    time.Time        // when its certificate does; zero: not known, as of one that was just granted
	dial    string           // address we dial; empty: it dials us
	sub     bool             // the agent of a sub-overlord
	asks    *rate.Limiter    // of its own requests; nil: it has made none
	arrive  chan struct{}    // closed when it has a session; nil: nobody waits
	refusal refusal          // why it runs no order

	restart time.Time // when an operator had it restart; zero: nobody did
}

// What a minion may ask for on its own account, over all its sessions: facts and
// renewals are hours apart, and each costs a transaction that others wait for.
const (
	askBurst = 20              // at once
	askEvery = 3 * time.Second // and then one in that time
)

func newAskLimiter() *rate.Limiter { return rate.NewLimiter(rate.Every(askEvery), askBurst) }

// mayAsk reports whether a minion may ask for something now, and counts it.
func (f *fleet) mayAsk(name string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil {
		return false
	}
	if m.asks == nil {
		m.asks = newAskLimiter()
	}
	return m.asks.AllowN(now, 1)
}

// load makes the minions of the store known.
func (f *fleet) load(names []string, dial map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known, f.clones = make(map[string]*minionState, len(names)), make(map[string]*clone)
	for _, n := range names {
		f.known[n] = &minionState{reason: "not connected since the overlord started", dial: dial[n]}
	}
	f.names = slices.Sorted(maps.Keys(f.known))
}

// enrolled makes the name of a machine known. A sub-overlord that had it before has
// it no more.
func (f *fleet) enrolled(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.sub, m.ends = false, time.Time{}
}

// enrolledSub makes the name of a sub-overlord known.
func (f *fleet) enrolledSub(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.sub, m.ends = true, time.Time{}
}

// endsAt notes when the certificate of a machine ends.
func (f *fleet) endsAt(name string, t time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		m.ends = t
	}
}

// isSub reports whether a name is that of a sub-overlord of ours.
func (f *fleet) isSub(name string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	m := f.known[name]
	return m != nil && m.sub
}

// subs returns the sorted names of the sub-overlords of ours.
func (f *fleet) subs() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []string
	for _, n := range f.names {
		if f.known[n].sub {
			out = append(out, n)
		}
	}
	return out
}

func (f *fleet) addLocked(name string) *minionState {
	m := f.known[name]
	if m == nil {
		m = &minionState{reason: "not connected since it enrolled"}
		if f.known == nil {
			f.known = make(map[string]*minionState)
		}
		f.known[name] = m
		i, _ := slices.BinarySearch(f.names, name)
		f.names = slices.Insert(slices.Clone(f.names), i, name)
	}
	return m
}

// forget removes a name that does not belong to the fleet any more, and gives its session,
// if it has one.
func (f *fleet) forget(name string) (left *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		if left = m.session; left != nil {
			f.up--
		}
		delete(f.known, name)
		delete(f.clones, name)
		f.names = slices.Sorted(maps.Keys(f.known))
	}
	return left
}

// join registers a session, unless refused says so, and gives the one it replaces,
// if any. Whoever makes refused true first and then looks through the sessions, as a
// revocation does, misses none.
func (f *fleet) join(s *session.Session, now time.Time, refused func() bool) (old *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if refused() {
		return nil
	}
	m := f.addLocked(s.Peer().Name)
	if old = m.session; old == nil {
		f.up++
	}
	m.session, m.since, m.reason, m.ends = s, now, "", s.PeerCert().NotAfter
	if c := f.clones[s.Peer().Name]; c != nil && c.key != pki.FingerprintOf(s.PeerCert()) {
		delete(f.clones, s.Peer().Name)
	}
	if now.After(m.restart) {
		m.restart = time.Time{}
	}
	if m.arrive != nil {
		close(m.arrive)
		m.arrive = nil
	}
	m.birth = birthOf(s.PeerHello(), now)
	m.refusal.ahead, m.refusal.birth = aheadOf(s.PeerHello().TimeMs, now), m.birth
	m.refusal.settle(now)
	return old
}

// leave notes that a session ended; false when another has taken its place.
func (f *fleet) leave(s *session.Session, now time.Time, reason string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[s.Peer().Name]
	if m == nil || m.session != s {
		return false
	}
	f.up--
	m.session, m.since, m.reason = nil, now, reason
	return true
}

// get returns the session of a minion, or nil.
func (f *fleet) get(name string) *session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		return m.session
	}
	return nil
}

// on begins something on the session of a machine, and does so again when a newer session
// takes its place in that moment, as after a renewal. Without a session the error is
// call.NoSession and says why.
func (f *fleet) on(name string, begin func(s *session.Session) error) error {
	for s := f.get(name); ; {
		if s == nil {
			return call.Errorf(call.NoSession, "%s", f.why(name))
		}
		err := begin(s)
		if code := call.CodeOf(err); code != call.NoSession && code != call.SessionLost {
			return err
		}
		newer := f.get(name)
		if newer == nil || newer == s {
			return err
		}
		s = newer
	}
}

// ask calls one of the session's own methods, which only reads, at a machine.
func (f *fleet) ask(ctx context.Context, name, method string, args []byte) (out []byte, err error) {
	err = f.on(name, func(s *session.Session) (err error) {
		out, err = s.Call(ctx, method, args)
		return err
	})
	return out, err
}

// here is a channel that is closed.
var here = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// arrival returns a channel that is closed when a machine has a session. Of one
// that is not enrolled it never is.
func (f *fleet) arrival(name string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	switch {
	case m == nil:
		return nil
	case m.session != nil:
		return here
	case m.arrive == nil:
		m.arrive = make(chan struct{})
	}
	return m.arrive
}

// journal returns the session of a minion, or nil, and when its journal began.
func (f *fleet) journal(name string) (*session.Session, time.Time) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		return m.session, m.birth
	}
	return nil, time.Time{}
}

// of returns the sessions of those names that have one.
func (f *fleet) of(names []string) []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, len(names))
	for _, n := range names {
		if m := f.known[n]; m != nil && m.session != nil {
			out = append(out, m.session)
		}
	}
	return out
}

// all returns every session.
func (f *fleet) all() []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, f.up)
	for _, m := range f.known {
		if m.session != nil {
			out = append(out, m.session)
		}
	}
	return out
}

// list returns the sorted names of all minions; the caller must not change it.
func (f *fleet) list() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.names
}

// count returns how many minions are known and how many are connected.
func (f *fleet) count() (known, up int) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return len(f.known), f.up
}

// look returns a copy of what is known of one minion.
func (f *fleet) look(name string) (minionState, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		st := *m
		if st.session == nil && !st.ends.IsZero() && time.Now().After(st.ends) {
			st.reason = fmt.Sprintf("its certificate ended on %s; when it is back, it gets another, or waits in: dominion cert pending", st.ends.UTC().Format(time.DateOnly))
		}
		return st, true
	}
	return minionState{}, false
}

// why says for people why a minion has no session.
func (f *fleet) why(name string) string {
	m, ok := f.look(name)
	switch {
	case !ok:
		return "it is not enrolled any more"
	case m.reason == "":
		return "its connection just ended"
	case m.since.IsZero():
		return m.reason
	default:
		return awayText(m.since, time.Now(), m.reason)
	}
}

// setDial sets the address at which the overlord dials a minion.
func (f *fleet) setDial(name, address string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil {
		return call.Errorf(call.NotFound, "no minion %q; dominion minions lists them", name)
	}
	m.dial = address
	return nil
}

// dialled returns the minions that the overlord dials, with their addresses.
func (f *fleet) dialled() map[string]string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make(map[string]string)
	for n, m := range f.known {
		if m.dial != "" {
			out[n] = m.dial
		}
	}
	return out
}

// unreached notes why a minion that is dialled has no session.
func (f *fleet) unreached(name, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil && m.session == nil {
		m.reason = reason
	}
}
