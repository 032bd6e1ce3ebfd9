package minion

import (
	"slices"
	"testing"

	. "dominion/internal/minion/miniontest"
)

// An overlord of 0.6.0 looks for each of these words, so a failure here is never fixed by editing the list.
func TestHelloNamesEveryFeature(t *testing.T) {
	t.Parallel()
	always := []string{
		"at", "backlog", "changes", "cleanup", "conditions", "early_streams", "hints", "lists", "probe", "roster",
		"rule_stops", "rules", "schedules", "stop", "strings", "used-slots",
	}
	withInventory := slices.Concat(always, []string{"inventory", "sources"})
	check := func(who string, f *Fleet, d *daemon, want []string) {
		hello := Piped(t, d.agent, NewOverlord(t, f)).Session.PeerHello()
		got := slices.Sorted(slices.Values(hello.Features))
		slices.Sort(want)
		if !slices.Equal(got, want) || !hello.Paced {
			t.Errorf("%s says %q, and paced is %v; want %q, and true", who, got, hello.Paced, want)
		}
	}

	s := newStation(t).enrolled()
	check("a machine", s.f, s.daemon, withInventory)
	s.conf.Inventory = new(false)
	WantNil(t, s.restart())
	check("a machine without an inventory", s.f, s.daemon, always)

	f := NewFleet(t)
	check("a sub-overlord", f, newEmbedded(t, embedding(t, f, DeadEnd(t))).d, withInventory)
}
