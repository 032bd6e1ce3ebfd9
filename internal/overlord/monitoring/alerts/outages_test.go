package alerts

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/store"
	"dominion/internal/testing/fleettest/inbox"
)

// pager stands in for PagerDuty: a trigger opens the incident of its key unless that is open, and a resolve closes it.
type pager struct {
	*inbox.Web
	s    *scene
	lane *lane
}

func (s *scene) addPager(mergeOffline uint32, refuse func(http.ResponseWriter, *http.Request, string) bool) *pager {
	p := &pager{Web: inbox.NewWeb(s.t, refuse), s: s}
	p.lane = s.addLane("pager", p.hook(mergeOffline))
	return p
}

func (p *pager) hook(mergeOffline uint32) notify.Hook {
	return notify.Hook{Service: notify.PagerDuty, URL: p.URL, Key: "swordfish", MergeOffline: mergeOffline}
}

func (p *pager) restartOverlord() {
	p.s.load()
	p.lane = newLane(p.lane.queue, p.s.usable["pager"])
	p.s.lanes[p.lane.queue] = p.lane
}

// wantOpen delivers all events, and checks the texts of the open incidents. For a machine's own it takes the key.
func (p *pager) wantOpen(when string, want ...string) {
	p.s.t.Helper()
	p.s.route()
	for range 200 {
		if _, idle := p.s.deliverNext(p.s.t.Context(), p.lane); idle {
			break
		}
	}

	open := make(map[string]string)
	for _, post := range p.Posts() {
		var e struct {
			Key     string `json:"dedup_key"`
			Action  string `json:"event_action"`
			Payload struct{ Summary string }
		}
		p.s.must(json.Unmarshal([]byte(post.Body), &e))
		switch _, text, _ := strings.Cut(e.Payload.Summary, "away: "); {
		case e.Action == "resolve":
			delete(open, e.Key)
		case open[e.Key] != "":
		case strings.Contains(e.Key, outagePrefix):
			open[e.Key] = text
		default:
			open[e.Key] = e.Key
		}
	}
	if got := slices.Sorted(maps.Values(open)); !slices.Equal(got, want) {
		p.s.t.Errorf("%s: these incidents are open: %.300q; want %q", when, got, want)
	}
}

func (p *pager) wantRequests(want int) {
	p.s.t.Helper()
	if got := len(p.Posts()); got != want {
		p.s.t.Errorf("it got %d requests; want %d", got, want)
	}
}

// raiseAway stores an event about offline machines below a way, received some time from now.
func (s *scene) raiseAway(way, first, machines string, after time.Duration) {
	s.clock++
	s.must(s.events.Raise(s.t.Context(), []store.Event{{
		Way: way, Machine: first, Machines: machines, Name: awayEvent, Level: int(event.Critical),
		Time: time.UnixMilli(s.clock), Since: time.UnixMilli(s.clock), Received: time.Now().Add(after),
	}}))
}

// settle lets the time pass in which the machines that are offline at a start get their events.
func (s *scene) settle() {
	s.IsSettled.Store(true)
	s.began = time.Now().Add(-time.Hour)
}

func TestThousandOfflineMachinesAreOneIncidentUntilTheLastIsBack(t *testing.T) {
	s := newScene(t)
	p := s.addPager(10, nil)
	const all = "1000 machines offline: n[1-1000]"
	s.raise(event.Critical, "n[1-1000]", awayEvent)
	s.raise(event.Critical, "db1", "disk")
	p.wantOpen("at first", all, "dominion/db1/disk")

	for _, step := range [][2]string{{"n1", "n[2-1000]"}, {"n[3-999]", "n[2,1000]"}, {"n1000", "n2"}} {
		s.raise(event.OK, step[0], awayEvent)
		s.raise(event.Critical, step[1], awayEvent)
		p.wantOpen(step[1]+" are offline", all, "dominion/db1/disk")
		p.restartOverlord()
	}
	s.raise(event.OK, "n2", awayEvent)
	p.wantOpen("all are back", "dominion/db1/disk")
	p.wantRequests(3)
}

func TestOutageThatStaysOpenHidesNoLaterIncident(t *testing.T) {
	s := newScene(t)
	p := s.addPager(2, nil)
	s.raiseAway("", "a1", "a[1,2,3]", 0)
	p.wantOpen("three are enough", "3 machines offline: a[1,2,3]")
	s.raise(event.OK, "a[1,2]", awayEvent)
	s.raiseAway("", "b1", "b[1,2]", time.Hour)
	s.raiseAway("", "a1", "a[1-2,4-5]", 2*time.Hour)
	p.wantOpen("later", "3 machines offline: a[1,2,3]", "4 machines offline: a[1-2,4-5]", "dominion/b1/away",
		"dominion/b2/away")
	s.raise(event.OK, "a[1,2,3,4,5],b1", awayEvent)
	p.wantOpen("one ok ends both", "dominion/b2/away")
}

func TestMachinesBeyondTheLastOutageGetTheirOwnIncidents(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	var want []string
	for i := range maxOutages {
		s.raiseAway("", fmt.Sprintf("r%dn1", i), fmt.Sprintf("r%dn[1,2]", i), time.Duration(i)*time.Hour)
		want = append(want, fmt.Sprintf("2 machines offline: r%dn[1,2]", i))
	}
	s.raiseAway("", "z1", "z[1,2]", 24*time.Hour)
	p.wantOpen("all names are taken", append(want, "dominion/z1/away", "dominion/z2/away")...)
}

func TestEventsThatComeTogetherAreOneOutage(t *testing.T) {
	s := newScene(t)
	p := s.addPager(3, nil)
	const both = "4 machines offline: n[1,2] site/n[1,2]"
	s.raiseAway("", "n1", "n[1,2]", 0)
	s.raiseAway("site", "n1", "n[1,2]", 0)
	p.wantOpen("neither is enough alone", both)
	s.raiseAway("", "n3", "", time.Minute)
	s.raise(event.OK, "n[1,2,3]", awayEvent)
	if p.wantOpen("those below are still offline", both); !p.Has("5 machines offline") {
		t.Error("nobody learns of the machine that has joined")
	}
}

func TestIncidentsKeepTheirKeysWhenTheSettingChanges(t *testing.T) {
	s := newScene(t)
	p := s.addPager(0, nil)
	change := func(mergeOffline uint32) {
		s.set("pager", notify.Hook{MergeOffline: mergeOffline}, "merge_offline")
		p.lane.to = s.usable["pager"]
	}
	s.raise(event.Critical, "a[1,2,3]", awayEvent)
	p.wantOpen("by default", "dominion/a1/away", "dominion/a2/away", "dominion/a3/away")

	change(1)
	s.raise(event.OK, "a1", awayEvent)
	s.raise(event.Critical, "a[2,3],b[1,2]", awayEvent)
	p.wantOpen("with the setting", "2 machines offline: b[1,2]", "dominion/a2/away", "dominion/a3/away")
	p.wantRequests(5)

	change(0)
	s.raise(event.OK, "a[2,3],b1", awayEvent)
	s.raise(event.Critical, "b2,c[1,2]", awayEvent)
	p.wantOpen("without it", "2 machines offline: b[1,2]", "dominion/c1/away", "dominion/c2/away")
	s.raise(event.OK, "b2,c[1,2]", awayEvent)
	p.wantOpen("in the end")
}

func TestOutageEndsWhileItsDestinationIsOnAnotherHost(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	s.raiseAway("", "db1", "", -time.Hour)
	s.raise(event.Critical, "n[1,2]", awayEvent)
	p.wantOpen("at first", "2 machines offline: n[1,2]", "dominion/db1/away")

	s.usable = map[string]*destination{}
	s.raise(event.OK, "db1,n[1,2]", awayEvent)
	s.route()
	s.wantQueues("while it is missing", "pager/parked 2")
	s.load()
	s.must(s.handOver(t.Context(), s.usable))
	p.restartOverlord()
	p.wantOpen("when it is back")
}

func TestChatThatReplacesAPagerLearnsWhoIsBack(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	s.raise(event.Critical, "n[1,2]", awayEvent)
	p.wantOpen("at first", "2 machines offline: n[1,2]")

	web := inbox.NewWeb(t, nil)
	l := s.addLane("pager", notify.Hook{URL: web.URL, Level: event.Critical})
	s.raise(event.OK, "n[1,2]", awayEvent)
	s.route()
	if s.drain(l); told(web) != "ok n[1,2] away" {
		t.Errorf("it got %s", told(web))
	}
}

func TestOutageThatTheStoreHasForgottenIsResolvedOnceTheOverlordHasSettled(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	const first, second = "2 machines offline: a[1,2]", "2 machines offline: b[1,2]"
	s.raiseAway("", "a1", "a[1,2]", -time.Hour)
	p.wantOpen("at the backup", first)
	backup, _, err := metaOutages.At("pager").Get(t.Context(), s.Storage.DB)
	s.must(err)
	s.raise(event.Critical, "b[1,2]", awayEvent)
	p.wantOpen("later", first, second)

	s.update(func(tx *store.Tx) error { return metaOutages.At("pager").Set(t.Context(), tx, backup) })
	p.restartOverlord()
	s.IsSettled.Store(true)
	p.wantOpen("before offline machines can have their events", first, second)
	s.settle()
	p.wantOpen("afterwards", first)
	p.wantOpen("that happens once", first)
	p.wantRequests(2 + maxOutages)
}

func TestOutageWhoseEventWasPrunedEndsWithItsLastMachine(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	s.settle()
	s.Fleet.Enrolled("n1")
	s.raise(event.Critical, "n[1,2]", awayEvent)
	s.raise(event.OK, "db1", "disk")
	s.route()
	s.update(func(tx *store.Tx) error { return tx.PruneEvents(t.Context(), store.EventBounds{Most: 1}) })
	p.wantOpen("n1 is offline", "2 machines offline: n[1,2]")

	s.Fleet.Forget("n1")
	s.routing.outagesPruned = s.routing.outagesPruned.Add(-time.Minute)
	p.wantOpen("n1 is gone")
}

func TestNextOutageHasAnotherName(t *testing.T) {
	s := newScene(t)
	p := s.addPager(1, nil)
	names := make(map[string]bool)
	for range 3 {
		s.raise(event.Critical, "n[1,2]", awayEvent)
		p.wantOpen("in an outage", "2 machines offline: n[1,2]")
		names[s.routing.outages["pager"][0].name] = true

		s.raise(event.OK, "n[1,2]", awayEvent)
		p.wantOpen("after it")
		p.restartOverlord()
	}
	if len(names) != 3 {
		t.Errorf("three outages have the names %v, so one silence covers several", names)
	}
}

func TestOutageIsQueuedOnceInSpiteOfFaults(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	p := s.addPager(1, nil)
	for id, level := range []event.Level{event.Critical, event.OK} {
		s.raise(level, "n[1,2]", awayEvent)
		faults.Sweep(t, "routeNext", func() error {
			s.routing.loaded = false
			_, err := s.routeNext(t.Context(), int64(id+1))
			return err
		})
	}
	p.wantOpen("in the end")
	p.wantRequests(2)
}

func TestNextAlertOvertakesTheMachinesOfALargeEvent(t *testing.T) {
	s := newScene(t)
	var busy atomic.Bool
	p := s.addPager(0, refusingWhile(&busy, http.StatusTooManyRequests))
	s.raise(event.Critical, "n[01-30]", awayEvent)
	s.raise(event.Critical, "db1", "disk")
	s.raise(event.OK, "n[21-30]", awayEvent)
	s.route()
	for range firstParts {
		s.deliverNext(t.Context(), p.lane)
	}
	busy.Store(true)
	if pause, _ := s.deliverNext(t.Context(), p.lane); pause < firstPause {
		t.Errorf("after a refusal the lane pauses for %s", pause)
	}
	busy.Store(false)
	if s.deliverNext(t.Context(), p.lane); !p.Has("dominion/db1/disk") {
		t.Error("the alert waits behind all machines")
	}

	s.raise(event.OK, "n[01-20]", awayEvent)
	p.wantOpen("no ok overtakes its alert", "dominion/db1/disk")
	p.wantRequests(61)
	s.wantQueues("in the end", "")
}

func TestOkStaysBehindAnAlertThatOvertookAndCannotBeDeleted(t *testing.T) {
	t.Parallel()
	s, faults := newFaultyScene(t)
	p := s.addPager(0, nil)
	s.raise(event.Critical, "n[01-11]", awayEvent)
	s.raise(event.Critical, "db1", "disk")
	s.raise(event.OK, "db1", "disk")
	s.raise(event.OK, "n[01-11]", awayEvent)
	s.route()
	faults.FailAll("deleteOne")
	for range firstParts + 1 {
		s.deliverNext(t.Context(), p.lane)
	}
	if !faults.Struck() {
		t.Error("nothing has overtaken")
	}
	faults.Mend()
	p.wantOpen("in the end")
}

func TestAlertmanagerIsRemindedOfWhoIsLeftInAnOutage(t *testing.T) {
	s := newScene(t)
	web := inbox.NewWeb(t, nil)
	l := s.addLane("am", notify.Hook{Service: notify.Alertmanager, URL: web.URL, MergeOffline: 2})
	s.raise(event.Critical, "n[1,2,3]", awayEvent)
	s.raise(event.OK, "n1", awayEvent)
	s.raise(event.Critical, "n[2,3]", awayEvent)
	s.route()
	s.drain(l)
	again := web.Posts()[len(web.Posts())-1].Body
	if strings.Count(again, "instance") != 1 || !strings.Contains(again, "2 machines offline: n[2,3]") {
		t.Errorf("the reminder is %s", again)
	}
}
