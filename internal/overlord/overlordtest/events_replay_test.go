package overlordtest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func TestLastEventIsTrueAfterANewFeed(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	keeper, began := eventstore.New(co, nil), time.Now().Add(-time.Hour)
	disk := event.Event{Index: 0, Name: "disk", Level: event.Critical, Time: began, Since: began}
	load := event.Event{Index: 1, Name: "load", Level: event.Warning, Time: began, Since: began}
	report := func(feed string, list ...event.Event) {
		raw, _ := json.Marshal(session.EventsArgs{Feed: feed, Events: list})
		if _, err := keeper.Receive(t.Context(), pki.Identity{Role: pki.Minion, Name: "db1"}, raw); err != nil {
			t.Fatal(err)
		}
	}
	seen := 0
	expect := func(when string, after time.Duration, want string) {
		t.Helper()
		if err := keeper.SettleReplays(t.Context(), time.Now().Add(after)); err != nil {
			t.Fatal(err)
		}
		rows, err := co.Storage.DB.EventsOf(t.Context(), "db1")
		var got []string
		for _, e := range rows[seen:] {
			got = append(got, fmt.Sprint(event.Level(e.Level), " ", e.Name))
		}
		if seen = len(rows); err != nil || strings.Join(got, ", ") != want {
			t.Errorf("%s: new are %q, %v; want %q", when, got, err, want)
		}
	}
	report("first", disk, load)
	expect("at first", time.Minute, "critical disk, warning load")

	report("renewed")
	expect("while the feed is repeated", -time.Minute, "")
	report("renewed", disk, load)
	expect("the same state in a new feed", time.Minute, "")

	keeper.CloseAllOf("db1")
	expect("removed", time.Minute, "ok disk, ok load")
	report("renewed", disk)
	expect("back with one fault", time.Minute, "critical disk")

	report("empty")
	expect("its state is lost", time.Minute, "ok disk")
}
