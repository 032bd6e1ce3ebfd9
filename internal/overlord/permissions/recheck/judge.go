// Package recheck decides whether work that an operator began earlier may still run on a machine. Work can wait
// for days, so its owners ask before each delivery and whenever a ground changes.
package recheck

import (
	"crypto/x509"
	"sync/atomic"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
)

// Kind is a kind of work that waits. Its text is shown to users.
type Kind string

// The kinds of work.
const (
	WaitingCall Kind = "waiting call" // It waits at an overlord until its machine is back.
	QueuedCall  Kind = "queued call"  // It waits on its machine until another call ends.
	TimedOrder  Kind = "timed order"
	LaterStage  Kind = "later stage"
	Terminal    Kind = "terminal"
	Tunnel      Kind = "tunnel"
	Rule        Kind = "rule"
	LaterStep   Kind = "later step" // It waits on its machine for the steps before it.
	Schedule    Kind = "schedule"
)

// Kinds lists all kinds of work. TestFleetWaitingWork needs a row for each.
func Kinds() []Kind {
	return []Kind{WaitingCall, QueuedCall, TimedOrder, LaterStage, Terminal, Tunnel, Rule, LaterStep, Schedule}
}

// Interactive reports whether the work lets its operator do new things after its start. Such work is ended even
// then, whereas a command that has started runs on.
func (k Kind) Interactive() bool { return k == Terminal || k == Tunnel }

// Work is what the judge needs to know of a job or of a group's rules.
type Work struct {
	Kind     Kind
	Operator string
	Signer   *x509.Certificate // Signer is nil if the certificate cannot be parsed.
	Claim    roster.Claim
	// IsFromParent reports whether only this overlord's own policy and maintenances apply.
	IsFromParent bool
	// Rights are the methods or actions that the policy must allow. There are none if the policy does not apply.
	Rights []policy.Call
	Count  int // Count is that of the whole order, which may have more machines than the work.
	// Machines holds all machines of the work, sorted. Rules have none: see Anywhere.
	Machines []string
	// Yields reports whether the work gives way to a maintenance that lasts beyond Starts.
	Yields bool
	Starts time.Time // Starts is zero unless the order is timed.
	Signed time.Time // Signed is when the machines were chosen. It is zero for rules.
	Listed []string  // Listed has the sorted names that the target of a schedule spells out.

	// HasSteps says that steps may follow a cancellation, so that the later grounds still count then.
	HasSteps bool
	// Cancelled reports whether the work was cancelled. It may be nil.
	Cancelled func() bool
	// Peers holds the machines and sub-overlords that were members of the fleet when the work was ordered.
	Peers []string
	// PeerOf returns the sub-overlord that leads to a machine, or else the machine. Work with Peers needs it.
	PeerOf func(machine string) string

	denied   atomic.Pointer[denial]
	reviewed atomic.Pointer[denial] // HasTimeChanged compares with it.
	rostered atomic.Pointer[rosterVerdict]
	departed atomic.Pointer[departure]

	reviewedRoster atomic.Pointer[rosterVerdict] // HasTimeChanged compares with it too.
}

// Refusal names the machines on which work may not run, and the reason.
type Refusal struct {
	Machines []string // Machines is sorted.
	Why      *call.Error
	Ground   Ground
	// Unreachable reports whether the machines will never answer again.
	Unreachable bool
	// AllowsCleanup reports whether the steps with always may still run, because nobody is distrusted.
	AllowsCleanup bool
}

// Judge answers from what is in force.
type Judge struct{ access *access.Control }

// New returns a Judge.
func New(ac *access.Control) *Judge { return &Judge{ac} }

// Moment judges by one view and at one time.
type Moment struct {
	*access.View
	Time   time.Time
	access *access.Control
}

// Now returns the present Moment.
func (j *Judge) Now() Moment { return Moment{j.access.InForce(), time.Now(), j.access} }

// ForParent returns the Moment for work that comes from the parent.
func (j Moment) ForParent() Moment {
	j.View = j.View.ForParent
	return j
}

func (j Moment) forWork(w *Work) Moment {
	if w.IsFromParent {
		return j.ForParent()
	}
	return j
}

// Refusals returns those of the sorted machines on which w may not run, each under its first ground.
func (j Moment) Refusals(w *Work, machines []string) (out []Refusal) {
	j = j.forWork(w)
	for _, g := range grounds {
		r := g.refuse(j, w, machines)
		if len(r.Machines) == 0 {
			continue
		}
		r.Ground = g.name
		out = append(out, r)
		if g.name != Cancellation || !w.HasSteps {
			machines = filter(machines, func(m string) bool { return !nameset.Contains(r.Machines, m) })
		}
	}
	return out
}

// Anywhere stands for the machine of work whose right does not depend on machines.
const Anywhere = policy.Anywhere

// Why returns why w may not run on one machine now, or nil if it may.
func (j *Judge) Why(w *Work, machine string) *call.Error {
	if r := j.Now().Refusals(w, []string{machine}); len(r) > 0 {
		return r[0].Why
	}
	return nil
}

// denial caches the machines that the policy denies, because a job asks for each of its machines in turn.
type denial struct {
	basis     access.Rights
	machines  []string    // machines is sorted.
	withdrawn []string    // withdrawn is sorted, and has the machines that are not only denied by a freeze.
	rights    []string    // Each of these is denied somewhere.
	undecided nameset.Set // undecided is not in machines.
	unmet     int         // A condition fails in this line of the policy.
	timing    policy.Timing
	second    atomic.Int64 // The timing was last checked in this second.
}

// departure caches the peers that are missing from one version of the fleet's members.
type departure struct {
	members uint64
	peers   []string // peers is sorted.
}

func filter(names []string, keep func(string) bool) (out []string) {
	for _, name := range names {
		if keep(name) {
			out = append(out, name)
		}
	}
	return out
}
