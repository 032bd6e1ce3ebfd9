package sessiontable

import (
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/store"
)

// CloneEvent is open while several machines use one key.
const CloneEvent = "cloned"

// clone records that several machines use one key. Fleet.mu guards it.
type clone struct {
	key   string    // fingerprint
	text  string    // for users
	twins int       // sessions other than the newest
	seen  time.Time // when a twin last left

	mostTwins int // mostTwins is the highest recent value of twins.
}

// AddTwin marks name as cloned and counts one more extra session. Call leave when that session ends.
func (f *Fleet) AddTwin(name, key, text string) (twins int, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.clones[name]
	if c == nil {
		c = &clone{key: key}
		f.clones[name] = c
		f.cloneVersion++
	}

	c.text = text
	c.twins++
	c.mostTwins = max(c.mostTwins, c.twins)
	return c.twins, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.twins, c.seen = c.twins-1, time.Now()
	}
}

func (f *Fleet) forgetCloneLocked(name string) {
	if f.clones[name] != nil {
		delete(f.clones, name)
		f.cloneVersion++
	}
}

// ClonedNames returns the sorted names of the cloned machines and sub-overlords.
func (f *Fleet) ClonedNames() []string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Sorted(maps.Keys(f.clones))
}

// CloneVersion grows whenever the result of ClonedNames changes.
func (f *Fleet) CloneVersion() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.cloneVersion
}

// IsTwinOffline reports whether a name is cloned and one of its machines has no session. The others cannot confirm
// anything for that one.
func (f *Fleet) IsTwinOffline(name string) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	c := f.clones[name]
	return c != nil && len(f.appendSessionsLocked(nil, name)) <= c.mostTwins
}

// CloneError returns the reason why a cloned name gets no orders, or nil if it is not cloned.
func (f *Fleet) CloneError(name string) error {
	if text := f.CloneText(name); text != "" {
		return call.Errorf(call.Unavailable, "%s", text)
	}
	return nil
}

// CloneText returns the message about a cloned name, or "" if it is not cloned.
func (f *Fleet) CloneText(name string) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if c := f.clones[name]; c != nil {
		return c.text
	}
	return ""
}

// CloneRenamed trusts a new machine's claim that it gave up a name, which only skips CloneEvents' wait.
func (f *Fleet) CloneRenamed(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.clones[name]; c != nil && c.twins == 0 {
		f.forgetCloneLocked(name)
	}
}

// CloneEvents forgets the clones that have been gone for after, and returns the events to raise. Without
// that wait, a clone would get the orders while the original restarts.
func (f *Fleet) CloneEvents(open []store.Event, now time.Time, after time.Duration) (due []store.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, c := range f.clones {
		if now.Sub(c.seen) < after {
			continue
		}
		c.mostTwins = c.twins
		if c.twins == 0 {
			f.forgetCloneLocked(name)
		}
	}

	untold := maps.Clone(f.clones)
	for _, e := range open {
		if e.Name != CloneEvent {
			continue
		}
		if delete(untold, e.Machine); f.clones[e.Machine] == nil {
			due = append(due, store.Event{Machine: e.Machine, Name: CloneEvent, Text: "its certificate is no longer " +
				"used by a second machine", Since: now})
		}
	}
	for name, c := range untold {
		due = append(due, store.Event{Machine: name, Name: CloneEvent, Level: int(event.Critical), Text: c.text, Value: c.key, Since: now})
	}
	return due
}
