package events

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/minion/rules"
	"dominion/internal/wire/session"
)

func TestEventsAreForwardedFromTheOverlordsPosition(t *testing.T) {
	t.Parallel()
	busy := call.Errorf(call.Busy, "later")
	for _, tt := range []struct {
		name    string
		answers []any
		sent    string // It has the names in each call. Event c comes later.
		warns   string
		feeds   int
	}{
		{"all", []any{Position(0), Position(2), Position(3)}, "[ ab c]", "", 1},
		{"the rest", []any{Position(1), Position(2), Position(3)}, "[ b c]", "", 1},
		{"a restored machine", []any{Position(5), Position(0), Position(2), Position(3)}, "[  ab c]", "", 2},
		{"no position", []any{ErrFault, Position(2), Position(3)}, "[  c]", ErrFault.Error(), 1},
		{"an unreadable position", []any{"[]", Position(2), Position(3)}, "[  c]", "cannot be read", 1},
		{"a refusal", []any{Position(0), ErrFault, Position(2), Position(3)}, "[ ab ab c]", ErrFault.Error(), 1},
		{"a busy overlord", []any{Position(0), busy, Position(2), Position(3)}, "[ ab ab c]", "", 1},
		{"a loss", []any{Position(0), Position(1), Position(2), Position(3)}, "[ ab b c]", "acknowledged events " +
			"only up to 1", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := parttest.New(t, Part(nil))
				spool, log := FindSpool(m.Agent), m.Book
				spool.Report("a", event.Warning, "text")
				spool.Report("b", event.Warning, "text")
				_, desk := m.Connect(session.MethodEvents, tt.answers...)
				Pass(10 * time.Second)
				spool.Report("c", event.Warning, "text")
				Pass(2 * time.Second)
				var sent, feeds []string
				for i, args := range desk.Calls() {
					var in session.EventsArgs
					WantNil(t, json.Unmarshal([]byte(args), &in))
					sent, feeds = append(sent, ""), slices.Compact(append(feeds, in.Feed))
					for _, e := range in.Events {
						sent[i] += e.Name
					}
				}
				if fmt.Sprint(sent) != tt.sent || len(feeds) != tt.feeds || log.Count(tt.warns) == 0 ||
					(log.Count("cannot send a report") == 0) != (tt.warns == "") {
					t.Errorf("sent %v of %d feeds; want %+v:\n%s", sent, len(feeds), tt, log)
				}
			})
		})
	}
}

func TestEmptyFeedIsNamedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := parttest.New(t, Part(nil))
		o := NewOverlord(t, a.Fleet)
		desk := NewDesk(o, session.MethodEvents, Position(0))
		for range 2 {
			Piped(t, a, o)
			if Pass(time.Minute); len(desk.Calls()) != 1 {
				t.Errorf("the feed was named %d times", len(desk.Calls()))
			}
		}
	})
}

func TestLargeEventsTakeSeveralCalls(t *testing.T) {
	t.Parallel()
	spool := rules.OpenSpool(nil, func([]byte) error { return nil }, func() {}, NewLogger(t))
	for _, name := range []string{"a", "b"} {
		spool.Raise(event.Event{Name: name, Machines: strings.Repeat("x", session.MaxEventsSize/2)})
	}
	if page := Must[[]event.Event](t)((&forwarder{feed: spool}).page(0)); len(page) != 1 {
		t.Errorf("%d events of half the limit are in one call", len(page))
	}
}
