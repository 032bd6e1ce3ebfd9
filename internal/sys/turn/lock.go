package turn

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
)

const (
	// headStart is how long a call with MayLock keeps its place after its method has begun.
	headStart = 2 * time.Second
	// headStartLook is the pause between two looks at such a call.
	headStartLook = 100 * time.Millisecond
)

// request asks for the locks of some things, all at once.
type request struct {
	call   *Call
	things []string
	isHeld bool
}

// Lock waits until no other call has any of the things, and takes them. A thing is an absolute path without links, or
// a name such as "packages" or "unit/nginx.service". It includes all things below it. A call never waits for itself.
// A method takes one lock, before it reads or changes anything, so that two calls do not wait for each other.
//
// Lock does nothing for a read or a dry run, or in a context without a call. If ctx ends first, the error is a
// *call.Error that has the code of the cause, and names the other job.
func Lock(ctx context.Context, things ...string) (unlock func(), _ error) {
	c, _ := ctx.Value(callKey{}).(*Call)
	if c == nil || c.IsRead || IsDryRun(ctx) {
		return func() {}, nil
	}

	r := &request{call: c, things: things}
	unlock = c.table.addRequest(r)
	if err := r.awaitGrant(ctx); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func (t *Table) addRequest(r *request) (remove func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.requests = append(t.requests, r)
	r.call.MayLock = false
	t.notifyLocked()

	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.requests = slices.DeleteFunc(t.requests, func(other *request) bool { return other == r })
		t.notifyLocked()
	}
}

func (r *request) awaitGrant(ctx context.Context) error {
	c, hasWaited := r.call, false
	for {
		blocker, isSure, changed := c.table.tryGrant(r)
		if blocker == nil {
			break
		}

		var look <-chan time.Time
		if isSure {
			hasWaited = true
			c.noteWait(blocker.String())
		} else {
			look = time.After(headStartLook)
		}
		select {
		case <-changed:
		case <-look:
		case <-ctx.Done():
			return c.failWait(ctx, blocker.String())
		}
	}
	if !hasWaited {
		return nil
	}

	c.noteWait("")
	return c.MayGoOn()
}

// failWait returns the error of a wait that the end of ctx has stopped, and keeps it for Cause.
func (c *Call) failWait(ctx context.Context, blockers string) error {
	c.noteWait("")
	c.stoppedBy = context.Cause(ctx)
	c.waitError = NewWaitError(blockers, c.stoppedBy)
	return c.waitError
}

// NewWaitError returns the error of a call that has waited in vain. It keeps the detail of the cause at the end, where
// an overlord looks for a withdrawal.
func NewWaitError(blockers string, cause error) *call.Error {
	err := call.Errorf(call.Cancelled, errtext.StillWaited+"%s", blockers)
	if e, ok := errors.AsType[*call.Error](cause); ok {
		err.Code, err.Detail = e.Code, strings.TrimSuffix(err.Detail+"; "+e.Detail, "; ")
	}
	return err
}

// Cause is context.Cause for the goroutine that has run a method. If the end of ctx has stopped a wait for a lock, it
// returns the error of that wait, however the method has wrapped or replaced it.
func Cause(ctx context.Context) error {
	cause := context.Cause(ctx)
	if c, ok := ctx.Value(callKey{}).(*Call); ok && errors.Is(cause, c.stoppedBy) {
		return c.waitError
	}
	return cause
}

type dryRunKey struct{}

// WithDryRun returns a context in which Lock does nothing. A step or a Func call can be a dry run by its arguments.
func WithDryRun(ctx context.Context) context.Context {
	return context.WithValue(ctx, dryRunKey{}, true)
}

// tryGrant gives r its locks, or returns the result of findBlocker and a channel that is closed at the next change.
func (t *Table) tryGrant(r *request) (blocker *Call, isSure bool, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	blocker, isSure = findBlocker(r, t.requests, t.calls, time.Now())
	r.isHeld = blocker == nil
	if blocker != nil && t.changed == nil {
		t.changed = make(chan struct{})
	}
	return blocker, isSure, t.changed
}

// findBlocker returns the call for which r has to wait, or nil. isSure is false if that call has yet to say what it
// wants. A call that has a lock passes those that wait, since they may be waiting for it.
func findBlocker(r *request, requests []*request, calls []*Call, now time.Time) (blocker *Call, isSure bool) {
	hasLock := slices.ContainsFunc(requests, func(own *request) bool { return own.call == r.call && own.isHeld })
	isAhead := func(other *Call) bool { return !hasLock && other.rank < r.call.rank }

	for _, other := range requests {
		switch {
		case other.call == r.call || !Overlap(r.things, other.things):
		case other.isHeld:
			return other.call, true
		case blocker == nil && isAhead(other.call):
			blocker = other.call
		}
	}
	if blocker != nil {
		return blocker, true
	}

	for _, other := range calls {
		hasHeadStart := other.began.IsZero() || now.Sub(other.began) < headStart
		if other.MayLock && isAhead(other) && hasHeadStart {
			return other, false
		}
	}
	return nil, false
}

// Overlap reports whether a thing of one list is a thing of the other, or below one.
func Overlap(some, others []string) bool {
	return slices.ContainsFunc(some, func(a string) bool {
		return slices.ContainsFunc(others, func(b string) bool { return IsWithin(a, b) || IsWithin(b, a) })
	})
}

// IsWithin reports whether a thing is the same as another, or below it.
func IsWithin(thing, outer string) bool {
	return strings.HasPrefix(thing+"/", strings.TrimSuffix(outer, "/")+"/")
}

// IsDryRun reports whether a context comes from WithDryRun.
func IsDryRun(ctx context.Context) bool { return ctx.Value(dryRunKey{}) != nil }
