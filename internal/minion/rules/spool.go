package rules

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"dominion/internal/machine/event"
	"dominion/internal/text/truncate"
)

// maxKept is the number of events that wait for overlords. Beyond it the oldest are dropped, but the
// newest of each rule stays, so that every overlord learns the current state.
const maxKept = 256

// Spool keeps this machine's events on disk. It is one feed, which each overlord reads at its own pace.
type Spool struct {
	// Version is that of the program. Set it before the first Report.
	Version string

	save func([]byte) error
	wake func()
	log  *slog.Logger

	mu   sync.Mutex
	book book
}

// book is the content of the file.
type book struct {
	Feed   string        `json:"feed"`
	Next   int64         `json:"next"` // index of the next event
	Events []event.Event `json:"events"`

	// WordedBy has the version that has last reported each of the agent's own problems.
	WordedBy map[string]string `json:"worded_by,omitempty"`
}

// OpenSpool restores a spool from saved, which may be nil, and drops unreadable content. save must return
// when its data is durable. wake is called for each event and must not block.
func OpenSpool(saved []byte, save func([]byte) error, wake func(), log *slog.Logger) *Spool {
	s := &Spool{save: save, wake: wake, log: log}
	if len(saved) > 0 {
		err := json.Unmarshal(saved, &s.book)
		for i := range s.book.Events {
			if err == nil {
				err = s.book.Events[i].Check()
			}
		}
		if err != nil {
			log.Warn("cannot read the saved events; they are lost", "error", err)
			s.book = book{}
		}
	}
	if s.book.Feed == "" {
		s.book.Feed = rand.Text()
	}
	return s
}

// Raise stores an event for the overlords. If the disk is full, the event stays only in memory.
func (s *Spool) Raise(e event.Event) {
	s.mu.Lock()
	e.Index = s.book.Next
	// Overlords store milliseconds, and tell the events of a rule apart by their time.
	e.Time, e.Since = e.Time.UTC().Truncate(time.Millisecond), e.Since.UTC().Truncate(time.Millisecond)
	for slices.ContainsFunc(s.book.Events, func(o event.Event) bool { return o.Name == e.Name && o.Time.Equal(e.Time) }) {
		e.Time = e.Time.Add(time.Millisecond)
	}
	s.book.Next++
	s.book.Events = trim(append(s.book.Events, e))
	s.keep()
	s.mu.Unlock()
	s.wake()
}

// keep writes the book. The caller holds s.mu.
func (s *Spool) keep() {
	b, err := json.Marshal(s.book)
	if err == nil {
		err = s.save(b)
	}
	if err != nil {
		s.log.Warn("events are kept only in memory", "error", err)
	}
}

// trim drops the oldest superseded events until maxKept are left.
func trim(events []event.Event) []event.Event {
	for len(events) > maxKept {
		later := make(map[string]bool, MaxRules)
		drop := 0
		for i := len(events) - 1; i >= 0; i-- {
			if later[events[i].Name] {
				drop = i
			}
			later[events[i].Name] = true
		}
		events = append(events[:drop], events[drop+1:]...)
	}
	return events
}

// level returns a rule's current level.
func (s *Spool) level(rule string) event.Level { return s.last(rule).Level }

// last returns a rule's newest event, or the zero value.
func (s *Spool) last(rule string) event.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.book.Events) - 1; i >= 0; i-- {
		if s.book.Events[i].Name == rule {
			return s.book.Events[i]
		}
	}
	return event.Event{}
}

// retire clears the events of rules that no longer exist.
func (s *Spool) retire(rules map[string]bool) {
	s.mu.Lock()
	last := make(map[string]event.Level)
	for _, e := range s.book.Events {
		last[e.Name] = e.Level
	}
	s.mu.Unlock()
	for name, level := range last {
		if level != event.OK && !rules[name] && !strings.HasPrefix(name, OwnPrefix) {
			now := time.Now()
			s.Raise(event.Event{Name: name, Text: "the rule no longer exists", Time: now, Since: now})
		}
	}
}

// Feed returns the feed's id and the index of its next event.
func (s *Spool) Feed() (id string, next int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.book.Feed, s.book.Next
}

// Read returns at most n events, starting at an index.
func (s *Spool) Read(from int64, n int) ([]event.Event, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []event.Event
	for _, e := range s.book.Events {
		if e.Index >= from && len(out) < n {
			out = append(out, e)
		}
	}
	return out, nil
}

// Renew starts a new feed with the same events. It is needed when the machine's state was restored from a
// backup, so that an overlord's position is beyond the feed's end.
func (s *Spool) Renew() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.book.Feed = rand.Text()
	b, err := json.Marshal(s.book)
	if err == nil {
		err = s.save(b)
	}
	if err != nil {
		return fmt.Errorf("keep events: %w", err)
	}
	return nil
}

// OwnPrefix is the prefix of the events that the agent raises without a rule.
const OwnPrefix = "dominion."

// Report raises an event if its level has changed, or the text of a problem.
func (s *Spool) Report(name string, level event.Level, text string) {
	now := time.Now()
	next := event.Event{Name: name, Level: level, Text: truncate.Line(text, event.MaxText), Time: now, Since: now}
	if level != event.OK {
		s.adoptWording(next)
	}

	last := s.last(name)
	if last.Level == level {
		if level == event.OK || last.Text == next.Text || s.isRepetitive(next) {
			return
		}
		next.Since = last.Since
	}
	s.Raise(next)
}

// adoptWording gives an open problem the text of next, without an event, if another version has only reworded it.
func (s *Spool) adoptWording(next event.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.book.WordedBy[next.Name] == s.Version {
		return
	}
	if s.book.WordedBy == nil {
		s.book.WordedBy = make(map[string]string)
	}
	s.book.WordedBy[next.Name] = s.Version

	for i, last := range slices.Backward(s.book.Events) {
		if last.Name != next.Name {
			continue
		}
		if last.Level == next.Level && event.IsReworded(last.Text, next.Text) {
			s.book.Events[i].Text = next.Text
			s.keep()
		}
		return
	}
}

// maxAlike limits the events in a row, within a day, whose texts differ only in their digits. A text may quote the
// output of a program, with the time in it.
const maxAlike = 6

// isRepetitive reports whether next would exceed maxAlike.
func (s *Spool) isRepetitive(next event.Event) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	count, words := 0, strings.FieldsFunc(next.Text, unicode.IsDigit)
	for _, e := range slices.Backward(s.book.Events) {
		if e.Name != next.Name {
			continue
		}
		if next.Time.Sub(e.Time) > 24*time.Hour || !slices.Equal(strings.FieldsFunc(e.Text, unicode.IsDigit), words) {
			break
		}
		count++
	}
	return count >= maxAlike
}

// IsOpen reports whether the last event of a name was a problem.
func (s *Spool) IsOpen(name string) bool { return s.level(name) != event.OK }
