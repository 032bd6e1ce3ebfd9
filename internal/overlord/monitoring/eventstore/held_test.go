package eventstore

import (
	"encoding/json"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// reporter returns a function that sends the next event of a peer's feed.
func (s *scene) reporter(role pki.Role, name, feed string) func(event.Event) {
	next, began := int64(0), time.Now()
	return func(e event.Event) {
		e.Index, e.Time, e.Since = next, time.Now().Add(time.Duration(next)*time.Second), began
		raw, _ := json.Marshal(session.EventsArgs{Feed: feed, Events: []event.Event{e}})
		got, err := s.Receive(s.t.Context(), pki.Identity{Role: role, Name: name}, raw)
		if next++; err != nil || got.Next != next {
			s.t.Fatalf("Receive = %v, %v; want the position %d", got, err, next)
		}
	}
}

func (s *scene) beginMaintenance(machines ...string) {
	period, err := maintenance.Begin(time.Now(), time.Hour, "alice", "")
	s.must(err)
	_, err = s.Storage.BeginMaintenance(s.t.Context(), "operator/alice", machines, period)
	s.must(err)
}

func (s *scene) endMaintenance(machine string) {
	ends := func(name string, _ maintenance.Period) bool { return name == machine }
	s.must(s.Storage.EndMaintenance(s.t.Context(), "operator/alice", "", ends))
	s.must(s.RaiseHeld(s.t.Context()))
}

func TestOnlyFaultsThatOutlastAMaintenanceAreRaised(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	report := s.reporter(pki.Minion, "db1", "feed")
	report(event.Event{Name: "old", Level: event.Warning})
	s.beginMaintenance("db1", "db2")
	report(event.Event{Name: "old"})
	report(event.Event{Name: "brief", Level: event.Critical})
	report(event.Event{Name: "brief"})
	report(event.Event{Name: "disk", Level: event.Warning})
	report(event.Event{Name: "disk", Level: event.Critical})
	report(event.Event{Name: "dominion.policy", Level: event.Critical})
	s.endMaintenance("db2")
	const during = "warning db1 old, ok db1 old, critical db1 dominion.policy"
	s.wantStored(during)

	s.holds.Store(false) // The next process finds the held events.
	s.must(s.Open(t.Context()))
	s.endMaintenance("db1")
	s.beginMaintenance("db1")
	s.endMaintenance("db1")
	s.wantStored(during + ", critical db1 disk")
}

func TestSharedEventIsQuietOnlyIfAllItsMachinesAre(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	report := s.reporter(pki.Overlord, "dc1", "feed")
	s.beginMaintenance("a1", "a2", "b1")
	report(event.Event{Name: "away", Level: event.Critical, Machine: "a1", Machines: "a[1,2]"})
	report(event.Event{Name: "away", Level: event.Critical, Machine: "b1", Machines: "b[1,2]"})
	report(event.Event{Name: "cloned", Level: event.Critical, Machine: "a1"})
	s.endMaintenance("a2")
	s.wantStored("critical b1 away, critical a1 cloned, critical a1 away")
}

func TestHeldFaultsEndWithTheirFeed(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.beginMaintenance("removed", "reinstalled")
	s.reporter(pki.Minion, "removed", "feed")(event.Event{Name: "disk", Level: event.Critical})
	s.reporter(pki.Minion, "reinstalled", "feed")(event.Event{Name: "disk", Level: event.Critical})
	s.reporter(pki.Minion, "reinstalled", "new")(event.Event{Name: "load", Level: event.Warning})
	s.CloseAllOf("removed")
	s.endMaintenance("removed")
	s.endMaintenance("reinstalled")
	s.wantStored("warning reinstalled load")
}

func TestMachineThatWasToldOfWithOthersGetsItsEnd(t *testing.T) {
	t.Parallel()
	for first, last := range map[string]string{"a1": "a2", "a2": "a1"} {
		s := newScene(t)
		report := s.reporter(pki.Overlord, "dc1", "feed")
		s.beginMaintenance("a2")
		report(event.Event{Name: "away", Level: event.Critical, Machine: "a1", Machines: "a[1,2]"})
		report(event.Event{Name: "away", Machine: first})
		report(event.Event{Name: "away", Level: event.Critical, Machine: last})
		report(event.Event{Name: "away", Machine: last})
		s.wantStored("critical a1 away, ok " + first + " away, critical " + last + " away, ok " + last + " away")
	}
}
