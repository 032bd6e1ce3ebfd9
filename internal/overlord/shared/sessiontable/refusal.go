package sessiontable

import (
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// A machine that refuses all orders looks healthy: it has a session and answers pings. So the overlord
// tracks refusals, shows them and raises an event.
const (
	refusalAfter = time.Minute // delay before the event: a clock may be set just after boot
	RefusalEvent = "dominion.orders-refused"
	maxRefusing  = 1000 // names in a status
	MaxRefusal   = 400  // bytes of a reason that a machine gives
)

// refusal holds the known reasons why a machine refuses orders. Fleet.mu guards it.
type refusal struct {
	audit      string        // why it does not accept the audit log; empty: it does
	own        string        // its own reason for refusing changes; empty: none is known
	ahead      time.Duration // its clock minus this overlord's
	birth      time.Time     // of its journal: it refuses changes that were ordered earlier
	Since      time.Time     // when the refusal was first seen; zero: it accepts orders
	told       bool          // an event about the refusal is open
	TellsClock bool          // its agent reports its clock on request
}

// Why explains to a user why orders are refused. It returns "" if they are not.
func (r *refusal) Why(now time.Time) string {
	switch {
	case r.ahead > call.Tolerance:
		return fmt.Sprintf("refuses every order: its clock is %s ahead of this overlord's", r.ahead.Round(time.Second))
	case r.ahead < -call.Tolerance:
		return fmt.Sprintf("refuses every order: its clock is %s behind this overlord's", r.ahead.Abs().Round(time.Second))
	case r.audit != "":
		return "refuses every order, because it does not accept the audit log: " + r.audit
	case r.own != "":
		return "refuses every order that changes something: " + r.own
	case r.birth.Sub(now) > call.Tolerance:
		return "refuses every order that changes something until " + r.birth.UTC().Format(time.RFC3339) + ": its journal began when the clock was ahead"
	}
	return ""
}

// updateSince sets or clears Since.
func (r *refusal) updateSince(now time.Time) {
	switch refuses := r.Why(now) != ""; {
	case !refuses:
		r.Since = time.Time{}
	case r.Since.IsZero():
		r.Since = now
	}
}

// aheadOf returns how far a clock reading in Unix milliseconds is ahead of now; zero without a reading.
func aheadOf(theirs int64, now time.Time) time.Duration {
	if theirs == 0 {
		return 0
	}
	return time.UnixMilli(theirs).Sub(now.Round(0))
}

// SetRefusal records a machine's answer to a checkpoint, unless s is no longer its session.
func (f *Fleet) SetRefusal(s *session.Session, audit string, said session.CheckpointResult, now time.Time) (before, after refusal) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.known[s.Peer().Name]
	if m == nil || m.Session != s {
		return before, after
	}
	before = m.Refusal
	m.Refusal.audit, m.Refusal.own = audit, truncate.Line(said.Refuses, MaxRefusal)
	if said.TimeMs != 0 {
		m.Refusal.ahead, m.Refusal.TellsClock = aheadOf(said.TimeMs, now), true
	}
	m.Refusal.updateSince(now)
	return before, m.Refusal
}

// ClearRefusal notes that a machine has run an order.
func (f *Fleet) ClearRefusal(s *session.Session, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[s.Peer().Name]; m != nil && m.Session == s {
		m.Refusal.audit, m.Refusal.ahead = "", 0
		m.Refusal.updateSince(now)
	}
}

// SessionsToRecheck returns the sessions of the machines that refuse orders or have an open refusal event.
func (f *Fleet) SessionsToRecheck() []*session.Session {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []*session.Session
	for _, m := range f.known {
		if m.Session != nil && m.Refusal.NeedsRecheck() {
			out = append(out, m.Session)
		}
	}
	return out
}

// NeedsRecheck reports whether the machine refuses orders or has an open refusal event.
func (r *refusal) NeedsRecheck() bool { return r.told || !r.Since.IsZero() }

// Refusing returns the sorted names of the connected machines that refuse orders.
func (f *Fleet) Refusing() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []string
	for n, m := range f.known {
		if m.Session != nil && !m.Refusal.Since.IsZero() {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out
}

// SetRefusalEvent notes whether an event about a machine's refusal is open.
func (f *Fleet) SetRefusalEvent(name string, open bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.known[name]; m != nil {
		m.Refusal.told = open
	}
}

// Problem describes a machine's known problem, or returns "". list is our revocation list's number.
func (m *State) Problem(now time.Time, list uint64) string {
	if m.Session == nil {
		return m.Reason
	}

	if why := m.Refusal.Why(now); why != "" {
		return why
	}
	if theirs := m.Session.PeerHello().GetRevocationNumber(); theirs > list {
		return fmt.Sprintf("does not get new revocations: it has list %d, and this overlord has list %d", theirs, list)
	}
	return ""
}

// HasLasted reports whether the machine has refused orders for long enough to get an event.
func (r *refusal) HasLasted(now time.Time) bool {
	return !r.Since.IsZero() && now.Sub(r.Since) >= refusalAfter
}

// AddRefusals adds the machines that refuse orders to a status.
func (f *Fleet) AddRefusals(out *apipb.StatusResponse) {
	names := f.Refusing()
	out.Refusing = uint64(len(names))
	out.RefusingNames = target.Fold(names[:min(len(names), maxRefusing)])
}

// If most machines refuse orders, the fault is probably the overlord's, for example its clock. Then the
// overlord gets one event instead of one for each machine.

// leastMost is the smallest number of refusing machines that counts as most.
const leastMost = 5

// RefusedByMost returns an explanation if more than half of the connected machines have refused orders for
// refusalAfter, and "" otherwise.
func (f *Fleet) RefusedByMost(now time.Time) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	refuse, why := 0, ""
	for _, n := range f.names {
		if m := f.known[n]; m.Session != nil && m.Refusal.HasLasted(now) {
			if refuse++; why == "" {
				why = n + " " + m.Refusal.Why(now)
			}
		}
	}
	if refuse < leastMost || 2*refuse <= f.up {
		return ""
	}
	return truncate.Line(fmt.Sprintf("%d of %d connected machines refuse orders; check this overlord, starting with "+
		"its clock: %s", refuse, f.up, why), event.MaxText)
}
