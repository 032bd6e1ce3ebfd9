package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/metatest"
	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// scene is a Service on a real store.
type scene struct {
	*Service
	t     *testing.T
	stop  func()
	clock int64
}

func newScene(t *testing.T) *scene {
	t.Parallel()
	s := &scene{Service: &Service{Core: coretest.Open(t)}, t: t, stop: func() {}}
	s.Config.Hooks.Dir = t.TempDir()
	s.must(os.Mkdir(s.Config.Hooks.Dir+"/event", 0o700))
	s.load()
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// load replaces the Service by one that knows only what the store has.
func (s *scene) load() {
	s.stop()
	s.Metrics = prometheus.NewRegistry()
	ac := access.New(s.Core, nil)
	tr := targets.New(s.Core, ac)
	ek := eventstore.New(s.Core, tr)
	hk := eventhooks.New(s.Core, ek)
	hk.Prepare()
	s.Service = New(s.Core, ac, tr, ek, hk)
	s.must(ek.Open(s.t.Context()))
	s.must(s.Load(s.t.Context()))
}

func (s *scene) start() {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	s.stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(s.stop)
}

func (s *scene) as(local bool) context.Context {
	ann := pki.Identity{Role: pki.Operator, Name: "ann"}
	return caller.With(s.t.Context(), caller.Caller{Identity: ann, Local: local})
}

func (s *scene) trySet(local bool, name string, h notify.Hook, only ...string) error {
	req := &apipb.SetDestinationRequest{Name: name, Settings: h.ToAPI(), Only: only}
	_, err := s.SetDestination(s.as(local), req)
	return err
}

func (s *scene) set(name string, h notify.Hook, only ...string) {
	s.t.Helper()
	s.must(s.trySet(true, name, h, only...))
}

func (s *scene) raise(level event.Level, machines, name string) {
	s.t.Helper()
	names, _ := target.Unfold(machines)
	a := notify.Alert{}.About(names)
	s.clock++
	s.must(s.events.Raise(s.t.Context(), []store.Event{{
		Machine: a.Machine, Machines: a.Machines, Name: name, Level: int(level), Text: "text",
		Time: time.UnixMilli(s.clock), Since: time.UnixMilli(s.clock), Received: time.Now(),
	}}))
}

// route queues all events, while Run does not run.
func (s *scene) route() {
	for more := true; more; {
		last, _ := s.events.Newest()
		var err error
		more, err = s.routeNext(s.t.Context(), last)
		s.must(err)
	}
}

func (s *scene) awaitNotice(level, text string) {
	s.t.Helper()
	wait.Until(s.t, level+" in status: "+text, func() bool {
		return slices.ContainsFunc(s.Notices(), func(n *apipb.Notice) bool {
			return n.Level == level && strings.Contains(n.Text, text)
		})
	})
}

// told returns the events that a plain webhook has got.
func told(web *inbox.Web) string {
	var out []string
	for _, p := range web.Posts() {
		var body struct{ Events []notify.Alert }
		json.Unmarshal([]byte(p.Body), &body)
		for _, a := range body.Events {
			out = append(out, fmt.Sprint(a.Level, " ", target.Fold(a.Names()), " ", a.Name))
		}
	}
	return strings.Join(out, ", ")
}

func refusingWhile(down *atomic.Bool, status int) func(http.ResponseWriter, *http.Request, string) bool {
	return func(w http.ResponseWriter, _ *http.Request, _ string) bool {
		refuse := down.Load()
		if refuse {
			w.WriteHeader(status)
		}
		return refuse
	}
}

func TestFilteredDestinationLearnsHowItsAlertsEnd(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	coretest.SetGroup(t, s.Core, "db", "db1", "db2")
	s.set("pager", notify.Hook{URL: web.URL, Level: event.Critical, Groups: []string{"db"}})
	s.raise(event.Warning, "db1", "load")
	s.raise(event.OK, "db1", "load")
	s.raise(event.Critical, "db[1,2],web1", "away")
	s.raise(event.Critical, "db1", "disk")
	s.route()
	coretest.SetGroup(t, s.Core, "db", "db3")
	s.load()
	s.start()
	s.raise(event.Warning, "db1", "disk")
	s.raise(event.OK, "db1", "disk")
	s.raise(event.Critical, "db1", "disk")
	s.raise(event.OK, "db2,web1", "away")
	s.raise(event.Critical, "db3", "last")
	wait.Until(t, "all is sent", func() bool { return web.Has("last") })
	const want = "critical db[1,2] away, critical db1 disk, warning db1 disk, ok db1 disk, " +
		"ok db2 away, critical db3 last"
	if got := told(web); got != want {
		t.Errorf("it got %s\nwant   %s", got, want)
	}
	s.must(s.Storage.DeleteGroup(t.Context(), caller.Caller{}, "db"))
	s.awaitNotice(apipb.NoticeWarning, "the group db does not exist")
	s.raise(event.Critical, "web1", "anybody")
	wait.Until(t, "a missing group hides nothing", func() bool { return web.Has("anybody") })
}

func TestFailingDestinationDelaysNoOtherAndLosesNothing(t *testing.T) {
	s := newScene(t)
	s.awaitNotice(apipb.NoticeAdvice, "no destination is configured")
	var down atomic.Bool
	down.Store(true)
	release := make(chan struct{})
	hangs := inbox.NewWeb(t, func(http.ResponseWriter, *http.Request, string) bool { <-release; return false })
	defer close(release)
	works, fails := inbox.NewWeb(t, nil), inbox.NewWeb(t, refusingWhile(&down, http.StatusServiceUnavailable))
	s.set("a-hangs", notify.Hook{URL: hangs.URL, Timeout: 10 * time.Minute})
	s.set("b-fails", notify.Hook{URL: fails.URL})
	s.set("c-works", notify.Hook{URL: works.URL})
	s.start()
	for _, level := range []event.Level{event.Critical, event.OK, event.Warning} {
		s.raise(level, "db1", "disk")
	}
	const want = "critical db1 disk, ok db1 disk, warning db1 disk"
	wait.Until(t, "one has each event by itself", func() bool { return told(works) == want && len(works.Posts()) == 3 })
	wait.Until(t, "status shows the failure", func() bool {
		return strings.Contains(fmt.Sprint(s.Notices()), "b-fails: 3 waiting")
	})
	s.mu.Lock()
	s.lanes[store.AlertQueue{Destination: "b-fails"}].since = time.Now().Add(-warnAfter)
	s.mu.Unlock()
	s.awaitNotice(apipb.NoticeWarning, "503 Service Unavailable")
	down.Store(false)
	wait.Until(t, "the other has all", func() bool { return told(fails) == want })
	s.awaitNotice(apipb.NoticeInfo, "go to a-hangs, b-fails, c-works")
}

func TestRefusedAlertDoesNotBlockItsQueue(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, func(w http.ResponseWriter, _ *http.Request, body string) bool {
		if strings.Contains(body, "poison") {
			w.WriteHeader(http.StatusBadRequest)
		}
		return strings.Contains(body, "poison")
	})
	s.set("web", notify.Hook{URL: web.URL})
	for _, name := range []string{"first", "poison", "last"} {
		s.raise(event.Critical, "db1", name)
	}
	s.route()
	s.start()
	s.awaitNotice(apipb.NoticeWarning, "1 dropped, because the destination refused them")
	if got := told(web); got != "critical db1 first, critical db1 last" {
		t.Errorf("it got %s", got)
	}
	s.must(s.sendTest(t.Context(), "web"))
	s.awaitNotice(apipb.NoticeInfo, "go to web")
}

// The destination refuses everything as bad, and is mended after each number of attempts in turn.
func TestDestinationThatRefusedAllLosesNothing(t *testing.T) {
	s := newScene(t)
	for attempts := range 8 {
		var down atomic.Bool
		down.Store(true)
		web, name := inbox.NewWeb(t, refusingWhile(&down, http.StatusBadRequest)), fmt.Sprint("web", attempts)
		s.set(name, notify.Hook{URL: web.URL})
		for _, rule := range strings.Fields("a b c d e") {
			s.raise(event.Critical, "db1", rule)
		}
		s.route()
		l := newLane(store.AlertQueue{Destination: name}, s.usable[name])
		for i, idle := 0, false; !idle; i++ {
			down.Store(i < attempts)
			_, idle = s.deliverNext(t.Context(), l)
		}
		if got := strings.ReplaceAll(told(web), "critical db1 ", ""); !strings.HasSuffix(got, "a, b, c, d, e") {
			t.Errorf("mended after %d attempts, it got %s", attempts, got)
		}
	}
}

func TestAlertsWaitForADay(t *testing.T) {
	s := newScene(t)
	var down atomic.Bool
	down.Store(true)
	web, q := inbox.NewWeb(t, refusingWhile(&down, http.StatusBadGateway)), store.AlertQueue{Destination: "web"}
	s.set("web", notify.Hook{URL: web.URL})
	s.must(s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.QueueAlerts(t.Context(), q, []store.Alert{
			{ID: 1, Queued: time.Now().Add(-25 * time.Hour), Body: []byte(`{"machine":"db1","name":"old"}`)},
			{ID: 2, Queued: time.Now().Add(-23 * time.Hour), Body: []byte(`{"machine":"db1","name":"young"}`)},
		}, maxQueued)
		return err
	}))
	l := newLane(q, s.usable["web"])
	s.deliverNext(t.Context(), l)
	if len(s.losses) > 0 {
		t.Fatal("one failure after a downtime drops alerts")
	}
	l.since = l.since.Add(-expireAfter)
	s.deliverNext(t.Context(), l)
	s.awaitNotice(apipb.NoticeWarning, "1 dropped, because they could not be delivered within a day")
	down.Store(false)
	if s.deliverNext(t.Context(), l); told(web) != "ok db1 young" {
		t.Errorf("it got %s", told(web))
	}
}

// After a takeover, the file of a hook may be missing. That is not the same as its removal.
func TestAlertsOfAMissingFileAreKeptAndShown(t *testing.T) {
	s := newScene(t)
	var down atomic.Bool
	down.Store(true)
	web, file := inbox.NewWeb(t, refusingWhile(&down, http.StatusForbidden)), s.hooksDir()+"/chat"
	write := func() { s.must(os.WriteFile(file, notify.Hook{URL: web.URL}.Script("/nowhere"), 0o700)) }
	write()
	s.rescan()
	s.raise(event.Critical, "db1", "disk")
	s.route()
	s.must(os.Remove(file))
	s.load()
	s.start()
	s.awaitNotice(apipb.NoticeWarning, "chat: 1 waiting to be sent, but this host has no usable destination")
	write()
	s.awaitNotice(apipb.NoticeWarning, "403 Forbidden")
	if err := s.trySet(true, "chat", notify.Hook{URL: web.URL}); call.CodeOf(err) != call.Conflict {
		t.Errorf("a stored destination takes the name of a file: %v", err)
	}
	s.must(os.Rename(file, file+"~"))
	s.awaitNotice(apipb.NoticeWarning, "chat: 1 waiting to be sent, but this host has no usable destination")
	_, err := s.RemoveDestination(s.as(true), &apipb.RemoveDestinationRequest{Name: "chat"})
	s.must(err)
	s.awaitNotice(apipb.NoticeAdvice, "no destination is configured")
	wait.Until(t, "its queue is empty", func() bool { return s.countWaiting() == 0 })
}

func TestWaitingAlertsFollowAChangeOfKind(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restart), func(t *testing.T) {
			s := newScene(t)
			var down atomic.Bool
			down.Store(true)
			old, web := inbox.NewWeb(t, refusingWhile(&down, http.StatusForbidden)), inbox.NewWeb(t, nil)
			s.set("oncall", notify.Hook{Service: notify.PagerDuty, URL: old.URL, Key: "swordfish"})
			s.start()
			s.raise(event.Critical, "db[1,2]", "away")
			s.raise(event.OK, "db2", "away")
			s.awaitNotice(apipb.NoticeWarning, "oncall: 3 waiting")
			if restart {
				s.load()
			}
			s.set("oncall", notify.Hook{URL: web.URL})
			s.raise(event.Warning, "db1", "last")
			if restart {
				s.start()
			}
			wait.Until(t, "all is sent", func() bool { return web.Has("last") })
			if got := told(web); got != "critical db[1,2] away, ok db2 away, warning db1 last" {
				t.Errorf("it got %s", got)
			}
		})
	}
}

func TestOnlyNewRecipientsInheritWaitingAlerts(t *testing.T) {
	s := newScene(t)
	mail := notify.Hook{To: []string{"ann@example.org", "bbo@example.org"}, SMTP: "127.0.0.1:1"}
	s.set("mail", mail)
	s.raise(event.Critical, "db1", "disk")
	s.route()
	ann := store.AlertQueue{Destination: "mail", Recipient: "ann@example.org"}
	s.lanes[ann] = newLane(ann, s.usable["mail"])
	s.must(s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return tx.DeleteAlerts(t.Context(), ann, math.MaxInt64)
	}))
	mail.To = []string{"ann@example.org", "bob@example.org"}
	s.set("mail", mail, "to")
	s.must(s.tidyQueues(t.Context()))
	s.must(s.handOver(t.Context(), s.usable))
	left, err := s.Storage.DB.AlertBacklogs(t.Context())
	if err != nil || len(left) != 1 || left[0].Recipient != "bob@example.org" || left[0].Count != 1 {
		t.Errorf("the queues are %v, %v; want one alert for bob", left, err)
	}

	s.raise(event.OK, "db1", "disk")
	s.route()
	mail.To = mail.To[:1]
	s.set("mail", mail, "to")
	s.load() // After a restart nobody knows who is new.
	s.must(s.handOver(t.Context(), s.usable))
	if left, err = s.Storage.DB.AlertBacklogs(t.Context()); err != nil || len(left) != 1 || left[0].Count != 2 {
		t.Errorf("the queues are %v, %v; want each event once for ann", left, err)
	}
}

func TestHookThatWasSwitchedOffLearnsHowItsFaultsEnded(t *testing.T) {
	s := newScene(t)
	web, file := inbox.NewWeb(t, nil), s.hooksDir()+"/chat"
	s.must(os.WriteFile(file, notify.Hook{URL: web.URL}.Script("/nowhere"), 0o700))
	s.set("removed", notify.Hook{URL: "http://127.0.0.1:1"})
	s.raise(event.Critical, "db[1,2]", "away")
	s.route()
	s.must(os.Chmod(file, 0o600))
	_, err := s.RemoveDestination(s.as(true), &apipb.RemoveDestinationRequest{Name: "removed"})
	s.must(errors.Join(err, s.tidyQueues(t.Context())))
	s.raise(event.OK, "db2", "away")
	s.raise(event.Warning, "db3", "unheard")
	s.route()
	s.must(os.Chmod(file, 0o700))
	s.start()
	s.raise(event.Warning, "db1", "last")
	wait.Until(t, "all is sent", func() bool { return web.Has("last") })
	if got := told(web); got != "critical db[1,2] away, ok db2 away, warning db1 last" {
		t.Errorf("it got %s", got)
	}
	wait.Until(t, "nothing waits for the removed one", func() bool {
		left, err := s.Storage.DB.AlertBacklogs(t.Context())
		return err == nil && len(left) == 0
	})
}

func TestDamagedFileShowsInStatus(t *testing.T) {
	s := newScene(t)
	script := notify.Hook{URL: "https://chat/swordfish"}.Script("/nowhere")
	s.must(os.WriteFile(s.hooksDir()+"/chat", script[:len(script)-3], 0o700))
	s.rescan()
	s.awaitNotice(apipb.NoticeWarning, "chat cannot send alerts: its settings are corrupt")
}

func TestEventsThatTheOldHooksLeftAreSent(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	s.set("web", notify.Hook{URL: web.URL})
	s.raise(event.Critical, "db1", "sent")
	s.raise(event.Critical, "db1", "left")
	s.must(s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return metatest.Set(t.Context(), tx, "events_hooked", "1")
	}))
	s.load()
	s.start()
	wait.Until(t, "only the second is sent", func() bool { return told(web) == "critical db1 left" })
}

func TestAlertmanagerIsRemindedOfOpenAlerts(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	s.set("am", notify.Hook{Service: notify.Alertmanager, URL: web.URL})
	s.raise(event.Critical, "db[1,2]", "away")
	s.raise(event.OK, "db2", "away")
	s.route()
	s.start()
	wait.Until(t, "the queue and a reminder are sent", func() bool { return len(web.Posts()) == 2 })
	if again := web.Posts()[1].Body; !strings.Contains(again, "db1") || strings.Contains(again, "db2") {
		t.Errorf("the reminder is %s; want only db1", again)
	}
}

func TestAlertAboutTheStoreNeedsNoStore(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	s.set("web", notify.Hook{URL: web.URL})
	l := newLane(store.AlertQueue{Destination: "web"}, s.usable["web"])
	s.lanes[l.queue] = l
	storage := s.Storage
	s.Storage = nil // Any use of the store would panic.
	s.tellAll(notify.Alert{Name: storeEvent, Level: event.Critical})
	s.deliverNext(t.Context(), l)
	if s.Storage = storage; told(web) != "critical overlord overlord-store" || len(l.unstored) > 0 {
		t.Errorf("it got %s, and %d wait", told(web), len(l.unstored))
	}
}

func TestOnlyRootChoosesLocalAddresses(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	local := notify.Hook{URL: web.URL + "/swordfish", Level: event.Critical, Headers: []string{"X-Path: 1"}}
	refused := func(what string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "hooks.allow_networks") {
			t.Errorf("%s: %v; want it refused", what, err)
		}
	}
	refused("a new one", s.trySet(false, "web", local))
	s.set("web", local)
	refused("other headers for root's", s.trySet(false, "web", local, "headers"))
	s.must(s.trySet(false, "web", local, "level"))
	s.load()
	s.must(s.sendTest(t.Context(), "web"))

	s.Config.Hooks.AllowNetworks = []string{"127.0.0.0/8"}
	s.load()
	s.must(s.trySet(false, "web", local))
	s.set("web", local, "level")
	s.must(s.sendTest(t.Context(), "web"))
	s.Config.Hooks.AllowNetworks = nil
	s.load()
	refused("no longer allowed", s.sendTest(t.Context(), "web"))

	rows, err := s.Storage.DB.AlertDestinations(t.Context())
	listed, _ := s.Destinations(t.Context(), nil)
	if all := fmt.Sprintf("%s %v", rows, listed); err != nil || strings.Contains(all, "swordfish") {
		t.Errorf("the secret can be read in %s; %v", all, err)
	}
}
