package scheduler

import (
	"cmp"
	"slices"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/work/schedules"
)

// maxVersions limits the entries, with those that have ended.
const maxVersions = 10 * schedules.Max

// versions is what operators and the parent have decided, with what earlier plans have left.
type versions struct {
	entries    []*entry  // entries is sorted by name, and then by serial.
	unreadable int       // unreadable counts the stored schedules that could not be loaded.
	skips      usedTable // skips has the end of each maintenance and withdrawal, which may be in the future.

	above          schedules.Offer // above is the parent's last offer, which counts while the parent is away.
	hasHeardParent bool            // hasHeardParent reports whether this process has had an offer.
	isCurrent      bool            // isCurrent reports whether it has had a complete one, with all documents.
}

// copyEntries returns versions whose entries may be changed.
func (v versions) copyEntries() versions {
	v.entries = slices.Clone(v.entries)
	for i, e := range v.entries {
		v.entries[i] = new(*e)
	}
	return v
}

// findEntry returns the newest entry that has a word as its name or id, or nil.
func (v *versions) findEntry(word string) *entry {
	for _, e := range slices.Backward(v.entries) {
		if e.Name == word || e.ID == word {
			return e
		}
	}
	return nil
}

// hasEndedAs reports whether a version or one of its successors has had a state. A later signature does not lift
// the stop of a run.
func (v *versions) hasEndedAs(e *entry, state string) bool {
	return slices.ContainsFunc(v.entries, func(other *entry) bool {
		return other.Name == e.Name && other.Serial >= e.Serial && (other.State == state || other.ReplacedIn == state)
	})
}

// listMayRun folds the machines that may run a version of a schedule that they must not.
func (v *versions) listMayRun(name string) string {
	var machines []string
	for _, e := range v.entries {
		if e.Name == name {
			machines = append(machines, unfold(e.MayRun)...)
		}
	}
	return fold(machines)
}

func (v *versions) collectMayRun() map[string]string {
	mayRun := make(map[string]string)
	for _, e := range v.entries {
		if e.MayRun != "" {
			mayRun[e.ID] = e.MayRun
		}
	}
	return mayRun
}

// findRoom returns the ended version that must go to make room for a new one, or nil if none must.
func (v *versions) findRoom(replacing *entry) (oldest *entry, _ error) {
	count := 0
	for _, e := range v.entries {
		switch {
		case e == replacing:
		case e.isLive() || e.awaitsSigner():
			count++
		case len(e.book.Load().Open) == 0 && (oldest == nil || e.Since.Before(oldest.Since)):
			oldest = e
		}
	}
	switch full := len(v.entries) >= maxVersions; {
	case count >= schedules.Max, full && oldest == nil:
		return nil, call.Errorf(call.TooMany, "the limit of %d schedules has been reached; see: dominion schedule "+
			"remove",
			schedules.Max)
	case full:
		return oldest, nil
	}
	return nil, nil
}

// draft is a private copy of the versions while they are changed. See Keeper.change and Keeper.grant.
type draft struct {
	*core.Core
	versions
	records []*auditpb.Record // records go on the audit log with the change.
	isInRun func(*entry) bool
}

// addEntry adds a copy of an entry, and returns that.
func (d *draft) addEntry(e entry) *entry {
	e.setLease(d.Trust.Root(), e.Lease)
	d.entries = append(d.entries, &e)
	slices.SortFunc(d.entries, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Serial, b.Serial))
	})
	return &e
}

func (d *draft) removeEntry(e *entry) {
	d.entries = slices.DeleteFunc(d.entries, func(other *entry) bool { return other == e })
}

func (d *draft) addRecord(actor, action string, e *entry, detail string) {
	record := &auditpb.Record{Actor: actor, Action: action, Subject: "schedule/" + e.Name, Detail: detail}
	d.records = append(d.records, record)
}

// moveEntry is entry.moveTo for a version that machines may be running. Its steps stay until those runs are over.
func (d *draft) moveEntry(e *entry, state string) (hasMoved bool) {
	before := *e
	hasMoved = e.moveTo(state)
	if before.list != nil && e.list == nil && d.isInRun(&before) {
		e.Kept, e.list = before.findSteps(), before.list
	}
	return hasMoved
}

// endEntry is moveEntry with an audit record.
func (d *draft) endEntry(e *entry, state, actor string) {
	if d.moveEntry(e, state) {
		d.addRecord(actor, "schedule.end", e, state)
	}
}
