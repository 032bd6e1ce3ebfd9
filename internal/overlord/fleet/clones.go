package fleet

import (
	"cmp"
	"maps"
	"time"

	"dominion/call"
	"dominion/internal/event"
	"dominion/internal/store"
)

const cloneEvent = "cloned"

// clone says that several machines use one key. fleet.mu covers it.
type clone struct {
	key   string    // fingerprint
	text  string    // for people
	twins int       // sessions beside the newest
	seen  time.Time // when there was a twin last
}

func (f *Fleet) AddTwin(name, key, text string) (twins int, leave func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := cmp.Or(f.clones[name], &clone{key: key})
	f.clones[name], c.text = c, text
	c.twins++
	return c.twins, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.twins, c.seen = c.twins-1, time.Now()
	}
}

// CloneError says why a name gets no order; nil: it is not cloned.
func (f *Fleet) CloneError(name string) error {
	if text := f.CloneText(name); text != "" {
		return call.Errorf(call.Unavailable, "%s", text)
	}
	return nil
}

func (f *Fleet) CloneText(name string) string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if c := f.clones[name]; c != nil {
		return c.text
	}
	return ""
}

// CloneRenamed takes a new machine's word that it gave up a name. That only saves the wait of cloneEvents.
func (f *Fleet) CloneRenamed(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.clones[name]; c != nil && c.twins == 0 {
		delete(f.clones, name)
	}
}

// CloneEvents forgets the clones that stayed away for a while, and returns the events that are
// due. Without that wait, a clone would get the orders while the original restarts.
func (f *Fleet) CloneEvents(open []store.Event, now time.Time, after time.Duration) (due []store.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.clones, func(_ string, c *clone) bool { return c.twins == 0 && now.Sub(c.seen) >= after })
	untold := maps.Clone(f.clones)
	for _, e := range open {
		if e.Name != cloneEvent {
			continue
		}
		if delete(untold, e.Machine); f.clones[e.Machine] == nil {
			due = append(due, store.Event{Machine: e.Machine, Name: cloneEvent, Text: "no second machine uses its certificate any more", Since: now})
		}
	}
	for name, c := range untold {
		due = append(due, store.Event{Machine: name, Name: cloneEvent, Level: int(event.Critical), Text: c.text, Value: c.key, Since: now})
	}
	return due
}
