package alerts

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/sys/wallclock"
	"dominion/internal/testing/fleettest/wait"
)

// neverSent is a webhook for tests that deliver nothing.
var neverSent = notify.Hook{URL: "https://chat.invalid/alerts"}

// newFaultyScene is newScene with a store that can fail. It may be used with a simulated clock.
func newFaultyScene(t *testing.T) (*scene, *faulttest.Faults) {
	co, faults := coretest.OpenWithFaults(t)
	s := &scene{Service: &Service{Core: co}, t: t, stop: func() {}}
	s.Config.Hooks.Dir = t.TempDir()
	s.must(os.Mkdir(s.Config.Hooks.Dir+"/event", 0o700))
	s.load()
	return s, faults
}

func (s *scene) update(fn func(tx *store.Tx) error) {
	s.t.Helper()
	s.must(s.Storage.DB.Update(s.t.Context(), fn))
}

func (s *scene) queue(name string, alerts ...store.Alert) {
	s.update(func(tx *store.Tx) error {
		_, err := tx.QueueAlerts(s.t.Context(), store.AlertQueue{Destination: name}, alerts, maxQueued)
		return err
	})
}

// wantQueues checks the queues in the store, each as "destination/recipient length".
func (s *scene) wantQueues(when, want string) {
	s.t.Helper()
	backlogs, err := s.Storage.DB.AlertBacklogs(s.t.Context())
	var got []string
	for _, b := range backlogs {
		got = append(got, fmt.Sprint(strings.TrimSuffix(b.Destination+"/"+b.Recipient, "/"), " ", b.Count))
	}
	if err != nil || strings.Join(got, ", ") != want {
		s.t.Errorf("%s: the queues are %q, %v; want %q", when, got, err, want)
	}
}

func (s *scene) wantNotice(level, text string) {
	s.t.Helper()
	got := s.Notices()
	if len(got) == 0 || got[0].Level != level || !strings.Contains(got[0].Text, text) {
		s.t.Errorf("status has %v; want first the %s %q", got, level, text)
	}
}

func TestLoadReportsFaultsAndBadSettings(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	faults.Sweep(t, "(*Service).Load", func() error {
		s.routing = routing{}
		return s.Load(t.Context())
	})
	s.Config.Hooks.AllowNetworks = []string{"all"}
	if err := s.Load(t.Context()); err == nil || !strings.Contains(err.Error(), "allow_networks") {
		t.Errorf("with a bad network: %v", err)
	}
}

func TestEachEventIsQueuedOnceInSpiteOfFaults(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	s.set("web", neverSent)
	s.raise(event.Critical, "db1", "disk")
	s.raise(event.Critical, "db2", "disk")
	faults.Sweep(t, "routeNext", func() error {
		s.routing.loaded = false
		_, err := s.routeNext(t.Context(), 1)
		return err
	})
	s.wantQueues("up to the first event", "web 1")
	s.load()
	s.route()
	s.wantQueues("after a restart", "web 2")
}

func TestFirstStartSendsNoEarlierEvents(t *testing.T) {
	s := newScene(t)
	s.set("web", neverSent)
	s.raise(event.Critical, "db1", "disk")
	s.load()
	s.route()
	s.wantQueues("without a cursor", "")
}

func TestWaitingAlertsAreHandedOverOnceInSpiteOfFaults(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	s.set("web", neverSent)
	s.raise(event.Critical, "db[1,2]", "away")
	s.route()
	s.set("web", notify.Hook{Service: notify.PagerDuty, URL: neverSent.URL, Key: "swordfish"})
	faults.Sweep(t, "handOver", func() error { return s.handOver(t.Context(), s.usable) })
	s.wantQueues("after the change", "web/pagerduty 2")
}

func TestNoLaneBeginsBeforeItsHandover(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	s.set("web", neverSent)
	faults.FailAll("handOver")
	workers := new(sync.WaitGroup)
	t.Cleanup(workers.Wait)
	if err := s.matchLanes(t.Context(), workers); err == nil || len(s.lanes) > 0 {
		t.Errorf("there are %d lanes, and the error is %v", len(s.lanes), err)
	}
}

func TestRemovedDestinationLeavesNothingInSpiteOfFaults(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	critical := neverSent
	critical.Level = event.Critical
	s.set("again", critical)
	s.set("removed", critical)
	s.raise(event.Critical, "db1", "disk")
	s.route()
	s.must(errors.Join(s.tryRemove("again"), s.tryRemove("removed")))
	s.set("again", critical)
	faults.Sweep(t, "tidyQueues", func() error { return s.tidyQueues(t.Context()) })
	s.raise(event.OK, "db1", "disk")
	s.route()
	s.wantQueues("one was added again at once", "again 2")
}

func TestAlertsOfAMissingDestinationExpireOnlyByATrustedClock(t *testing.T) {
	s := newScene(t)
	s.queue("chat", store.Alert{ID: 1, Queued: time.Now().Add(-2 * maxAge), Body: []byte("{}")},
		store.Alert{ID: 2, Queued: time.Now(), Body: []byte("{}")})
	trusted := s.Clock
	s.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Left: time.Hour})
	s.must(s.tidyQueues(t.Context()))
	s.wantQueues("while the clock is in doubt", "chat 2")
	s.Clock = trusted
	s.must(s.tidyQueues(t.Context()))
	s.wantQueues("afterwards", "chat 1")
}

func TestFullQueueLosesItsOldestAlertAndSaysSo(t *testing.T) {
	s := newScene(t)
	s.set("web", neverSent)
	full := make([]store.Alert, maxQueued)
	for i := range full {
		full[i] = store.Alert{ID: int64(i + 1), Queued: time.Now(), Body: []byte("{}")}
	}
	s.queue("web", full...)
	s.raise(event.Critical, "db1", "disk")
	s.route()
	s.wantNotice(apipb.NoticeWarning, "1 dropped, because the queue was full")
	s.set("web", notify.Hook{URL: neverSent.URL + "/other"})
	s.wantNotice(apipb.NoticeInfo, "go to web")
}

func TestLiveGroupSelectsMachinesBelowSubOverlords(t *testing.T) {
	s := newScene(t)
	s.update(func(tx *store.Tx) error { return tx.PutGroup(t.Context(), store.Group{Name: "db", Live: "db*"}) })
	s.must(s.Storage.LoadGroups(t.Context()))
	s.set("web", notify.Hook{URL: neverSent.URL, Groups: []string{"db"}})
	for _, machine := range []string{"db1", "mail1", "db2"} {
		s.raise(event.Critical, machine, "disk")
	}
	s.route()
	s.wantQueues("no machine is enrolled here", "web 2")
}

func TestFaultWhoseEventWasPrunedIsForgotten(t *testing.T) {
	s := newScene(t)
	s.set("web", notify.Hook{URL: neverSent.URL, Level: event.Critical})
	s.raise(event.Critical, "db1", "disk")
	s.raise(event.Warning, "db2", "load")
	s.route()
	s.update(func(tx *store.Tx) error { return tx.PruneEvents(t.Context(), store.EventBounds{Most: 1}) })
	s.route()
	if open, err := s.Storage.DB.OpenAlerts(t.Context()); err != nil || len(open) > 0 {
		t.Errorf("the open alerts are %v, %v; want none", open, err)
	}
}

func TestLargeEventsAreQueuedInSeveralTransactionsWithoutAPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := newFaultyScene(t)
		for range 3 {
			s.raise(event.Critical, fmt.Sprintf("n[1-%d]", routeNames), "away")
		}
		if more, err := s.routeNext(t.Context(), 3); err != nil || !more || s.routing.cursor != 1 {
			t.Errorf("one transaction took the events up to %d, %v; want only the first", s.routing.cursor, err)
		}
		s.start()
		synctest.Wait()
		if s.stop(); s.routing.cursor != 3 {
			t.Errorf("before any pause the cursor is %d; want 3", s.routing.cursor)
		}
	})
}

func TestFailingStoreIsLoggedOnceAndTriedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, faults := newFaultyScene(t)
		var log strings.Builder
		s.Log = slog.New(slog.NewTextHandler(&log, nil))
		s.raise(event.Critical, "db1", "disk")
		faults.FailAll("(*Service).Run")
		s.start()
		time.Sleep(5 * time.Second)
		faults.Mend()
		time.Sleep(5 * time.Second)
		if s.stop(); strings.Count(log.String(), "alerts are delayed") != 1 || s.routing.cursor != 1 {
			t.Errorf("the cursor is %d, and the log has:\n%s", s.routing.cursor, &log)
		}
	})
}

func TestLastingProblemOfTheStoreReachesEveryLane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, _ := newFaultyScene(t)
		l := newLane(store.AlertQueue{Destination: "web"}, nil)
		s.lanes[l.queue] = l
		synctest.Wait()
		checkpoint := filepath.Join(s.Dir.Path(), "checkpoint")
		s.must(errors.Join(os.RemoveAll(checkpoint), os.Mkdir(checkpoint, 0o700)))
		s.must(s.Storage.Record(t.Context(), &auditpb.Record{Actor: "local/root", Action: "test"}))
		var watching sync.WaitGroup
		watching.Go(func() { s.watchStore(t.Context()) })
		t.Cleanup(watching.Wait)
		wait.Until(t, "the lane has the alert", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(l.unstored) == 1 && l.unstored[0].Name == storeEvent && l.unstored[0].Level == event.Critical
		})
		s.must(os.Remove(checkpoint))
	})
}

func TestIdleServiceLeavesTheStoreAloneAndEndsTheLaneOfARemovedDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, faults := newFaultyScene(t)
		s.set("web", neverSent)
		s.queue("missing", store.Alert{ID: 1, Queued: time.Now(), Body: []byte("{}")})
		s.start()
		time.Sleep(5 * time.Second)
		faults.FailAll("alerts.(*Service).")
		if time.Sleep(5 * time.Second); faults.Struck() {
			t.Error("the store was used")
		}
		faults.Mend()
		s.must(s.tryRemove("web"))
		time.Sleep(5 * time.Second)
		if s.stop(); len(s.lanes) > 0 {
			t.Error("the lane goes on")
		}
	})
}
