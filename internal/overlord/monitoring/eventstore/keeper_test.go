package eventstore

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

var db1 = pki.Identity{Role: pki.Minion, Name: "db1"}

// report passes on critical events of a peer's feed, one for each name, with the indexes from first on.
func (s *scene) report(peer pki.Identity, feed string, first int64, names ...string) (next int64, err error) {
	args, at := session.EventsArgs{Feed: feed}, time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, name := range names {
		args.Events = append(args.Events,
			event.Event{Index: first + int64(i), Name: name, Level: event.Critical, Time: at, Since: at})
	}
	raw, err := json.Marshal(args)
	s.must(err)
	r, err := s.Receive(s.t.Context(), peer, raw)
	return r.Next, err
}

func (s *scene) setMeta(key, value string) {
	write := func(tx *store.Tx) error { return metatest.Set(s.t.Context(), tx, key, value) }
	s.must(s.Storage.DB.Update(s.t.Context(), write))
}

func TestFaultsOfTheStoreAreReportedAndEachEventIsStoredOnce(t *testing.T) {
	t.Parallel()
	s, ctx := newScene(t), t.Context()
	report := func(feed string, names ...string) func() error {
		return func() error {
			_, err := s.report(db1, feed, 0, names...)
			return err
		}
	}
	warning := []*apipb.Notice{{Subject: "backup", Level: apipb.NoticeWarning}}
	refusal := fault("db1", sessiontable.RefusalEvent, 0)
	refusal.Source = OwnSource
	for _, c := range []struct {
		within string
		try    func() error
	}{
		{"Open", func() error { return s.Open(ctx) }},
		{"Receive", report("first", "disk", "load")},
		{"Receive", report("second", "disk")},
		{"SettleReplays", func() error { return s.SettleReplays(ctx, time.Now().Add(time.Hour)) }},
		{"RaiseNotices", func() error { return s.RaiseNotices(ctx, warning) }},
		{"Raise", func() error { return s.Raise(ctx, []store.Event{refusal}) }},
		{"CloseAllOf", func() error { return s.logged("cannot close the events", func() { s.CloseAllOf("db1") }) }},
	} {
		s.faults.Sweep(t, "(*Keeper)."+c.within, c.try)
	}
	s.wantStored("critical db1 disk, critical db1 load, ok db1 load, warning overlord overlord-backup, " +
		"critical db1 dominion.orders-refused, ok db1 disk, ok db1 dominion.orders-refused")
}

func TestQuestionForTheCursorNeedsNoWrite(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, want := range []int64{0, 2} {
		s.faults.FailOnce("(*Keeper).Receive", 1) // The first statement is the read.
		if next, err := s.report(db1, "first", 0); err != nil || next != want {
			t.Errorf("the cursor is %d, %v; want %d", next, err, want)
		}
		s.faults.Mend()
		_, err := s.report(db1, "first", 0, "disk", "load")
		s.must(err)
	}
}

func TestDamagedCursorOrReportStoresNothing(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	if _, err := s.Receive(t.Context(), db1, []byte(`{"feed":"first","events":7}`)); call.CodeOf(err) != call.Invalid {
		t.Errorf("events that are no list: %v; want invalid", err)
	}
	at := time.Now()
	raw, _ := json.Marshal(session.EventsArgs{
		Feed: "first", Events: []event.Event{{Name: "disk", Time: at, Since: at, Way: "dc1"}},
	})
	if _, err := s.Receive(t.Context(), db1, raw); call.CodeOf(err) != call.Invalid {
		t.Errorf("a way without a machine: %v; want invalid", err)
	}
	s.setMeta("events/db1", "first many")
	if _, err := s.report(db1, "first", 0, "disk"); err == nil || !strings.Contains(err.Error(), "read the position") {
		t.Errorf("with a damaged cursor: %v", err)
	}
	s.wantStored("")
}

func TestSubOverlordMayReportAndKeepMoreEventsThanAMachine(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.Fleet.EnrolledSub("dc1")
	var own []store.Event
	for i := range mostEventsOf + 1 {
		own = append(own, fault("db1", fmt.Sprint("r", i), 0))
		if i < mostEventsOf {
			own = append(own, fault("dc1", fmt.Sprint("r", i), 0))
		}
	}
	s.raise(own...)
	if _, err := s.report(pki.Identity{Role: pki.Overlord, Name: "dc1"}, "first", 0, "disk"); err != nil {
		t.Errorf("a sub-overlord is held to the limit of a machine: %v", err)
	}
	s.faults.Sweep(t, "(*Keeper).Prune", func() error {
		return s.logged("cannot remove old events", func() { s.Prune(t.Context()) })
	})
	for source, want := range map[string]int64{"db1": mostEventsOf, "dc1": mostEventsOf + 1} {
		if n, err := s.Storage.DB.CountEvents(t.Context(), source, time.Time{}); err != nil || n != want {
			t.Errorf("%s keeps %d events, %v; want %d", source, n, err, want)
		}
	}
}

func TestOldEventsAreRemovedOnlyByATrustedClock(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	ended := fault("db1", "ended", 2*eventLife)
	ended.Level = int(event.OK)
	s.raise(ended, fault("db1", "open", 2*eventLife), fault("db1", "new", 0))
	trusted := s.Clock
	s.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Left: time.Hour})
	s.Prune(t.Context())
	s.wantStored("ok db1 ended, critical db1 open, critical db1 new")
	s.Clock = trusted
	s.Prune(t.Context())
	s.wantStored("critical db1 open, critical db1 new")
}

func TestParentGetsOwnEventsWithoutAMachine(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.raise(fault("db1", "disk", 0), fault(s.Config.Name, "backup", 0))
	got, err := s.ParentFeed().Read(1, 10)
	if err != nil || len(got) != 2 || got[0].Machine != "db1" || got[1].Machine != "" {
		t.Errorf("the feed has %+v, %v", got, err)
	}
}

func TestRenewedFeedKeepsItsIDAfterARestart(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	feed := s.ParentFeed()
	first, _ := feed.Feed()
	s.faults.Sweep(t, "parentFeed.Renew", feed.Renew)
	renewed, _ := feed.Feed()
	s.must(s.Open(t.Context()))
	if id, _ := feed.Feed(); first != s.Storage.LogID() || renewed == first || id != renewed {
		t.Errorf("the feed was %q, then %q, and after a restart %q", first, renewed, id)
	}
}

func TestScrapeLeavesOutOpenEventsThatCannotBeCounted(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.raise(fault("db1", "disk", 0))
	scrape := func() (counts []float64) {
		families, err := s.Metrics.Gather()
		s.must(err)
		for _, f := range families {
			for _, m := range f.Metric {
				if f.GetName() == "dominion_events_open" {
					counts = append(counts, m.GetGauge().GetValue())
				}
			}
		}
		return counts
	}
	if got := fmt.Sprint(scrape()); got != "[1 0 0]" {
		t.Errorf("the critical, unknown and warning events are %s; want [1 0 0]", got)
	}
	s.faults.FailAll("collector.Collect")
	if got := scrape(); len(got) > 0 {
		t.Errorf("without the store the counts are %v", got)
	}
}

func TestStatusNamesMachinesWhoseFilesAreNotInForce(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.raise(fault("db2", minion.EventPolicy, 0), fault("db1", noticePrefix+SubjectAgent, 0),
		fault(s.Config.Name, noticePrefix+SubjectConfig, 0))
	var got []*apipb.Notice
	s.faults.Sweep(t, "NoticesFromBelow", func() error {
		return s.logged("cannot read the open events", func() { got = s.NoticesFromBelow(t.Context()) })
	})
	if len(got) != 1 || !strings.HasPrefix(got[0].Text, "the policy file of db[1,2] is not in force") {
		t.Errorf("the notices are %v; want one about the policy of two machines", got)
	}
}

func TestEventBehindTheCursorIsNotStored(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for first, name := range []string{"disk", "pruned"} {
		if next, err := s.report(db1, "first", int64(5-first), name); err != nil || next != 6 {
			t.Errorf("after %s the cursor is %d, %v; want 6", name, next, err)
		}
	}
	s.wantStored("critical db1 disk")
}

func TestEventFromBelowKeepsItsMachineAndGainsAHop(t *testing.T) {
	t.Parallel()
	sub := pki.Identity{Role: pki.Overlord, Name: "dc1"}
	got := storedEvent(sub, event.Event{Machine: "db1", Way: "rack1"}, time.Now())
	if got.Source != "dc1" || got.Machine != "db1" || got.Way != "dc1/rack1" {
		t.Errorf("it is stored as %+v", got)
	}
}

func TestPeriodicWorkLeavesTheStoreAloneOnceItIsDone(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, names := range [][]string{{"disk"}, nil} {
		_, err := s.report(db1, fmt.Sprint("feed", len(names)), 0, names...)
		s.must(err)
	}
	for range 2 {
		s.must(s.RaiseNotices(t.Context(), nil))
		s.must(s.SettleReplays(t.Context(), time.Now().Add(time.Hour)))
		s.raise()
		s.wantStored("critical db1 disk, ok db1 disk")
		s.faults.FailAll("(*Keeper).")
	}
}
