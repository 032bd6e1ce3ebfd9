package prune

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/internal/text/filepattern"
)

const (
	// historyLife is how long a copy guards its files after its end. An order that comes even later, as with --at, is
	// meant to follow.
	historyLife = time.Minute
	maxHistory  = 1000
)

// History has the latest copies that have finished on a machine. The zero value is ready.
type History struct {
	mu     sync.Mutex
	copies []Copy
}

// A Copy is what a History needs to know of one.
type Copy struct {
	Job     call.JobID
	Path    string // Path has no links.
	Deletes bool
	Spare   []string
	// LateSince is turn.Call.LateSince.
	LateSince time.Time

	endedAt time.Time
}

// wouldUndo reports whether c must not run after another copy. The agent has put late work in its true order, but
// a new copy may have overtaken it at any time while it waited.
func (c Copy) wouldUndo(other Copy, now time.Time) bool {
	if cmp.Or(c.LateSince, now).Sub(other.endedAt) > historyLife {
		return false
	}

	isOlder := other.Job.Time().After(c.Job.Time()) && (c.LateSince.IsZero() || other.LateSince.IsZero())
	return isOlder && (c.Deletes || other.Deletes) && (c.includes(other.Path) || other.includes(c.Path))
}

// includes reports whether a path is in the destination of c, and not spared.
func (c Copy) includes(path string) bool {
	spare, _ := filepattern.ParseExcludes(c.Spare) // NewTree reports the error.
	below, isBelow := strings.CutPrefix(path, c.Path+"/")
	isSpared := c.Deletes && isBelow && spare.Covers(below, false)
	return turn.IsWithin(path, c.Path) && !isSpared
}

type historyKey struct{}

// WithHistory returns the context for the calls of an agent.
func WithHistory(ctx context.Context, h *History) context.Context {
	return context.WithValue(ctx, historyKey{}, h)
}

// CheckHistory refuses c if a newer copy has just written the same files, and one of the two deletes. The caller has
// locked the path, and calls end after the copy, before it unlocks.
func CheckHistory(ctx context.Context, c Copy) (end func(), _ error) {
	h, _ := ctx.Value(historyKey{}).(*History)
	if h == nil {
		return func() {}, nil
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if i := slices.IndexFunc(h.copies, func(other Copy) bool { return c.wouldUndo(other, now) }); i >= 0 {
		return nil, call.Errorf(call.Failed, "the newer job %s has just copied to %s, so this copy has changed "+
			"nothing; repeat it if you still want it", h.copies[i].Job, printable(h.copies[i].Path))
	}

	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		c.endedAt = time.Now()
		h.copies = append(h.copies[max(len(h.copies)-maxHistory, 0):], c)
	}, nil
}
