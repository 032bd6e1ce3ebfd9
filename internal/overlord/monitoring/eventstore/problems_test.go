package eventstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/store"
)

func TestSyncRaisesOnlyChangesAlsoAfterARestart(t *testing.T) {
	t.Parallel()
	disk := func(level event.Level, key, text string) []Problem {
		return []Problem{{Machine: "db1", Name: "test-disk", Level: level, Key: key, Text: text}}
	}
	steps := []struct {
		name     string
		problems []Problem
		end      string
		want     string
	}{
		{name: "an end without a beginning", problems: disk(event.OK, "", "fine")},
		{name: "a problem", problems: disk(event.Warning, "full", "a"), want: "warning full a"},
		{name: "another text", problems: disk(event.Warning, "full", "b"), end: "gone"},
		{name: "another key", problems: disk(event.Warning, "slow", "c"), want: "warning slow c"},
		{name: "another level", problems: disk(event.Critical, "slow", "d"), want: "critical slow d"},
		{name: "no word of it"},
		{name: "it is fixed", problems: disk(event.OK, "", "fine"), want: "ok  fine"},
		{name: "it is back", problems: disk(event.Warning, "full", "e\n"), want: "warning full e"},
		{name: "the scope closes it", end: "gone", want: "ok  gone"},
		{name: "it stays closed", end: "gone"},
	}

	for _, restarts := range []bool{false, true} {
		s := newScene(t)
		foreign := fault("db1", "other", 0)
		foreign.Source = OwnSource
		s.raise(foreign, fault("db1", "test-disk", 0))

		for _, step := range steps {
			if restarts {
				clear(s.cached)
			}
			scope := Scope{Prefix: "test-", IsForMachines: true, StoresKey: true, IsCached: true}
			scope.DescribeEnd = func(*OpenProblem) string { return step.end }
			before, _ := s.Newest()
			s.must(s.Sync(t.Context(), scope, step.problems, time.Now()))

			rows, err := s.Storage.DB.Events(t.Context(), store.EventQuery{After: before, Limit: 10})
			s.must(err)
			var got []string
			for _, e := range rows {
				got = append(got, fmt.Sprint(event.Level(e.Level), " ", e.Value, " ", e.Text))
			}
			if strings.Join(got, ", ") != step.want {
				t.Errorf("%s (restarts: %t): the new events are %q; want %q", step.name, restarts, got, step.want)
			}
		}
	}
}
