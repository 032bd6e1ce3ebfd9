package jobs

import (
	"context"
	"maps"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/target"
)

// metaWaited has the folded machines whose deadlines are extended, by open job. A restarted overlord cannot ask a
// machine that is rebooting.
var metaWaited = meta.NewKey[map[string]string]("waited", meta.JSON, meta.Warn)

// storeWaited writes metaWaited if it has changed.
func (jm *Manager) storeWaited(ctx context.Context) error {
	waited := make(map[string]string)
	for _, r := range jm.Table.All() {
		if machines := r.Run.ListWaited(); len(machines) > 0 {
			waited[r.Run.Plan.ID.String()] = target.Fold(machines)
		}
	}
	if maps.Equal(waited, jm.storedWaited) {
		return nil
	}

	err := jm.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metaWaited.Set(ctx, tx, waited) })
	if err == nil {
		jm.storedWaited = waited
	}
	return err
}

func (r *Running) restoreWaited(waited map[string]string) {
	machines, _ := target.Unfold(waited[r.Run.Plan.ID.String()]) // A damaged list extends nothing.
	for _, machine := range machines {
		r.Run.NoteWaited(machine)
	}
}
