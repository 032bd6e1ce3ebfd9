// Package sessiontable tracks the enrolled machines and their sessions in memory.
package sessiontable

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Fleet tracks the enrolled minions and their sessions.
type Fleet struct {
	mu     sync.RWMutex
	known  map[string]*State
	names  []string            // sorted keys of known; replaced, never changed
	subs   map[string]struct{} // It has the known names that are sub-overlords.
	up     int
	clones map[string]*clone // by name

	// unsupported has the versions of the offline machines that last ran a release which the overlord refuses.
	unsupported map[string]string

	// older has the open sessions that a newer one with the same key has replaced. Each may be another machine's.
	older map[string][]*session.Session

	expected   []string  // expected has the peers that were connected to the previous process.
	expectedBy time.Time // expectedBy is when AwaitExpected stops waiting for them.
	dueBy      time.Time // dueBy is when an order stops waiting for those that it is for.

	version       uint64
	cloneVersion  uint64
	memberVersion uint64
}

// State describes one minion. Fleet.mu guards it.
type State struct {
	Session     *session.Session // nil: not connected
	Since       time.Time        // when the session began or was lost
	Began       time.Time        // Began is when its last session began, even if that is lost.
	birth       time.Time        // of the journal in the session's HELLO
	Reason      string           // why there is no session
	ends        time.Time        // expiry of its certificate; zero: unknown, as just after a grant
	DialAddress string           // address we dial; empty: it dials us
	Sub         bool             // the agent of a sub-overlord
	asks        [4]*rate.Limiter // Each Allowance has a limiter from its first use on.
	arrive      chan struct{}    // closed when it has a session; nil: nobody waits
	Refusal     refusal          // why it runs no order

	Restart time.Time // when a restart ordered by an operator is due; zero: none is
}

// Rate limit for a minion's own requests, across its sessions. Facts and renewals are hours apart, and
// each costs a transaction that others wait for.
const (
	AskBurst = 20              // at once
	AskEvery = 3 * time.Second // then one per interval
)

// NewAskLimiter returns the rate limiter for one peer's requests.
func NewAskLimiter() *rate.Limiter { return rate.NewLimiter(rate.Every(AskEvery), AskBurst) }

// A site's commands wait for its reports, so these may come much more often. Even if each takes CallTimeout, one site
// cannot take all of the overlord's room for requests.
const (
	churnBurst = 50
	churnEvery = 200 * time.Millisecond
)

func newLimiterFor(kind session.Allowance) *rate.Limiter {
	if kind == session.Churn {
		return rate.NewLimiter(rate.Every(churnEvery), churnBurst)
	}
	return NewAskLimiter()
}

// AllowRequest counts a minion's request and reports whether it is within the rate limit.
func (f *Fleet) AllowRequest(name string, kind session.Allowance, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[name]
	if m == nil {
		return false
	}
	if m.asks[kind] == nil {
		m.asks[kind] = newLimiterFor(kind)
	}
	return m.asks[kind].AllowN(now, 1)
}

// NotBackYet is the reason for a machine that may be reconnecting after a restart. Sub-overlords send it too.
const NotBackYet = errtext.NotBackYet

// Load replaces the known minions with names. dial holds their dial addresses.
func (f *Fleet) Load(names []string, dial map[string]string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known, f.subs, f.clones = make(map[string]*State, len(names)), nil, make(map[string]*clone)
	f.unsupported = nil
	for _, n := range names {
		f.known[n] = &State{Reason: NotBackYet, DialAddress: dial[n]}
	}
	f.names = slices.Sorted(maps.Keys(f.known))
	f.memberVersion++
}

// Enrolled registers a machine. It replaces a sub-overlord of the same name.
func (f *Fleet) Enrolled(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.Sub, m.ends = false, time.Time{}
	delete(f.subs, name)
}

// EnrolledSub registers a sub-overlord.
func (f *Fleet) EnrolledSub(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.addLocked(name)
	m.Sub, m.ends = true, time.Time{}
	if f.subs == nil {
		f.subs = make(map[string]struct{})
	}
	f.subs[name] = struct{}{}
	f.memberVersion++
	f.version++
}

// SetCertEnd records when a machine's certificate expires.
func (f *Fleet) SetCertEnd(name string, t time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		m.ends = t
	}
}

// IsSub reports whether name is one of our sub-overlords.
func (f *Fleet) IsSub(name string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	m := f.known[name]
	return m != nil && m.Sub
}

// Subs returns the sorted names of our sub-overlords.
func (f *Fleet) Subs() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Sorted(maps.Keys(f.subs))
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
		f.memberVersion++
	}
	return m
}

// Forget removes a machine from the fleet and returns its newest session, or nil. The older ones end with that.
func (f *Fleet) Forget(name string) (left *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		if left = m.Session; left != nil {
			f.up--
			f.version++
		}
		delete(f.known, name)
		delete(f.subs, name)
		delete(f.unsupported, name)
		f.forgetCloneLocked(name)
		f.names = slices.Sorted(maps.Keys(f.known))
		f.memberVersion++
	}
	return left
}

// Join registers a session unless refused returns true. It returns the replaced session, or nil. refused
// runs under the lock, so a revocation that takes effect and then scans the sessions misses none.
func (f *Fleet) Join(s *session.Session, now time.Time, refused func() bool) (old *session.Session) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if refused() {
		return nil
	}
	m := f.addLocked(s.Peer().Name)
	if old = m.Session; old == nil {
		f.up++
	} else {
		f.keepOlderLocked(old, s)
	}
	f.version++
	delete(f.unsupported, s.Peer().Name)
	m.Session, m.Since, m.Reason, m.ends = s, now, "", s.PeerCert().NotAfter
	if c := f.clones[s.Peer().Name]; c != nil && c.key != pki.FingerprintOf(s.PeerCert()) {
		f.forgetCloneLocked(s.Peer().Name)
	}
	if now.After(m.Restart) {
		m.Restart = time.Time{}
	}
	if m.arrive != nil {
		close(m.arrive)
		m.arrive = nil
	}
	m.Began = now
	m.birth = JournalBirth(s.PeerHello(), now)
	m.Refusal.ahead, m.Refusal.birth = aheadOf(s.PeerHello().TimeMs, now), m.birth
	m.Refusal.updateSince(now)
	return old
}

// Leave records the end of a session. It returns false if s is not the machine's current session.
func (f *Fleet) Leave(s *session.Session, now time.Time, reason string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[s.Peer().Name]
	if m == nil || m.Session != s {
		f.dropOlderLocked(s)
		return false
	}
	f.up--
	f.version++
	m.Session, m.Since, m.Reason = nil, now, reason
	return true
}

// Session returns the newest session of a minion, or nil. Whatever takes something away uses AllSessionsOf.
func (f *Fleet) Session(name string) *session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		return m.Session
	}
	return nil
}

// WithSession calls begin on a machine's session. It retries if a newer session has just replaced that
// one, as after a renewal. Without a session the error has the code call.NoSession and gives the reason.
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

var closed = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Arrival returns a channel that is closed once a machine has a session; nil if it is not enrolled.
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

// SessionsOf returns the newest session of each name that has one.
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

// Version grows whenever a session begins or ends, or a sub-overlord enrols.
func (f *Fleet) Version() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.version
}

// MemberVersion grows whenever Names or Subs may have changed.
func (f *Fleet) MemberVersion() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.memberVersion
}

// Sessions returns every session. A cloned name has several.
func (f *Fleet) Sessions() []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	out := make([]*session.Session, 0, f.up)
	for _, older := range f.older { // These come first, so that a caller who closes them all gives each its reason.
		out = append(out, older...)
	}
	for _, m := range f.known {
		if m.Session != nil {
			out = append(out, m.Session)
		}
	}
	return out
}

// Names returns the sorted names of all minions. The caller must not change the slice.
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

// State returns a copy of a minion's state.
func (f *Fleet) State(name string) (State, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if m := f.known[name]; m != nil {
		st := *m
		if st.Session == nil && !st.ends.IsZero() && time.Now().After(st.ends) {
			st.Reason = fmt.Sprintf("its certificate expired on %s; when it connects again, it gets a new one, or "+
				"its request appears in: dominion cert pending", st.ends.UTC().Format(time.DateOnly))
		}
		return st, true
	}
	return State{}, false
}

// WhyAway explains to a user why a minion has no session.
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
		return call.Errorf(call.NotFound, "machine %q not found; list machines with: dominion machines", name)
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

// SetUnreached records why dialling a minion failed.
func (f *Fleet) SetUnreached(name, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil && m.Session == nil {
		m.Reason = reason
	}
}
