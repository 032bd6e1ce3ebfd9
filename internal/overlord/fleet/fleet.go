// Package fleet knows the enrolled machines and their sessions. It keeps everything in memory.
package fleet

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

// Fleet knows the minions: which exist, and which have a session.
type Fleet struct {
	mu     sync.RWMutex
	known  map[string]*State
	names  []string // sorted keys of known; replaced, never changed
	up     int
	clones map[string]*clone // by name
}

// State is what the overlord knows of one minion. fleet.mu covers it.
type State struct {
	Session     *session.Session // nil: not connected
	Since       time.Time        // of the session, or when it was lost
	birth       time.Time        // of the journal that the session's HELLO showed
	Reason      string           // why there is no session
	ends        time.Time        // when its certificate does; zero: not known, as of one that was just granted
	DialAddress string           // address we dial; empty: it dials us
	Sub         bool             // the agent of a sub-overlord
	asks        *rate.Limiter    // of its own requests; nil: it has made none
	arrive      chan struct{}    // closed when it has a session; nil: nobody waits
	Refusal     refusal          // why it runs no order

	Restart time.Time // when an operator had it restart; zero: nobody did
}

// What a minion may ask for on its own account, over all its sessions: facts and
// renewals are hours apart, and each costs a transaction that others wait for.
const (
	AskBurst = 20              // at once
	AskEvery = 3 * time.Second // and then one in that time
)

func NewAskLimiter() *rate.Limiter { return rate.NewLimiter(rate.Every(AskEvery), AskBurst) }

// MayAsk reports whether a minion may ask for something now, and counts it.
func (f *Fleet) MayAsk(name string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil {
		return false
	}
	if m.asks == nil {
		m.asks = NewAskLimiter()
	}
	return m.asks.AllowN(now, 1)
}

// Load makes the minions of the store known.
func (f *Fleet) Load(names []string, dial map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known, f.clones = make(map[string]*State, len(names)), make(map[string]*clone)
	for _, n := range names {
		f.known[n] = &State{Reason: "not connected since the overlord started", DialAddress: dial[n]}
	}
	f.names = slices.Sorted(maps.Keys(f.known))
}

// Enrolled makes the name of a machine known. A sub-overlord that had it before has
// it no more.
func (f *Fleet) Enrolled(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.Sub, m.ends = false, time.Time{}
}

// EnrolledSub makes the name of a sub-overlord known.
func (f *Fleet) EnrolledSub(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.Sub, m.ends = true, time.Time{}
}

// SetCertEnd notes when the certificate of a machine ends.
func (f *Fleet) SetCertEnd(name string, t time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		m.ends = t
	}
}

// IsSub reports whether a name is that of a sub-overlord of ours.
func (f *Fleet) IsSub(name string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	m := f.known[name]
	return m != nil && m.Sub
}

// Subs returns the sorted names of the sub-overlords of ours.
func (f *Fleet) Subs() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []string
	for _, n := range f.names {
		if f.known[n].Sub {
			out = append(out, n)
		}
	}
	return out
}

func (f *Fleet) addLocked(name string) *State {
	m := f.known[name]
	if m == nil {
		m = &State{Reason: "not connected since it enrolled"}
		if f.known == nil {
			f.known = make(map[string]*State)
		}
		f.known[name] = m
		i, _ := slices.BinarySearch(f.names, name)
		f.names = slices.Insert(slices.Clone(f.names), i, name)
	}
	return m
}

// Forget removes a name that does not belong to the fleet any more, and gives its session,
// if it has one.
func (f *Fleet) Forget(name string) (left *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		if left = m.Session; left != nil {
			f.up--
		}
		delete(f.known, name)
		delete(f.clones, name)
		f.names = slices.Sorted(maps.Keys(f.known))
	}
	return left
}

// Join registers a session, unless refused says so, and gives the one it replaces,
// if any. Whoever makes refused true first and then looks through the sessions, as a
// revocation does, misses none.
func (f *Fleet) Join(s *session.Session, now time.Time, refused func() bool) (old *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if refused() {
		return nil
	}
	m := f.addLocked(s.Peer().Name)
	if old = m.Session; old == nil {
		f.up++
	}
	m.Session, m.Since, m.Reason, m.ends = s, now, "", s.PeerCert().NotAfter
	if c := f.clones[s.Peer().Name]; c != nil && c.key != pki.FingerprintOf(s.PeerCert()) {
		delete(f.clones, s.Peer().Name)
	}
	if now.After(m.Restart) {
		m.Restart = time.Time{}
	}
	if m.arrive != nil {
		close(m.arrive)
		m.arrive = nil
	}
	m.birth = BirthOf(s.PeerHello(), now)
	m.Refusal.ahead, m.Refusal.birth = aheadOf(s.PeerHello().TimeMs, now), m.birth
	m.Refusal.settle(now)
	return old
}

// Leave notes that a session ended; false when another has taken its place.
func (f *Fleet) Leave(s *session.Session, now time.Time, reason string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[s.Peer().Name]
	if m == nil || m.Session != s {
		return false
	}
	f.up--
	m.Session, m.Since, m.Reason = nil, now, reason
	return true
}

// Session returns the session of a minion, or nil.
func (f *Fleet) Session(name string) *session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		return m.Session
	}
	return nil
}

// WithSession begins something on the session of a machine, and does so again when a newer session
// takes its place in that moment, as after a renewal. Without a session the error is
// call.NoSession and says why.
func (f *Fleet) WithSession(name string, begin func(s *session.Session) error) error {
	for s := f.Session(name); ; {
		if s == nil {
			return call.Errorf(call.NoSession, "%s", f.WhyAway(name))
		}
		err := begin(s)
		if code := call.CodeOf(err); code != call.NoSession && code != call.SessionLost {
			return err
		}
		newer := f.Session(name)
		if newer == nil || newer == s {
			return err
		}
		s = newer
	}
}

// Call calls one of the session's own methods, which only reads, at a machine.
func (f *Fleet) Call(ctx context.Context, name, method string, args []byte) (out []byte, err error) {
	err = f.WithSession(name, func(s *session.Session) (err error) {
		out, err = s.Call(ctx, method, args)
		return err
	})
	return out, err
}

// closed is a channel that is closed.
var closed = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Arrival returns a channel that is closed when a machine has a session. Of one
// that is not enrolled it never is.
func (f *Fleet) Arrival(name string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	switch {
	case m == nil:
		return nil
	case m.Session != nil:
		return closed
	case m.arrive == nil:
		m.arrive = make(chan struct{})
	}
	return m.arrive
}

// Journal returns the session of a minion, or nil, and when its journal began.
func (f *Fleet) Journal(name string) (*session.Session, time.Time) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		return m.Session, m.birth
	}
	return nil, time.Time{}
}

// SessionsOf returns the sessions of those names that have one.
func (f *Fleet) SessionsOf(names []string) []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, len(names))
	for _, n := range names {
		if m := f.known[n]; m != nil && m.Session != nil {
			out = append(out, m.Session)
		}
	}
	return out
}

// Sessions returns every session.
func (f *Fleet) Sessions() []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, f.up)
	for _, m := range f.known {
		if m.Session != nil {
			out = append(out, m.Session)
		}
	}
	return out
}

// Names returns the sorted names of all minions; the caller must not change it.
func (f *Fleet) Names() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.names
}

// Count returns how many minions are known and how many are connected.
func (f *Fleet) Count() (known, up int) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return len(f.known), f.up
}

// State returns a copy of what is known of one minion.
func (f *Fleet) State(name string) (State, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		st := *m
		if st.Session == nil && !st.ends.IsZero() && time.Now().After(st.ends) {
			st.Reason = fmt.Sprintf("its certificate ended on %s; when it is back, it gets another, or waits in: dominion cert pending", st.ends.UTC().Format(time.DateOnly))
		}
		return st, true
	}
	return State{}, false
}

// WhyAway says for people why a minion has no session.
func (f *Fleet) WhyAway(name string) string {
	m, ok := f.State(name)
	switch {
	case !ok:
		return "it is not enrolled any more"
	case m.Reason == "":
		return "its connection just ended"
	case m.Since.IsZero():
		return m.Reason
	default:
		return AwayText(m.Since, time.Now(), m.Reason)
	}
}

// SetDial sets the address at which the overlord dials a minion.
func (f *Fleet) SetDial(name, address string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil {
		return call.Errorf(call.NotFound, "no minion %q; dominion minions lists them", name)
	}
	m.DialAddress = address
	return nil
}

// dialled returns the minions that the overlord dials, with their addresses.
func (f *Fleet) dialled() map[string]string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make(map[string]string)
	for n, m := range f.known {
		if m.DialAddress != "" {
			out[n] = m.DialAddress
		}
	}
	return out
}

// SetUnreached notes why a minion that is dialled has no session.
func (f *Fleet) SetUnreached(name, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil && m.Session == nil {
		m.Reason = reason
	}
}
