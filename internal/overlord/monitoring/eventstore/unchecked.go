package eventstore

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"dominion/api/apipb"
)

// uncheckedProblems are those from before a start or a hold that no part has reported since. Such a problem may be
// fixed, or its part has not checked yet.
type uncheckedProblems struct {
	mu      sync.Mutex
	byEvent map[string]problems
	wasHeld bool
}

// add counts the problems of open events as unchecked.
func (u *uncheckedProblems) add(raised openProblems) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.addLocked(raised)
}

func (u *uncheckedProblems) addLocked(raised openProblems) {
	if u.byEvent == nil {
		u.byEvent = make(map[string]problems)
	}
	for _, p := range raised {
		if _, isKnown := u.byEvent[p.Name]; !isKnown {
			u.byEvent[p.Name] = problems{level: p.Level, text: p.Text, isOfOtherVersion: p.IsOfOtherVersion}
		}
	}
}

// review forgets the problems that were checked, and returns the events that must stay as they are. A new problem of
// the same subject still replaces its event, unless that would lower the level.
func (u *uncheckedProblems) review(
	raised openProblems, current map[string]problems, isHeld, isSettled bool,
) map[string]bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case isHeld && !u.wasHeld:
		u.addLocked(raised)
	case !isHeld && isSettled:
		clear(u.byEvent)
	}
	u.wasHeld = isHeld

	kept := make(map[string]bool)
	for name, was := range u.byEvent {
		switch is := current[name]; {
		case is.includes(was):
			delete(u.byEvent, name)
		case is.level < was.level, was.includes(is):
			kept[name] = true
		}
	}
	return kept
}

// includes reports whether p has each of the other problems.
func (p problems) includes(other problems) bool {
	isSame := isSameWording
	if p.isOfOtherVersion || other.isOfOtherVersion {
		isSame = isRewordedNotice
	}

	own := strings.Split(p.text, " | ")
	for text := range strings.SplitSeq(other.text, " | ") {
		i := slices.IndexFunc(own, func(t string) bool { return isSame(t, text) })
		if i < 0 {
			return false
		}
		own = slices.Delete(own, i, i+1)
	}
	return p.level >= other.level
}

// listNotices keeps dominion status from showing an unchecked problem as none.
func (u *uncheckedProblems) listNotices() []*apipb.Notice {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.byEvent) == 0 {
		return nil
	}

	names := strings.Join(slices.Sorted(maps.Keys(u.byEvent)), ", ")
	text := "these problems have not been rechecked since the last start or restore: " + names + "; see: dominion " +
		"events --open"
	return []*apipb.Notice{{Subject: "events", Level: apipb.NoticeInfo, Text: text}}
}
