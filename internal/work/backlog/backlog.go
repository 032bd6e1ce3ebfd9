// Package backlog decides when late work runs on a machine: one call at a time, in the order in which they became due.
//
// Work is late if it waited for an offline machine, or if its time passed while the agent was down. The agent's worker
// pool asks [FindFront] and [Decide] after each change. An overlord only tells it what is still to come: see [Notice].
package backlog

import (
	"cmp"
	"math"
	"time"

	"dominion/internal/sys/turn"
)

const (
	// FrontTime is how long late work delays others once it has reached the front, running or not.
	FrontTime = 10 * time.Minute
	// LateAfter is the longest delay that does not make a call late.
	LateAfter = 5 * time.Second

	maxPatience = 30 * time.Second
)

// Role says how a call relates to the backlog.
type Role int

// The roles.
const (
	Free     Role = iota // Free work neither waits nor delays others.
	Yielding             // Yielding work is a new change. It lets the backlog go first, for a short time.
	Joined               // Joined work was on time, but waits for machines or has a time, and met a backlog.
	Late
)

// Place is the position of one call.
type Place struct {
	Job  turn.Job
	Role Role

	Due      time.Time // Due is the order's own time, or else Accepted.
	Accepted time.Time // Accepted is when an overlord took the order, as it says. It may be zero.
	Signed   time.Time // Signed is the order's own time, or else Issued.
	Issued   time.Time // Issued is when the operator signed the order.
	Arrival  uint64    // Arrival counts the calls of this agent.

	// Until is when the call stops waiting: yielding work then starts, and other work expires.
	Until time.Time
	// Front is when the call reached the front, or zero.
	Front     time.Time
	IsRunning bool
}

// IsInBacklog reports whether the call is a part of the backlog.
func (p *Place) IsInBacklog() bool { return p.Role >= Joined }

// Resume puts a list that goes on after a restart at the front. It is older than all that has waited for the machine
// meanwhile. New changes do not wait for it, as before the restart.
func (p *Place) Resume(now time.Time) { p.Role, p.Front, p.Arrival = Joined, now, math.MaxUint64 }

// hasOverstayed reports whether the call has stopped delaying others.
func (p *Place) hasOverstayed(now time.Time) bool {
	return !p.Front.IsZero() && now.Sub(p.Front) >= FrontTime
}

// Patience returns how long yielding work with a timeout waits. A timeout of zero means none.
func Patience(timeout time.Duration) time.Duration {
	return min(maxPatience, cmp.Or(timeout/2, maxPatience))
}

// Compare orders two calls by their due time, and then by the overlord's acceptance.
func Compare(a, b *Place) int {
	return cmp.Or(a.Due.Compare(b.Due), a.Accepted.Compare(b.Accepted), compareSigned(a, b),
		cmp.Compare(a.Arrival, b.Arrival))
}

func compareSigned(a, b *Place) int {
	return cmp.Or(a.Signed.Compare(b.Signed), a.Issued.Compare(b.Issued))
}

// FindFront returns the call of a backlog whose turn it is, or nil. No call goes before one that the same operator has
// signed for an earlier time, whatever an overlord says.
func FindFront(backlog []*Place, now time.Time) (front *Place) {
	firstOf := make(map[string]*Place) // It has the first call of each signer.
	for _, p := range backlog {
		first := firstOf[p.Job.Operator]
		switch {
		case p.hasOverstayed(now):
		case p.IsRunning:
			return p
		case first == nil, cmp.Or(compareSigned(p, first), Compare(p, first)) < 0:
			firstOf[p.Job.Operator] = p
		}
	}

	for _, p := range firstOf {
		if front == nil || Compare(p, front) < 0 {
			front = p
		}
	}
	return front
}

// State is what Decide needs to know of a machine.
type State struct {
	// Backlog has the waiting and the running calls that are in the backlog, and Front is the result of FindFront.
	Backlog []*Place
	Front   *Place
	// Hold says for what the whole backlog waits, such as calls that are still to come. It may be empty.
	Hold string
	// IsMoreComing reports whether late calls have been announced, and have not arrived.
	IsMoreComing bool
}

// Verdict is the decision about a call that has not started.
type Verdict struct {
	// WaitsFor names what keeps the call from starting. It is empty if the call starts now.
	WaitsFor string
	// IsExpired reports that the call has waited for WaitsFor until its expiry, and fails.
	IsExpired bool
	// Overtakes names late work that is not finished although the call starts. It may be empty.
	Overtakes string
}

// Decide says whether a call may start.
func Decide(p *Place, s State, now time.Time) Verdict {
	if p.Role == Free {
		return Verdict{}
	}

	var ahead, overstayed string
	for _, other := range s.Backlog {
		switch {
		case other == p:
		case other.hasOverstayed(now):
			overstayed = other.Job.String()
		case ahead == "" && mustFollow(p, other, s.Front, now):
			ahead = s.Front.Job.String()
		}
	}
	if ahead == "" && p.Role == Yielding && s.IsMoreComing {
		ahead = s.Hold
	}

	isOver := !now.Before(p.Until)
	switch {
	case ahead != "" && isOver && p.Role == Yielding:
		return Verdict{Overtakes: ahead}
	case ahead != "":
		return Verdict{WaitsFor: ahead, IsExpired: isOver}
	case p.IsInBacklog() && s.Hold != "":
		return Verdict{WaitsFor: s.Hold}
	}
	return Verdict{Overtakes: overstayed}
}

// mustFollow reports whether p waits for another call, which is in the backlog. A new change does not wait for work
// that joins after it, since that is newer still.
func mustFollow(p, other, front *Place, now time.Time) bool {
	if p.Role == Yielding {
		return other.Role == Late || other.Arrival < p.Arrival
	}
	return other == front && !p.hasOverstayed(now)
}

// MarkFront starts the time of the call at the front. A call that an older one has pushed back gets all of it again.
func MarkFront(s State, now time.Time) {
	for _, p := range s.Backlog {
		switch {
		case p == s.Front && p.Front.IsZero():
			p.Front = now
		case p != s.Front && !p.IsRunning && !p.hasOverstayed(now):
			p.Front = time.Time{}
		}
	}
}

// IsNewer reports whether a should have run after b.
func IsNewer(a, b *Place) bool {
	if a.Job.Operator == b.Job.Operator {
		return compareSigned(a, b) > 0
	}
	return a.Due.After(b.Due)
}
