package minion

import (
	"slices"
	"testing"

	. "dominion/internal/minion/miniontest"
)

// An overlord of the last release looks for each of these words, so a failure here is never fixed by editing the list.
func TestHelloNamesEveryFeature(t *testing.T) {
	t.Parallel()
	always, withInventory := []string{"probe"}, []string{"inventory", "probe"}
	check := func(who string, f *Fleet, d *daemon, want []string) {
		hello := Piped(t, d.agent, NewOverlord(t, f)).Session.PeerHello()
		got := slices.Sorted(slices.Values(hello.Features))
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
