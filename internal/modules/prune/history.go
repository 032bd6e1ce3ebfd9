package prune

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/statefile"
	"dominion/internal/sys/turn"
	"dominion/internal/text/filepattern"
	"dominion/internal/trust/pki"
)

const (
	// historyLife is how long a copy guards its files after its end. An order that comes even later, as with --at, is
	// meant to follow.
	historyLife = time.Minute
	maxHistory  = 1000
)

// History has the latest copies on a machine. The zero value is ready, and forgets them at a restart.
type History struct {
	mu     sync.Mutex
	copies []*Copy
	save   func([]Copy) // save is nil until KeepIn.
}

// FileHistory has the recent copies, as of the last time that one with delete began or finished.
var FileHistory = statefile.DeclareJSON[[]Copy]("copies", statefile.StartAfresh, statefile.OfIdentity)

// A Copy is what a History needs to know of one.
type Copy struct {
	Job       call.JobID `json:"job"`
	Path      string     `json:"path"` // Path has no links.
	Deletes   bool       `json:"deletes,omitempty"`
	Spare     []string   `json:"-"`
	LateSince time.Time  `json:"late,omitzero"`  // LateSince is turn.Call.LateSince.
	EndedAt   time.Time  `json:"ended,omitzero"` // EndedAt is zero while the copy runs.
}

// KeepIn restores the copies from a state directory, and saves them there from now on.
func (h *History) KeepIn(dir *pki.Dir, log *slog.Logger) {
	for _, saved := range FileHistory.Restore(dir, log) {
		saved.EndedAt = cmp.Or(saved.EndedAt, time.Now())
		h.copies = append(h.copies, &saved)
	}

	h.save = func(copies []Copy) {
		if err := FileHistory.Write(dir, copies); err != nil { // A deployment may be what frees the disk.
			log.Warn("cannot save the list of recent copies; after a restart, an older copy may overwrite a "+
				"newer one", "error", err)
		}
	}
}

// saveAfter saves the recent copies if the one that has changed deletes. Others are frequent, and are spared the sync.
func (h *History) saveAfter(changed Copy) {
	if !changed.Deletes || h.save == nil {
		return
	}

	var recent []Copy
	for _, c := range h.copies {
		if c.isGuardingAt(time.Now()) {
			recent = append(recent, *c)
		}
	}
	h.save(recent)
}

func (c Copy) isGuardingAt(arrival time.Time) bool {
	return c.EndedAt.IsZero() || arrival.Sub(c.EndedAt) <= historyLife
}

// wouldUndo reports whether c must not run after another copy. The agent has put late work in its true order, but
// a new copy may have overtaken it at any time while it waited.
func (c Copy) wouldUndo(other Copy, now time.Time) bool {
	if !other.isGuardingAt(cmp.Or(c.LateSince, now)) {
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
	if i := slices.IndexFunc(h.copies, func(other *Copy) bool { return c.wouldUndo(*other, now) }); i >= 0 {
		return nil, call.Errorf(call.Failed, "the newer job %s has just copied to %s, so this copy has changed "+
			"nothing; repeat it if you still want it", h.copies[i].Job, printable(h.copies[i].Path))
	}

	h.copies = append(h.copies[max(len(h.copies)-maxHistory, 0):], &c)
	h.saveAfter(c)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		c.EndedAt = time.Now()
		h.saveAfter(c)
	}, nil
}
