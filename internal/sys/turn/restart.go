package turn

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

const (
	// dueTime is how long before its time a restart counts as due.
	dueTime = time.Minute
	// overdueTime is how long after its time a restart still counts as due. Somebody may have cancelled it on the
	// machine itself.
	overdueTime = 5 * time.Minute
	// workLook is the pause between two looks at the work for which a reboot waits.
	workLook = 100 * time.Millisecond
	// maxNamed limits a list of jobs, which has to fit into the note of a call.
	maxNamed = 15
)

// restart is the machine's planned restart. The zero value means that this agent knows of none.
type restart struct {
	at      time.Time
	waiters []*Call // waiters finish after the restart. An order stays here when it has left the table.
}

func (r restart) isDue(now time.Time) bool {
	left := r.at.Sub(now)
	return -overdueTime < left && left <= dueTime
}

// HoldsLateWork reports whether a restart is so near that it would kill the late work that started now.
func (t *Table) HoldsLateWork(now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.restart.isDue(now)
}

// FindCall returns the call of a context. Without one, it returns a call that is alone on its machine.
func FindCall(ctx context.Context) *Call {
	if c, ok := ctx.Value(callKey{}).(*Call); ok {
		return c
	}
	return &Call{table: new(Table)}
}

// FindDueRestart returns the time of the planned restart if that is due, and otherwise zero.
func (c *Call) FindDueRestart() time.Time {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	if !c.table.restart.isDue(time.Now()) {
		return time.Time{}
	}
	return c.table.restart.at
}

// Reboot is one run of reboot.now, as an order or as a step.
type Reboot struct {
	*Call
	// isRoutine marks a reboot that waits for running work, and shares a restart that is due.
	isRoutine bool
	// arrival is the rank of the newest call at the reboot's arrival. For a step, that is not the rank of its list.
	arrival uint64
}

// BeginReboot notes that a reboot arrives. The caller calls Finish after it.
func (c *Call) BeginReboot(isRoutine bool) Reboot {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.isRebooting = true
	return Reboot{Call: c, isRoutine: isRoutine, arrival: c.table.arrivals}
}

// WithCancel returns a context for the reboot's waits, which CancelWaitingReboots ends. The caller calls release when
// it waits no longer.
func (r Reboot) WithCancel(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	r.setCancel(cancel)
	return ctx, func() {
		r.setCancel(nil)
		cancel(nil)
	}
}

func (r Reboot) setCancel(cancel context.CancelCauseFunc) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.cancelReboot = cancel
}

// CancelWaitingReboots fails the reboots that have not planned their restart yet, and names their jobs.
func (c *Call) CancelWaitingReboots(isDryRun bool) (jobs []string) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	for _, other := range c.table.calls {
		if other.cancelReboot == nil {
			continue
		}
		jobs = append(jobs, other.String())
		if !isDryRun {
			other.cancelReboot(call.Errorf(call.Failed, "%s has cancelled the restart", c.Job))
		}
	}
	return shortenJobs(jobs)
}

// Finish notes that the method has returned.
func (r Reboot) Finish() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.isRebooting = false
}

// AwaitWork waits until ListWork awaits no job, and returns its other jobs. If ctx ends first, the error names the
// awaited jobs.
func (r Reboot) AwaitWork(ctx context.Context) (killed []string, err error) {
	err = r.Await(ctx, func() (awaited []string) {
		awaited, killed = r.ListWork()
		return awaited
	})
	return killed, err
}

// Await waits until listAwaited names nothing. If ctx ends first, the error has its last names.
func (r Reboot) Await(ctx context.Context, listAwaited func() []string) error {
	told := ""
	for awaited := listAwaited(); len(awaited) > 0; awaited = listAwaited() {
		if awaited[0] != told {
			told = awaited[0]
			r.noteWait(told)
		}
		if await.Sleep(ctx, workLook) != nil {
			return r.failWait(ctx, strings.Join(awaited, ", "))
		}
	}
	if told == "" {
		return nil
	}

	r.noteWait("")
	return r.MayGoOn()
}

// ListWork names the running jobs for which the reboot waits, and the others that the restart would kill.
func (r Reboot) ListWork() (awaited, killed []string) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	return r.divideWork(r.table, time.Now())
}

// divideWork is ListWork for the state of a table at one time.
func (r Reboot) divideWork(t *Table, now time.Time) (awaited, killed []string) {
	// No wait can save work from a restart that is about to strike.
	isImminent := t.restart.isDue(now) && t.restart.at.After(now)

	for _, c := range t.calls {
		isAwaited := c.rank <= r.arrival && !c.IsUrgent && !isQueuedList(c, t.requests)
		switch {
		case c.IsRead, c.isRebooting, slices.Contains(t.restart.waiters, c):
		case r.isRoutine && isAwaited && !isImminent:
			awaited = append(awaited, c.String())
		default:
			killed = append(killed, c.String())
		}
	}
	return shortenJobs(awaited), shortenJobs(killed)
}

// isQueuedList reports whether c is a list that waits for another before its first step. It has not begun, and the
// other list may be the reboot's own.
func isQueuedList(c *Call, requests []*request) bool {
	return slices.ContainsFunc(requests, func(r *request) bool {
		blocker, _ := findBlocker(r, requests, nil, time.Time{})
		return r.call == c && blocker != nil && Overlap(r.things, []string{"list"})
	})
}

func shortenJobs(jobs []string) []string {
	if len(jobs) <= maxNamed {
		return jobs
	}
	return append(jobs[:maxNamed], phrase.Plural(len(jobs)-maxNamed, "more job"))
}

// Plan notes the restart that the system has accepted. It fails the calls that wait for a restart which this one
// replaces. With waits, the reboot's own call finishes after the restart.
func (r Reboot) Plan(at time.Time, waits bool) {
	next := restart{at: at}
	if waits {
		next.waiters = []*Call{r.Call}
	}
	r.replaceRestart(next, r.isRoutine, "replaced the restart with one at "+at.Format(time.RFC3339))
}

// CancelRestart notes that the call has cancelled the planned restart, and fails the calls that wait for it.
func (c *Call) CancelRestart() { c.replaceRestart(restart{}, false, "cancelled the restart") }

// replaceRestart sets the next plan before it tells a waiter, since a list then asks whether a restart is due.
func (c *Call) replaceRestart(next restart, mayShare bool, deed string) {
	t := c.table
	t.mu.Lock()
	failed := t.restart.waiters
	if mayShare && t.restart.isDue(time.Now()) {
		next.waiters, failed = append(next.waiters, failed...), nil
	}
	t.restart = next
	t.mu.Unlock()

	for _, waiter := range failed {
		if waiter != c {
			waiter.OnRestartLost(call.Errorf(call.Failed, "%s has %s", c.Job, deed))
		}
	}
}

// RestoreRestart notes that the call still waits for a restart that an earlier process of the agent has planned.
func (c *Call) RestoreRestart(at time.Time) {
	t := c.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.restart = restart{at: at, waiters: append(t.restart.waiters, c)}
}

// FindSoleWaiter returns the job that alone waits for the planned restart, or the zero value.
func (t *Table) FindSoleWaiter() Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.restart.waiters) != 1 {
		return Job{}
	}
	return t.restart.waiters[0].Job
}
