package sessiontable

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/internal/wire/session"
)

// olderTime is how long AskTwins waits for a replaced session that is not known to be a clone's. Most are dead.
const olderTime = time.Second

// MayHaveTwin reports whether one session's answer may not speak for all machines that use a name.
func (f *Fleet) MayHaveTwin(name string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.clones[name] != nil || len(f.older[name]) > 0
}

// AskTwins calls ask at once for s and all other sessions of its name. It returns the answers that came without an
// error, that of the oldest session first, and whether every machine with the name has given one.
func AskTwins[T any](
	ctx context.Context, f *Fleet, s *session.Session, ask func(context.Context, *session.Session) (T, error),
) (answers []T, isComplete bool) {
	name := s.Peer().Name
	sessions := f.AllSessionsOf(name)
	if !slices.Contains(sessions, s) {
		sessions = append(sessions, s)
	}
	slices.SortFunc(sessions, func(a, b *session.Session) int { return a.Since().Compare(b.Since()) })

	others, stop := context.WithCancel(ctx)
	defer stop()
	timer := time.AfterFunc(olderTime, func() {
		if f.CloneText(name) == "" {
			stop()
		}
	})
	defer timer.Stop()

	values, errs := make([]T, len(sessions)), make([]error, len(sessions))
	var asking sync.WaitGroup
	for i, twin := range sessions {
		if twin != s {
			asking.Go(func() { values[i], errs[i] = ask(others, twin) })
		}
	}
	own := slices.Index(sessions, s)
	values[own], errs[own] = ask(ctx, s)
	asking.Wait()

	for i, err := range errs {
		if err == nil {
			answers = append(answers, values[i])
		}
	}
	if f.CloneText(name) == "" {
		return answers, errs[own] == nil
	}
	return answers, len(answers) == len(sessions) && !f.IsTwinOffline(name)
}
