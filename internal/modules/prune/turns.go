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
	"dominion/internal/trust/pki"
)

// Limits of what Turns remembers of copies that have ended. Orders that have waited for a machine arrive together, in
// any sequence.
const (
	endedLife = time.Minute
	maxEnded  = 1000
)

// Turns keeps a copy that deletes apart from all other copies into the same files, which it would take for extra ones.
// The zero value is ready, and forgets all copies at a restart.
type Turns struct {
	mu     sync.Mutex
	copies []*turn // copies is in the order of arrival.
	save   func([]savedTurn)
}

// FileTurns has the recent copies, as of the last time that one with delete began or finished.
var FileTurns = statefile.DeclareJSON[[]savedTurn]("copies", statefile.StartAfresh, statefile.OfIdentity)

type savedTurn struct {
	Copy
	EndedAt time.Time `json:"ended,omitzero"`
}

// KeepIn restores the copies from a state directory, and saves them there from now on.
func (t *Turns) KeepIn(dir *pki.Dir, log *slog.Logger) {
	for _, saved := range FileTurns.Restore(dir, log) {
		restored := &turn{Copy: saved.Copy, done: make(chan struct{}), endedAt: cmp.Or(saved.EndedAt, time.Now())}
		close(restored.done)
		t.copies = append(t.copies, restored)
	}

	t.save = func(turns []savedTurn) {
		if err := FileTurns.Write(dir, turns); err != nil { // A deployment may be what frees the disk.
			log.Warn("recent copies not saved; after a restart, an older copy may follow a newer one", "error", err)
		}
	}
}

// saveAfter saves all copies if the one that has changed deletes. Other copies are frequent, and are spared the sync.
func (t *Turns) saveAfter(changed Copy) {
	if !changed.Deletes || t.save == nil {
		return
	}

	turns := make([]savedTurn, len(t.copies))
	for i, c := range t.copies {
		turns[i] = savedTurn{c.Copy, c.endedAt}
	}
	t.save(turns)
}

// A Copy is what Turns needs to know of one.
type Copy struct {
	Job     call.JobID `json:"job"`
	Path    string     `json:"path"` // Path has no links.
	Deletes bool       `json:"deletes,omitempty"`
}

type turn struct {
	Copy
	done    chan struct{}
	endedAt time.Time // endedAt is zero until done is closed.
}

func (c Copy) conflictsWith(other Copy) bool {
	isWithin := func(path, dir string) bool { return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/") }
	return (c.Deletes || other.Deletes) && (isWithin(c.Path, other.Path) || isWithin(other.Path, c.Path))
}

type turnsKey struct{}

// WithTurns returns the context for the calls of an agent.
func WithTurns(ctx context.Context, t *Turns) context.Context {
	return context.WithValue(ctx, turnsKey{}, t)
}

// AwaitTurn waits for the earlier copies that conflict with c. It refuses c if one of them was ordered later, so that
// the newest order decides about the files. The caller calls end after the copy.
func AwaitTurn(ctx context.Context, c Copy) (end func(), _ error) {
	t, _ := ctx.Value(turnsKey{}).(*Turns)
	if t == nil {
		return func() {}, nil
	}

	own, earlier, err := t.add(c)
	if err != nil {
		return nil, err
	}
	for _, other := range earlier {
		select {
		case <-other.done:
		case <-ctx.Done():
			t.end(own)
			return nil, context.Cause(ctx)
		}
	}
	return func() { t.end(own) }, nil
}

func (t *Turns) add(c Copy) (own *turn, earlier []*turn, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	surplus := len(t.copies) - maxEnded
	t.copies = slices.DeleteFunc(t.copies, func(other *turn) bool {
		surplus--
		return !other.endedAt.IsZero() && (surplus >= 0 || time.Since(other.endedAt) > endedLife)
	})

	for _, other := range t.copies {
		if !c.conflictsWith(other.Copy) {
			continue
		}
		if other.Job.Time().After(c.Job.Time()) {
			return nil, nil, call.Errorf(call.Failed, "the newer job %s has just copied to %s, so this copy has changed "+
				"nothing; repeat it if you still want it", other.Job, printable(other.Path))
		}
		earlier = append(earlier, other)
	}

	own = &turn{Copy: c, done: make(chan struct{})}
	t.copies = append(t.copies, own)
	t.saveAfter(c)
	return own, earlier, nil
}

func (t *Turns) end(own *turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own.endedAt = time.Now()
	close(own.done)
	t.saveAfter(own.Copy)
}
