package overlordtest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/coretest"
)

func TestEventOfANoticeFollowsItsNamesWithoutAStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		co := coretest.Open(t)
		keeper := eventstore.New(co, nil)
		// show has a text for each ten seconds, and returns the number of new events and the open text.
		show := func(length time.Duration, text func(i int) string) (int64, string) {
			before, _ := co.Storage.DB.LastEvent(t.Context()) // The test reads the store again below.
			for i := range int(length / (10 * time.Second)) {
				notice := &apipb.Notice{Subject: "roster", Level: apipb.NoticeWarning, Text: text(i)}
				if err := keeper.RaiseNotices(t.Context(), []*apipb.Notice{notice}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second)
			}
			open, err := co.Storage.DB.OpenEventsOf(t.Context(), co.Config.Name)
			if err != nil || len(open) != 1 {
				t.Fatalf("open are %v, %v", open, err)
			}
			return open[0].ID - before, open[0].Text
		}
		wantFollowed := func(length time.Duration, want string) {
			t.Helper()
			if n, got := show(length, func(int) string { return want }); n != 1 || got != want {
				t.Errorf("%d new events, and %q is open; want one, %q", n, got, want)
			}
		}

		wantFollowed(time.Minute, "no roster on db1,old[2,3]")
		wantFollowed(time.Minute, "no roster on old[2,3]")
		co.Metrics = prometheus.NewRegistry()
		keeper = eventstore.New(co, nil)
		wantFollowed(time.Minute, "no roster on old[2,4]")

		if n, _ := show(time.Hour, func(i int) string { return fmt.Sprintf("no roster on m%d", i) }); n > 7 {
			t.Errorf("names that change for an hour make %d events", n)
		}
		wantFollowed(17*time.Minute, "no roster on 1 machine for 5s")
		counted := func(i int) string { return fmt.Sprintf("no roster on %d machines for %dm1s", i+2, i) }
		if n, _ := show(2*time.Hour, counted); n != 0 {
			t.Errorf("a count and an age make %d events", n)
		}
		wantFollowed(time.Minute, "no roster on web1")
	})
}
