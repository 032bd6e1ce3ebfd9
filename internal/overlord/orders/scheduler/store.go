package scheduler

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// metaTree holds what the parent and the sub-overlords said last.
var metaTree = meta.NewKey[tree]("schedule_tree", meta.JSON, meta.Warn)

// tree holds the last words of the neighbours, which count while they are away, and what outlasts versions.
type tree struct {
	Receipts map[string]schedules.Receipt `json:"receipts"` // Empty ones are left out.
	Offer    schedules.Offer              `json:"offer"`    // It is the parent's.

	Skips []schedules.Used `json:"skips,omitempty"` // Skips is the stored form of versions.skips.
	// Deferred has the failures that wait for the end of a maintenance, by "SCHEDULE MACHINE".
	Deferred map[string]failure `json:"deferred,omitempty"`
}

// storedState is the state column of a version's row.
type storedState struct {
	state
	book
}

// written is what the store has, so that a save writes only the difference.
type written struct {
	rows map[string]writtenRow // rows is by id.

	tree              tree
	number, deferrals int // number and deferrals identify the plan and the deferred failures that tree was made of.
}

type writtenRow struct {
	state    state
	book     *book
	hasSteps bool
}

func (e *entry) describeRow() writtenRow {
	return writtenRow{e.state, e.book.Load(), e.signed.Args != nil}
}

// Load reads the stored schedules. It needs the fleet and the map, and comes before any other write.
func (k *Keeper) Load(ctx context.Context) error {
	rows, err := k.Storage.DB.Schedules(ctx)
	if err != nil {
		return err
	}
	periods, err := k.Storage.DB.AllMaintenance(ctx)
	if err != nil {
		return err
	}

	stored, _, _ := metaTree.Get(ctx, k.Storage.DB) // Without it, the neighbours say it again.
	k.peers.load(stored)
	maps.Copy(k.ledger.deferred, stored.Deferred)
	k.written = written{rows: make(map[string]writtenRow), tree: stored}
	k.change(func(d *draft) {
		d.above, d.skips = stored.Offer, unfoldUsed(stored.Skips)
		d.skipPastMaintenance(periods)
		for _, row := range rows {
			e, err := k.readRow(row)
			if err != nil {
				d.unreadable++
				k.Log.Error("ignoring a stored schedule that cannot be read", "id", row.ID, "error", err)
				continue
			}
			k.written.rows[e.ID] = d.addEntry(e).describeRow()
		}
	})
	return k.ledger.load(ctx)
}

func (k *Keeper) readRow(row store.Schedule) (e entry, err error) {
	var stored storedState
	err = errors.Join(json.Unmarshal(row.Document, &e.signed), json.Unmarshal([]byte(row.State), &stored))
	if err != nil {
		return e, err
	}

	e.state, e.shared, e.methods = stored.state, newShared(stored.book), k.Methods
	e.list, _ = steps.Parse(e.findSteps().Args) // They may be gone.
	e.Opened, err = e.signed.Open(k.Trust)
	return e, err
}

// skipPastMaintenance adds the periods that have passed while no overlord ran.
func (v *versions) skipPastMaintenance(table maintenance.Table) {
	for machine, periods := range table {
		for _, p := range periods {
			if p.Until.Before(time.Now()) && p.Until.UnixMilli() > v.skips[schedules.AnyName][machine].Skipped {
				v.setSkip(schedules.AnyName, machine, p.Until.UnixMilli())
			}
		}
	}
}

// save stores what is in force. The caller holds k.writing.
func (k *Keeper) save(ctx context.Context) error {
	return k.write(ctx, func(*draft) error { return nil })
}

func (k *Keeper) lockAndSave(ctx context.Context) error {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	return k.save(ctx)
}

// saveStops begins an urgent save, which is repeated until it succeeds. await tells the user if it has not yet.
func (k *Keeper) saveStops() (await func(context.Context) error) {
	return k.Storage.RetryStop(nil, k.lockAndSave)
}

// write stores what would be in force after an edit, in one transaction with all records that are due.
func (k *Keeper) write(ctx context.Context, edit func(*draft) error) error {
	k.mu.Lock()
	p, unaudited := k.plan.Load(), k.unaudited
	k.mu.Unlock()
	d := k.newDraft(p)
	if err := edit(d); err != nil {
		return err
	}
	if len(unaudited) > 0 && d.records == nil { // They tell of stops, whose urgency no grant may borrow.
		ctx = store.Urgent(ctx)
	}

	last, next := k.written, written{make(map[string]writtenRow), k.written.tree, p.number, k.ledger.deferrals}
	for _, e := range d.entries {
		next.rows[e.ID] = e.describeRow()
	}
	hasTree := p.isInUse() || !last.tree.Offer.Now.IsZero()
	if hasTree && (next.number != last.number || next.deferrals != last.deferrals) {
		next.tree = tree{
			Receipts: p.receipts, Offer: p.above, Skips: p.skips.fold(), Deferred: maps.Clone(k.ledger.deferred),
		}
	}
	last.number, last.deferrals = next.number, next.deferrals

	if records := slices.Concat(unaudited, d.records); len(records) > 0 || !reflect.DeepEqual(next, last) {
		if err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
			for _, record := range records {
				if _, err := tx.Audit(record); err != nil {
					return err
				}
			}
			return writeDifference(ctx, tx, d.entries, last, next)
		}); err != nil {
			return err
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.written, k.unaudited = next, k.unaudited[len(unaudited):]
	return nil
}

func writeDifference(ctx context.Context, tx *store.Tx, entries []*entry, last, next written) (err error) {
	for _, e := range entries {
		switch old, row := last.rows[e.ID], next.rows[e.ID]; {
		case old.book == nil, old.hasSteps != row.hasSteps:
			err = errors.Join(err, tx.PutSchedule(ctx, e.encodeRow()))
		case !reflect.DeepEqual(old, row):
			err = errors.Join(err, tx.SetScheduleState(ctx, e.ID, e.encodeState()))
		}
	}
	for id := range last.rows {
		if next.rows[id].book == nil {
			err = errors.Join(err, tx.DeleteSchedule(ctx, id))
		}
	}
	if !reflect.DeepEqual(next.tree, last.tree) {
		err = errors.Join(err, metaTree.Set(ctx, tx, next.tree))
	}
	return err
}

// saveAtShutdown stores the changes since the last Tend, such as the machines that a sub-overlord has just named.
func (k *Keeper) saveAtShutdown(ctx context.Context) {
	<-ctx.Done()
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer stop()

	k.readPlan()
	if err := k.lockAndSave(store.Urgent(ctx)); err != nil {
		k.Log.Warn("cannot store the latest state of the schedules", "error", err)
	}
}

func (e *entry) encodeRow() store.Schedule {
	return store.Schedule{ID: e.ID, Document: []byte(encode(e.signed)), State: e.encodeState()}
}

func (e *entry) encodeState() string { return encode(storedState{e.state, *e.book.Load()}) }

func encode(v any) string {
	text, _ := json.Marshal(v) // The values hold only texts, numbers and times that JSON has brought.
	return string(text)
}
