package eventstore

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
)

// Problem is a state that this overlord has detected itself.
type Problem struct {
	Machine string      // Machine is empty for a problem of the overlord.
	Name    string      // Name is the event's name, and begins with the prefix of its scope.
	Level   event.Level // Level is OK if the problem is known to be fixed.
	Key     string      // Key tells the kinds of a problem apart, whatever their texts. It may be empty.
	Text    string
	Since   time.Time // Since is when the problem began. Zero means now.
}

// OpenProblem is a problem as its open event has it. Its key is empty if the store lacks it.
type OpenProblem struct {
	Problem
	RaisedAt time.Time

	// IsOfOtherVersion reports whether another version of the program has worded the text.
	IsOfOtherVersion bool

	rewordings int       // rewordings counts the events in a row that have only changed the text.
	staleSince time.Time // staleSince is when the text of a notice became wrong, or zero.
}

// Scope describes the events of one kind of problem.
type Scope struct {
	Prefix        string // Prefix begins their names, and identifies the scope.
	IsForMachines bool   // IsForMachines is false if they are about the overlord.
	StoresKey     bool   // StoresKey makes the key the event's value, so that it outlasts a restart.
	KeepsSince    bool   // KeepsSince gives an event the beginning of the one that it replaces.

	// IsCached keeps the open problems in memory. Then only Sync may change their events, and only one goroutine at
	// a time may use the scope.
	IsCached bool

	// IsOutdated reports whether a new text replaces an event of the same level and key. Nil means never.
	IsOutdated func(open *OpenProblem, text string, now time.Time) bool

	// DescribeEnd returns the text that closes an event whose problem Sync did not get. The event stays open if
	// the text is empty, or the function is nil. [Keeper.Raise] says when a problem counts as fixed.
	DescribeEnd func(open *OpenProblem) string
}

type problemID struct{ machine, name string }

func (p Problem) id() problemID { return problemID{machine: p.Machine, name: p.Name} }

type openProblems map[problemID]*OpenProblem

// Sync makes the events of a scope agree with some problems, in one transaction. A problem gets an event if none is
// open, or if its level or key has changed.
func (ek *Keeper) Sync(ctx context.Context, scope Scope, problems []Problem, now time.Time) error {
	open, err := ek.findOpen(ctx, scope)
	if err != nil {
		return err
	}

	var changes []*OpenProblem
	for _, p := range slices.Concat(scope.listEnds(open, problems), problems) {
		p.Text = truncate.Line(p.Text, event.MaxText)
		if next := scope.review(open[p.id()], p, now); next != nil {
			changes = append(changes, next)
		}
	}

	news := make([]store.Event, len(changes))
	for i, p := range changes {
		news[i] = ek.makeEvent(scope, p)
	}
	if err := ek.Raise(ctx, news); err != nil {
		return err
	}

	for _, p := range changes {
		if p.Level == event.OK {
			delete(open, p.id())
		} else {
			open[p.id()] = p
		}
	}
	return nil
}

// listEnds returns the ends of the open problems that are not among the present ones.
func (s Scope) listEnds(open openProblems, present []Problem) (ends []Problem) {
	if s.DescribeEnd == nil {
		return nil
	}

	isPresent := make(map[problemID]bool)
	for _, p := range present {
		isPresent[p.id()] = true
	}
	for id, p := range open {
		if isPresent[id] {
			continue
		}
		if text := s.DescribeEnd(p); text != "" {
			ends = append(ends, Problem{Machine: p.Machine, Name: p.Name, Level: event.OK, Text: text})
		}
	}
	return ends
}

// review returns the event that a problem needs, or nil. open is nil if the problem has no open event.
func (s Scope) review(open *OpenProblem, p Problem, now time.Time) *OpenProblem {
	if open == nil && p.Level == event.OK {
		return nil
	}

	next := &OpenProblem{Problem: p, RaisedAt: now}
	next.Since = cmp.Or(p.Since, now)
	if open == nil || p.Level == event.OK {
		return next
	}
	if s.KeepsSince {
		next.Since = open.Since
	}

	open.Key = cmp.Or(open.Key, p.Key) // A restart alone must raise nothing.
	if open.Level != p.Level || open.Key != p.Key {
		return next
	}
	if s.IsOutdated != nil && s.IsOutdated(open, p.Text, now) {
		next.rewordings = open.rewordings + 1
		return next
	}
	return nil
}

func (ek *Keeper) makeEvent(scope Scope, p *OpenProblem) store.Event {
	e := store.Event{
		Source: ek.findSource(scope), Machine: cmp.Or(p.Machine, ek.Config.Name), Name: p.Name, Level: int(p.Level),
		Text: p.Text, Time: p.RaisedAt, Since: p.Since, Received: p.RaisedAt,
	}
	if scope.StoresKey {
		e.Value = p.Key
	}
	return e
}

func (ek *Keeper) findSource(scope Scope) string {
	if scope.IsForMachines {
		return OwnSource
	}
	return ek.Config.Name
}

// LoadProblems reads the open problems of a scope from the store. The caller must not change them.
func (ek *Keeper) LoadProblems(ctx context.Context, scope Scope) (iter.Seq[*OpenProblem], error) {
	open, err := ek.readOpen(ctx, scope)
	return maps.Values(open), err
}

// ListProblems returns the open problems of a cached scope that was loaded. The caller must not change them.
func (ek *Keeper) ListProblems(scope Scope) iter.Seq[*OpenProblem] {
	return maps.Values(ek.findCached(scope))
}

func (ek *Keeper) findCached(scope Scope) openProblems {
	ek.mu.Lock()
	defer ek.mu.Unlock()
	return ek.cached[scope.Prefix]
}

func (ek *Keeper) findOpen(ctx context.Context, scope Scope) (openProblems, error) {
	if open := ek.findCached(scope); open != nil {
		return open, nil
	}
	return ek.readOpen(ctx, scope)
}

func (ek *Keeper) readOpen(ctx context.Context, scope Scope) (openProblems, error) {
	rows, err := ek.Storage.DB.OpenEventsOf(ctx, ek.findSource(scope))
	if err != nil {
		return nil, err
	}

	open := make(openProblems)
	for _, e := range rows {
		p := Problem{Name: e.Name, Level: event.Level(e.Level), Text: e.Text, Since: e.Since}
		if scope.IsForMachines {
			p.Machine = e.Machine
		}
		if scope.StoresKey {
			p.Key = e.Value
		}
		if strings.HasPrefix(e.Name, scope.Prefix) && (scope.IsForMachines || e.Machine == ek.Config.Name) {
			open[p.id()] = &OpenProblem{Problem: p, RaisedAt: e.Time, IsOfOtherVersion: e.ID <= ek.wording.After}
		}
	}

	if scope.IsCached {
		ek.mu.Lock()
		defer ek.mu.Unlock()
		if ek.cached == nil {
			ek.cached = make(map[string]openProblems)
		}
		ek.cached[scope.Prefix] = open
	}
	return open, nil
}
