package directory

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/wire/session"
)

// The record in the store. It lets a later process know the machines of a silent site, and notice who has gone.
var (
	metaSites   = meta.NewFamily[Site]("site/", meta.JSON, meta.Warn)
	metaReports = meta.NewFamily[session.EphemeralMachine]("ephemeral_below/", meta.JSON, meta.Warn)
	metaHolders = meta.NewFamily[holder]("holder/", meta.JSON, meta.Fail)
	metaRecords = meta.NewFamily[*Records]("site_records/", meta.JSON, meta.Warn)
	metaKept    = meta.NewFamily[*keptRecord]("kept_marks/", meta.JSON, meta.Fail)
	metaFormer  = meta.NewFamily[*Records]("former_site/", meta.JSON, meta.Warn)
	metaLate    = meta.NewFamily[lateClaim]("late_claim/", meta.JSON, meta.Fail)
)

// metaMapImported marks a store whose record no longer depends on the map's file.
var metaMapImported = meta.NewKey[bool]("map_imported", meta.JSON, meta.Fail)

// Load reads the stored record. Call it once the own machines and the map's file are known.
func (k *Keeper) Load(ctx context.Context) error {
	db := k.storage.DB
	sites, sitesErr := loadRows(ctx, db, metaSites, func(s Site) string { return s.Via })
	holders, holdersErr := loadRows(ctx, db, metaHolders, func(h holder) string { return h.Name })
	reports, reportsErr := loadRows(ctx, db, metaReports, session.EphemeralMachine.Path)
	records, recordsErr := loadRows(ctx, db, metaRecords, (*Records).findPath)
	_, hasImportedMap, markErr := metaMapImported.Get(ctx, db)
	kept, keptErr := loadRows(ctx, db, metaKept, (*keptRecord).findName)
	former, formerErr := loadRows(ctx, db, metaFormer, func(r *Records) string { return path.Base(r.findPath()) })
	late, lateErr := loadRows(ctx, db, metaLate, lateClaim.findID)
	delete(records, "") // These rows are damaged.
	delete(kept, "")
	stored := record{
		sites: sites, reports: reports, holders: holders, records: records, kept: kept, former: former, late: late,
	}

	src := sources{record: stored, File: k.Last().File, Copy: k.Last().Copy}
	if !hasImportedMap && src.File != nil {
		src.sites = importSites(stored.sites, src.File)
		k.restart(src)
		src.holders = k.Last().importHolders()
	}
	k.restart(src)
	k.settled.record = stored // The first Settle stores what was imported, with the mark.
	k.hasImportedMap = hasImportedMap
	return cmp.Or(sitesErr, holdersErr, reportsErr, recordsErr, markErr, keptErr, formerErr, lateErr)
}

// findPath allows a row that a damaged store has as null.
func (r *Records) findPath() string {
	if r == nil {
		return ""
	}
	return r.Via
}

func loadRows[T any](ctx context.Context, db *store.DB, f meta.Family[T], keyOf func(T) string) (map[string]T, error) {
	all, err := f.All(ctx, db)
	rows := make(map[string]T, len(all))
	for _, row := range all {
		rows[keyOf(row)] = row
	}
	return rows, err
}

// A write is one step of a transaction.
type write func(storage.EnrolTx) error

// listWrites returns the steps that turn the old rows of a family into the new ones.
func listWrites[T any](f meta.Family[T], old, rows map[string]T, equal func(a, b T) bool) (writes []write) {
	for key := range old {
		if _, stays := rows[key]; !stays {
			writes = append(writes, func(t storage.EnrolTx) error { return f.At(key).Delete(t.Ctx, t.Tx) })
		}
	}
	for key, row := range rows {
		if before, isKnown := old[key]; !isKnown || !equal(before, row) {
			writes = append(writes, func(t storage.EnrolTx) error { return f.At(key).Set(t.Ctx, t.Tx, row) })
		}
	}
	return writes
}

// omitPresence returns reports as they are stored: the store does not follow sessions.
func omitPresence(reports Reports) Reports {
	rows := maps.Clone(reports)
	for key, m := range rows {
		m.IsOffline, m.HasStopped = false, false
		rows[key] = m
	}
	return rows
}

func isEqual[T comparable](a, b T) bool { return a == b }

// Settle stores the directory, announces what has changed below sub-overlords, and strips the names that have a
// successor. now is zero if the clock is in doubt.
func (k *Keeper) Settle(ctx context.Context, now time.Time) error {
	k.settling.Lock()
	defer k.settling.Unlock()
	last, d := k.settled, k.Now()
	succeeded := d.listSucceeded(now.Add(-storage.RetiredKept))
	if d == last && len(succeeded) == 0 || k.storage.Held() {
		return nil
	}

	retired, left, arrived := d.listChangesBelow(last)
	writes := slices.Concat(
		listWrites(metaSites, last.sites, d.sites, Site.equal),
		listWrites(metaRecords, last.records, d.records, isEqual),
		listWrites(metaKept, last.kept, d.kept, isEqual),
		listWrites(metaFormer, last.former, d.former, isEqual),
		listWrites(metaLate, last.late, d.late, isEqual),
		listWrites(metaHolders, last.holders, d.holders, isEqual),
		listWrites(metaReports, omitPresence(last.reports), omitPresence(d.reports), isEqual),
	)
	needsMark := !k.hasImportedMap && d.subs.Len() > 0
	if needsMark {
		writes = append(writes, func(t storage.EnrolTx) error { return metaMapImported.Set(t.Ctx, t.Tx, true) })
	}
	if len(succeeded) > 0 {
		writes = append(writes, func(t storage.EnrolTx) error { return t.StripMachines(succeeded...) })
	}
	for _, name := range arrived.List() {
		if k.storage.Ephemeral.IsRetired(name) {
			writes = append(writes, func(t storage.EnrolTx) error { return t.ReleaseName(name) })
		}
	}
	if err := k.applyWrites(ctx, writes); err != nil {
		return err
	}

	k.settled = d
	k.hasImportedMap = k.hasImportedMap || needsMark
	var failed error
	changes := []Change{{Kind: Retired, Names: retired}, {Kind: Left, Names: left}, {Kind: Arrived, Names: arrived}}
	for _, c := range changes {
		failed = errors.Join(failed, k.Announce(ctx, c))
	}
	k.Now() // A successor has its name now.
	return failed
}

func (k *Keeper) applyWrites(ctx context.Context, writes []write) error {
	if len(writes) == 0 {
		return nil
	}
	return k.storage.UpdateCerts(ctx, func(t storage.EnrolTx) error {
		for _, apply := range writes {
			if err := apply(t); err != nil {
				return err
			}
		}
		return nil
	})
}
