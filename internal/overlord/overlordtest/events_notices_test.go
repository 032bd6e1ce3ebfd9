package overlordtest_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/testing/fleettest/wait"
)

func TestNoticeKeepsOneEventOpenWhileItIsAProblem(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	co.IsSettled.Store(true)
	keeper := eventstore.New(co, nil)
	for _, step := range []struct {
		level, text string
		restart     bool
		stored      int64
		open        event.Level
	}{
		{apipb.NoticeAdvice, "none is set up", false, 0, event.OK},
		{apipb.NoticeWarning, "3 days old", false, 1, event.Warning},
		{apipb.NoticeWarning, "4 days old", false, 1, event.Warning},
		{apipb.NoticeWarning, "5 days old", true, 1, event.Warning},
		{apipb.NoticeFailure, "refused", false, 2, event.Critical},
		{apipb.NoticeInfo, "in force", true, 3, event.OK},
	} {
		if step.restart {
			co.Metrics = prometheus.NewRegistry()
			keeper = eventstore.New(co, nil)
		}
		err := keeper.RaiseNotices(t.Context(), []*apipb.Notice{{
			Subject: "backup", Level: step.level,
			Text: step.text,
		}})
		if err != nil {
			t.Fatal(err)
		}
		stored, err := co.Storage.DB.LastEvent(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		rows, err := co.Storage.DB.OpenEventsOf(t.Context(), co.Config.Name)
		if err != nil {
			t.Fatal(err)
		}
		open := event.OK
		for _, r := range rows {
			open = event.Level(r.Level)
		}
		if stored != step.stored || open != step.open || len(rows) > 1 {
			t.Errorf("after %q: %d events, %d open at %v; want %d, at %v", step.text, stored, len(rows), open,
				step.stored, step.open)
		}
	}
}

func TestOwnEventsOfOneMillisecondAreAllKept(t *testing.T) {
	t.Parallel()
	co, now := coretest.Open(t), time.Now()
	levels := []event.Level{event.Critical, event.OK, event.Critical, event.OK, event.Warning}
	for _, level := range levels {
		co.Metrics = prometheus.NewRegistry()
		news := []store.Event{{Name: "flaps", Level: int(level), Since: now}}
		if err := eventstore.New(co, nil).RaiseOwn(t.Context(), news, now); err != nil {
			t.Fatal(err)
		}
	}
	open, err := co.Storage.DB.OpenEventsOf(t.Context(), co.Config.Name)
	if err != nil || len(open) != 1 || open[0].ID != int64(len(levels)) || open[0].Level != int(event.Warning) {
		t.Errorf("open are %v, %v; want only the warning, as event %d", open, err, len(levels))
	}
}

func TestSecondProblemOfASubjectIsANewEvent(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	keeper := eventstore.New(co, nil)
	chat := &apipb.Notice{Subject: "alerts", Level: apipb.NoticeWarning, Text: "chat fails"}
	mail := &apipb.Notice{Subject: "alerts", Level: apipb.NoticeWarning, Text: "mail fails"}
	for want, notices := range [][]*apipb.Notice{nil, {chat}, {chat, mail}, {mail}} {
		for range 2 {
			if err := keeper.RaiseNotices(t.Context(), notices); err != nil {
				t.Fatal(err)
			}
		}
		if last, _ := keeper.Newest(); last != int64(want) {
			t.Errorf("after %v there are %d events; want %d", notices, last, want)
		}
	}
	rows, err := co.Storage.DB.EventsOf(t.Context(), co.Config.Name)
	if err != nil || len(rows) != 3 || rows[1].Text != "chat fails | mail fails" || rows[2].Text != "mail fails" {
		t.Errorf("the events are %v, %v", rows, err)
	}
}

func TestProgramThatFailsShowsInStatus(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	co.Config.Hooks.Dir = t.TempDir()
	keeper := eventstore.New(co, nil)
	programs := eventhooks.New(co, keeper)
	programs.Prepare()
	dir := programs.Runner.Dir(eventhooks.PointEvent)
	err := errors.Join(os.Mkdir(dir, 0o700), os.Symlink("/bin/false", dir+"/page"),
		co.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			return metatest.Set(t.Context(), tx, "events_hooked", "0")
		}),
		keeper.RaiseOwn(t.Context(), []store.Event{{Name: "disk", Level: 1, Since: time.Now()}}, time.Now()))
	if err != nil || len(programs.ListNotices()) > 0 {
		t.Fatal(err, programs.ListNotices())
	}
	var running sync.WaitGroup
	running.Go(func() { programs.Run(t.Context()) })
	t.Cleanup(running.Wait)
	wait.Until(t, "status names the failure", func() bool {
		return strings.Contains(fmt.Sprint(programs.ListNotices()), "a hook failed for the last event")
	})
}
