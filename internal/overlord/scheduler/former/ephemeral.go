package former

import (
	"cmp"
	"context"
	"maps"
	"time"

	"dominion/internal/overlord/directory"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// whyAbsent is the detail of a run that an ephemeral machine was not there for.
const whyAbsent = "the machine is ephemeral, and was not there for this run"

// isExcusedAsEphemeral reports whether an ephemeral machine is offline, or may have got the schedule only after a slot.
func (k *Keeper) isExcusedAsEphemeral(name string, slot time.Time) bool {
	m := k.Directory.FindEphemeral(name)
	return m.IsOffline || slot.Sub(time.UnixMilli(m.SinceMs)) < reportTime
}

// signedAt returns when the overlord got the schedule. Version 0.3.0 did not store that.
func (e *entry) signedAt() time.Time {
	if e.SetAt.IsZero() {
		return e.From
	}
	return e.SetAt
}

// listLiteralNames returns the sorted names that the schedule's target spells out, if any machine is ephemeral.
func (k *Keeper) listLiteralNames(e *entry) []string {
	if !k.Directory.HasEphemeral() {
		return nil
	}
	expr, err := target.Parse(e.Target)
	if err != nil { // It was parsed when the schedule was opened.
		return nil
	}
	found, _ := expr.Resolve(target.Env{}) // Only a group could be missing.
	return found.Unknown
}

// forgetRuns drops what is remembered of the runs of retired machines.
func (k *Keeper) forgetRuns(ctx context.Context, c directory.Change) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.begun, func(key problemKey, _ begunRun) bool { return c.Names.Has(key.machine) })

	var withHistory []string
	for _, name := range c.Names.List() {
		for _, e := range k.entries {
			delete(e.newest, name)
		}
		for _, marks := range k.reported {
			if _, has := marks[name]; has {
				withHistory = append(withHistory, name)
				delete(marks, name)
			}
		}
	}
	if len(withHistory) == 0 {
		return nil
	}

	return k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for _, name := range nameset.Sort(withHistory) {
			err = cmp.Or(err, metaHistory.At(name).Delete(ctx, tx))
		}
		return err
	})
}
