package eventstore

import (
	"testing"

	"dominion/internal/machine/event"
)

func TestEventStaysUntilItsProblemsWereChecked(t *testing.T) {
	warn := func(text string) problems { return problems{level: event.Warning, text: text} }
	for _, tt := range []struct {
		name              string
		seen              []problems
		isHeld, isSettled bool
		isKept            bool
	}{
		{name: "nothing is reported yet", seen: []problems{{}}, isKept: true},
		{name: "only one problem is", seen: []problems{warn("b")}, isKept: true},
		{name: "that one is fixed", seen: []problems{warn("b"), {}}, isKept: true},
		{name: "a new problem", seen: []problems{warn("c")}},
		{name: "the new one is fixed", seen: []problems{warn("c"), {}}, isKept: true},
		{name: "it is worse", seen: []problems{{level: event.Critical, text: "b"}}},
		{name: "both were seen, and are fixed", seen: []problems{warn("b | a on 3 machines"), {}}},
		{name: "all parts have checked", seen: []problems{{}}, isSettled: true},
		{name: "a hold has just begun", seen: []problems{{}}, isHeld: true, isSettled: true, isKept: true},
	} {
		var u uncheckedProblems
		open := Problem{Name: "x", Level: event.Warning, Text: "a on 2 machines | b"}
		raised := openProblems{open.id(): {Problem: open}}
		if !tt.isHeld {
			u.add(raised)
		}

		var kept map[string]bool
		for _, is := range tt.seen {
			kept = u.review(raised, map[string]problems{"x": is}, tt.isHeld, tt.isSettled)
		}
		if kept["x"] != tt.isKept {
			t.Errorf("%s: kept = %v; want %v", tt.name, kept["x"], tt.isKept)
		}
	}
}
