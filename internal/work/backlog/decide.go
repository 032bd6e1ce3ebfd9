package backlog

import (
	"slices"
	"time"
)

const (
	waitsForArrivals = "overdue work that may still arrive"
	waitsForRestart  = "the planned restart"

	// lookupTime is how long FindRelations may go on after a call's wait is over.
	lookupTime = 5 * time.Second
)

// State is what Decide needs to know of a machine.
type State struct {
	// Older has the calls before this one that are in the queue or wait for it, in the order of Sort.
	Older []*Place
	// Front is the result of MarkFront.
	Front *Place
	// Returned is when the machine came back from its latest outage.
	Returned time.Time
	// IsOpen reports whether there has been late work within JoinTime.
	IsOpen bool
	// MayMoreCome reports whether a Notice is open, and IsMoreAnnounced whether it also names a job.
	MayMoreCome, IsMoreAnnounced bool
	IsRestartDue                 bool
}

// Verdict is the decision about a call that has not started.
type Verdict struct {
	// WaitsFor names what keeps the call from starting. It is empty if the call starts now.
	WaitsFor string
	// NeedsRelations reports that the call only waits for a new result of FindRelations.
	NeedsRelations bool
	// IsExpired reports that the call has waited in vain, and fails.
	IsExpired bool
}

// Decide says whether a call may start. A call waits only for older or running ones, so no two wait for each other.
func Decide(p *Place, s State, now time.Time) Verdict {
	if p.Role == Free {
		return Verdict{}
	}

	isOver := !now.Before(p.Until)
	mayYield := now.Before(p.YieldsUntil)
	isBehindFront := p.Role == Late && p != s.Front && !p.hasOverstayed(now)
	switch {
	case isBehindFront:
		return Verdict{WaitsFor: s.Front.Job.String(), IsExpired: isOver}
	case s.MayMoreCome && (p.Role == Late || mayYield):
		return Verdict{WaitsFor: waitsForArrivals}
	case s.IsMoreAnnounced && (p.IsInSequence || len(p.Subjects) > 0): // Nobody knows yet what those calls change.
		return Verdict{WaitsFor: waitsForArrivals, IsExpired: isOver}
	case s.IsRestartDue && p.IsQueued:
		return Verdict{WaitsFor: waitsForRestart, IsExpired: isOver && p.Role == OnTime}
	}

	hasJustReturned := now.Sub(s.Returned) < returnTime
	yieldsToAll := p.Role == OnTime && mayYield && hasJustReturned
	for _, other := range s.Older {
		switch {
		case other.hasOverstayed(now):
		case yieldsToAll && other.IsQueued && other.Role != Resumed: // Calls that have yielded must not all start at once.
			return Verdict{WaitsFor: other.Job.String()}
		case !s.IsOpen || !sharesSequence(p, other):
		case isOver && other.IsRunning: // The two still start in sequence.
		default:
			return Verdict{WaitsFor: other.Job.String(), IsExpired: isOver}
		}
	}
	return decideByRelations(p, s.Older, now)
}

func sharesSequence(a, b *Place) bool {
	return a.IsInSequence && b.IsInSequence && a.Job.Operator == b.Job.Operator
}

// decideByRelations is the last check before a start, so that it sees the links that older work has made meanwhile.
func decideByRelations(p *Place, older []*Place, now time.Time) (v Verdict) {
	for _, other := range slices.Backward(older) {
		isRelated, isKnown := p.Relations[other]
		switch {
		case isRelated:
			return Verdict{WaitsFor: other.Job.String(), IsExpired: !now.Before(p.Until)}
		case !isKnown && len(p.Subjects) > 0 && len(other.Subjects) > 0:
			v = Verdict{WaitsFor: other.Job.String(), NeedsRelations: true, IsExpired: now.Sub(p.Until) >= lookupTime}
		}
	}
	return v
}

// DescribeOvertaking returns the warning for a call that starts although older work could still undo it, or "".
// waitedFor is the last WaitsFor of the call.
func DescribeOvertaking(p *Place, s State, waitedFor string, now time.Time) (warning string) {
	if s.IsMoreAnnounced {
		warning = "it ran before " + waitsForArrivals
	}

	for _, other := range s.Older {
		isKnownUnrelated := !p.HasUnknownEffect && !other.HasUnknownEffect
		isAtTheFront := other.Role == Late && !other.hasOverstayed(now)
		switch job := other.Job.String(); {
		case isKnownUnrelated, !other.IsQueued:
		case !other.IsRunning:
			return "it ran before " + job + ", which is older and still queued"
		case job == waitedFor, isAtTheFront && p.Role == OnTime:
			warning = "it ran without waiting any longer for " + job
		}
	}
	return warning
}
