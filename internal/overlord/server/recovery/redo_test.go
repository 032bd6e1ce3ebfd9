package recovery

import (
	"maps"
	"slices"
	"testing"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/work/maintenance"
)

func TestNotesGiveTheMaintenancesBack(t *testing.T) {
	withSite(t, func(t *testing.T, o *site) {
		begin := func(at time.Time, length time.Duration, reason string, machines ...string) {
			p, err := maintenance.Plan(time.Now(), at, length, "alice", reason)
			must(t, err)
			must(t, errorOf(o.Storage.BeginMaintenance(t.Context(), "operator/alice", machines, p)))
		}
		begin(time.Time{}, time.Hour, "disk (sdb)", "open", "ended")
		begin(time.Time{}, 5*time.Hour, "", "shortened")
		begin(time.Time{}, 2*time.Hour, "", "shortened")
		begin(time.Now().Add(time.Hour), time.Hour, "move", "planned")
		isEnded := func(machine string, _ maintenance.Period) bool { return machine == "ended" }
		must(t, o.Storage.EndMaintenance(t.Context(), "operator/alice", "", isEnded))

		var changes []storage.Change
		for _, note := range o.Storage.Changes.ListNotes() {
			c, err := o.Storage.Changes.OpenNote(note)
			must(t, err)
			changes = append(changes, c)
		}

		got, want := replayMaintenance(changes), o.Storage.Maintenance().SelectOpen()
		if !maps.EqualFunc(got, want, slices.Equal) {
			t.Errorf("the notes give %v; want %v", got, want)
		}
		if again := o.findLostMaintenance(changes); len(again) > 0 {
			t.Errorf("%v would begin twice", again)
		}
	})
}
