// Package backlog decides when the work of a machine starts after an outage. DESIGN.md has its properties.
//
// Work is late if it waited for an offline machine, or if its time passed while the agent was down. The agent's worker
// pool calls [Sort], [MarkFront] and [Decide] after each change. An overlord only tells it what is still to come: see
// [Notice].
package backlog

import (
	"cmp"
	"slices"
	"time"

	"dominion/internal/sys/turn"
)

const (
	// FrontTime is how long a call delays unrelated others once its turn has come, running or not.
	FrontTime = 10 * time.Minute
	// JoinTime is how long after the last late work other calls still join the queue.
	JoinTime = 10 * time.Minute
	// LateAfter is the longest delay that does not make a call late.
	LateAfter = 5 * time.Second

	// returnTime is how long after the machine's return the whole queue goes first.
	returnTime = 30 * time.Second
)

// Role says how a call relates to the queue.
type Role int

// The roles.
const (
	Free    Role = iota // Free work neither waits for the queue nor joins it.
	OnTime              // OnTime work joins the queue if it has to wait for it.
	Late                // Late work begins the queue.
	Resumed             // Resumed work is a list that goes on after a restart. It is ahead of all late work.
)

// Place is the position of one call.
type Place struct {
	Job  turn.Job
	Role Role
	// IsInSequence marks an order that waits for machines, or has a time.
	IsInSequence bool
	// Subjects is the result of ListSubjects, for all steps.
	Subjects []string
	// HasUnknownEffect marks a call that may change more than its subjects, as a command does.
	HasUnknownEffect bool

	Due      time.Time // Due is a late order's own time, or else Accepted. Work that is on time is due at its arrival.
	Accepted time.Time // Accepted is when an overlord took the order, as it says. It may be zero.
	Signed   time.Time // Signed is the order's own time, or else Issued.
	Issued   time.Time // Issued is when the operator signed the order.
	Arrival  uint64    // Arrival counts the calls of this agent.

	// YieldsUntil is when the call stops waiting for unrelated late work, and Until when it stops waiting at all.
	YieldsUntil, Until time.Time
	// Front is when the call's turn came, or zero.
	Front time.Time
	// IsQueued reports that the call is in the queue until it finishes.
	IsQueued  bool
	IsRunning bool
	// Relations is the latest result of FindRelations.
	Relations map[*Place]bool
}

// hasOverstayed reports whether the call has stopped delaying unrelated others.
func (p *Place) hasOverstayed(now time.Time) bool {
	return !p.Front.IsZero() && now.Sub(p.Front) >= FrontTime
}

// Patience returns how long work yields to unrelated late work: for half of its timeout, or of the time in which it has
// to start. A timeout of zero means none.
func Patience(timeout, startWithin time.Duration) time.Duration {
	return min(cmp.Or(timeout, startWithin), startWithin) / 2
}

// Compare orders two calls by their due time, and then by the overlord's acceptance.
func Compare(a, b *Place) int {
	return cmp.Or(a.Due.Compare(b.Due), a.Accepted.Compare(b.Accepted), compareSigned(a, b),
		cmp.Compare(a.Arrival, b.Arrival))
}

func compareSigned(a, b *Place) int {
	return cmp.Or(a.Signed.Compare(b.Signed), a.Issued.Compare(b.Issued))
}

// Sort returns calls with the oldest first. Work that has come on time since the machine's return is newer than all
// late work, even if the machine's clock is behind.
func Sort(places []*Place, returned time.Time) []*Place {
	var before, since []*Place
	for _, p := range places {
		if p.Role <= OnTime && !p.Due.Before(returned) {
			since = append(since, p)
		} else {
			before = append(before, p)
		}
	}
	return append(sortByDue(before), sortByDue(since)...)
}

// sortByDue puts no call before one that the same operator has signed for an earlier time, whatever an overlord says.
func sortByDue(places []*Place) []*Place {
	slices.SortFunc(places, func(a, b *Place) int { return cmp.Or(compareSigned(a, b), Compare(a, b)) })

	latestOf := make(map[string]*Place)
	sortsAs := make(map[*Place]*Place)
	for _, p := range places {
		if latest := latestOf[p.Job.Operator]; latest == nil || Compare(p, latest) > 0 {
			latestOf[p.Job.Operator] = p
		}
		sortsAs[p] = latestOf[p.Job.Operator]
	}

	slices.SortStableFunc(places, func(a, b *Place) int { return Compare(sortsAs[a], sortsAs[b]) })
	return places
}

// MarkFront returns the late or resumed call whose turn it is, or nil, and starts its time. A call that an older one
// has pushed back gets all of that time again.
func MarkFront(sorted []*Place, now time.Time) *Place {
	late := slices.DeleteFunc(slices.Clone(sorted), func(p *Place) bool { return p.Role < Late || p.hasOverstayed(now) })
	if len(late) == 0 {
		return nil
	}

	running := slices.IndexFunc(late, func(p *Place) bool { return p.IsRunning })
	front := late[max(running, 0)]
	front.Front = cmp.Or(front.Front, now)
	for _, p := range late {
		if p != front && !p.IsRunning {
			p.Front = time.Time{}
		}
	}
	return front
}

// IsNewer reports whether a should have run after b.
func IsNewer(a, b *Place) bool {
	if a.Job.Operator == b.Job.Operator {
		return compareSigned(a, b) > 0
	}
	return a.Due.After(b.Due)
}
