package alerts

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/inbox"
)

// addLane sets a destination, and returns its first lane, which the test drives itself.
func (s *scene) addLane(name string, h notify.Hook) *lane {
	s.set(name, h)
	l := newLane(s.usable[name].queues()[0], s.usable[name])
	s.lanes[l.queue] = l
	return l
}

// drain delivers without pauses until nothing waits.
func (s *scene) drain(l *lane) {
	s.t.Helper()
	for range 20 {
		if _, idle := s.deliverNext(s.t.Context(), l); idle {
			return
		}
	}
	s.t.Fatal("the lane does not get idle")
}

func TestProbeThatPassedIsNotSentAgain(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, func(w http.ResponseWriter, _ *http.Request, body string) bool {
		if strings.Contains(body, "poison") {
			w.WriteHeader(http.StatusBadRequest)
		}
		return strings.Contains(body, "poison")
	})
	l := s.addLane("web", notify.Hook{URL: web.URL})
	s.raise(event.Critical, "db1", "poison")
	s.raise(event.Critical, "db1", "last")
	s.route()
	if s.drain(l); told(web) != "critical db1 last" {
		t.Errorf("it got %s", told(web))
	}
	s.wantQueues("in the end", "")
}

func TestDamagedAlertIsSentAsSuchOnceTheStoreAnswers(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	web := inbox.NewWeb(t, nil)
	l := s.addLane("web", notify.Hook{URL: web.URL})
	s.queue("web", store.Alert{ID: 1, Queued: time.Now(), Body: []byte("{")})
	faults.FailOnce("deliverNext", 0)
	if pause, idle := s.deliverNext(t.Context(), l); pause != firstPause || idle {
		t.Errorf("after a fault of the store the lane pauses for %s, and is idle: %t", pause, idle)
	}
	faults.FailAll("deleteDelivered")
	if s.drain(l); told(web) != "ok overlord damaged" {
		t.Errorf("it got %s; want the alert once, although it cannot be deleted", told(web))
	}
	faults.Mend()
	s.drain(l)
	s.wantQueues("in the end", "")
}

func TestAlertAboutTheStoreWaitsForItsDestination(t *testing.T) {
	s := newScene(t)
	var down atomic.Bool
	down.Store(true)
	web := inbox.NewWeb(t, refusingWhile(&down, http.StatusBadGateway))
	l := s.addLane("web", notify.Hook{URL: web.URL})
	s.tellAll(notify.Alert{Name: storeEvent, Level: event.Critical})
	s.deliverNext(t.Context(), l)
	s.wantNotice(apipb.NoticeInfo, "502 Bad Gateway")
	down.Store(false)
	if s.drain(l); told(web) != "critical overlord overlord-store" {
		t.Errorf("it got %s", told(web))
	}
	families, err := s.Metrics.Gather()
	s.must(err)
	for _, f := range families {
		if n := f.Metric[0].GetCounter().GetValue(); f.GetName() == "dominion_event_hooks_failed_total" && n != 1 {
			t.Errorf("%v failures are counted; want 1", n)
		}
	}
}

func TestReminderKeepsItsIntervalAndThePauseThatIsAskedFor(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	var busy atomic.Bool
	web := inbox.NewWeb(t, func(w http.ResponseWriter, r *http.Request, body string) bool {
		w.Header().Set("Retry-After", "7")
		return refusingWhile(&busy, http.StatusTooManyRequests)(w, r, body)
	})
	l := s.addLane("am", notify.Hook{Service: notify.Alertmanager, URL: web.URL})
	s.raise(event.Critical, "db1", "disk")
	s.route()
	s.drain(l)
	l.repeated = time.Now().Add(time.Hour) // No reminder is due, however slow the test is.
	if s.drain(l); len(web.Posts()) != 2 {
		t.Errorf("it got %d messages; want the alert and one reminder", len(web.Posts()))
	}
	busy.Store(true)
	l.repeated = time.Time{}
	if pause, idle := s.deliverNext(t.Context(), l); pause != 7*time.Second || idle {
		t.Errorf("the lane pauses for %s, and is idle: %t; want 7s", pause, idle)
	}
	faults.Sweep(t, "readOpen", func() error {
		_, err := s.readOpen(t.Context(), "am")
		return err
	})
}

func TestStatusCountsTheRecipientsThatFail(t *testing.T) {
	s := newScene(t)
	s.set("mail", notify.Hook{To: []string{"ann@example.org", "bob@example.org"}, SMTP: "mail.invalid:25"})
	for _, q := range s.usable["mail"].queues() {
		s.lanes[q] = &lane{failure: &notify.Failure{Text: "no such user", Lasting: true}}
	}
	s.wantNotice(apipb.NoticeWarning, "no such user (and 1 more recipients)")
}
