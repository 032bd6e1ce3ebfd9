// Package turn keeps two changes to the same thing from running at once on a machine.
//
// The agent enters each running call into its [Table], and puts the call into the context of its method. The code that
// owns a thing, such as a path or the package manager, calls [Lock]. Methods declare nothing.
//
// The table also knows the machine's planned restart, and the work that a [Reboot] waits for or kills.
package turn

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/call"
)

// Job names a call for the people whose work waits for it.
type Job struct {
	ID       call.JobID
	Operator string
	Method   string
}

// String returns a text such as "job 0193… of ann".
func (j Job) String() string { return "job " + j.ID.String() + " of " + j.Operator }

// Call is one running call. Set its exported fields before Table.Enter.
type Call struct {
	Job
	// IsRead marks a read or a dry run, which takes no lock and waits for none.
	IsRead bool
	// LateSince is when late work, which the agent has put in order, joined the backlog. It is zero for other calls.
	LateSince time.Time
	// IsUrgent marks a terminal, a tunnel or the agent's upkeep, for which no reboot waits.
	IsUrgent bool
	// MayLock marks a call that will probably ask for a lock as soon as it begins. Later calls let it ask first.
	MayLock bool
	// PausesTimeout marks a call for which every overlord on its way waits longer after a wait. See WithTimeout.
	PausesTimeout bool
	// OnWait gets the name of the job for which the call waits, and "" when the wait is over. It must not block.
	OnWait func(waitsFor string)
	// MayGoOn is asked after a wait. Its error fails Lock.
	MayGoOn func() error
	// OnRestartLost gets the reason when another call replaces or cancels the restart for which this one waits.
	OnRestartLost func(why error)

	isRebooting bool // isRebooting is true while the call is in reboot.now.
	// cancelReboot is set while that reboot may wait.
	cancelReboot context.CancelCauseFunc

	waited     time.Duration // waited is the sum of the waits before waitsSince.
	waitsSince time.Time     // waitsSince is zero unless the call waits.

	table *Table
	rank  uint64    // rank counts the calls in their order of arrival.
	began time.Time // began is zero until the method begins.

	// stoppedBy is the cause that last stopped a wait, and waitError is what Lock returned for it. They belong to the
	// goroutine of the method.
	stoppedBy, waitError error
}

// Table has the running calls of one machine, and their locks. The zero value is ready.
type Table struct {
	mu       sync.Mutex
	arrivals uint64
	calls    []*Call // calls is in the order of arrival.
	requests []*request
	restart  restart
	changed  chan struct{} // changed is nil unless a request waits.
}

type callKey struct{}

// Enter adds a call behind all others, and returns the context for its method. The caller calls Leave after it.
func (t *Table) Enter(ctx context.Context, c *Call) context.Context {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.arrivals++
	c.table, c.rank = t, t.arrivals
	t.calls = append(t.calls, c)
	return context.WithValue(ctx, callKey{}, c)
}

// Begin notes that the call's method begins.
func (c *Call) Begin() {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.began = time.Now()
}

// Leave removes the call, and releases the locks that it still has.
func (c *Call) Leave() {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls = slices.DeleteFunc(t.calls, func(other *Call) bool { return other == c })
	t.requests = slices.DeleteFunc(t.requests, func(r *request) bool { return r.call == c })
	t.notifyLocked()
}

func (t *Table) notifyLocked() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}
