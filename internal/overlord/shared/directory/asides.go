package directory

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// Aside has marks of a machine from another route, a former site, or another name. They can only exclude it.
type Aside struct {
	session.Marks

	via        string // via is the author's path, and is empty for this overlord and those above.
	isLive     bool   // isLive reports whether the author still has the machine.
	isUnproven bool   // isUnproven reports whether the author's branch has yet to prove that.
}

// ownMarks reads what this overlord itself says of names.
type ownMarks struct {
	find     func(name string) session.Marks
	isPinned func(name string) bool
	author   storage.Author
}

func (k *Keeper) readOwnMarks() ownMarks {
	s := k.storage
	periods := sync.OnceValue(s.Maintenance().Own().SelectOpen)
	find := func(name string) session.Marks {
		return session.Marks{
			Author: k.config.Name, Labels: s.Labels.Of(name), Groups: s.ListGroupsOf(name),
			Maintenance: EncodePeriods(periods()[name]),
		}
	}
	return ownMarks{find: find, isPinned: s.IsPinned, author: s}
}

// SetRecords replaces the records of the sub-overlord at a path, or deletes them for nil.
func (k *Keeper) SetRecords(via string, r *Records) {
	k.editRecords(func(next *Directory) {
		if !nameset.Contains(next.sitePaths, via) {
			return
		}
		next.records = maps.Collect(maps.All(next.records))
		next.records[via] = r
		if r == nil {
			delete(next.records, via)
		}
	})
}

// SetOwnKeys takes the fingerprints of the own machines, by name.
func (k *Keeper) SetOwnKeys(keys map[string]string) {
	if maps.Equal(k.Last().ownKeys, keys) {
		return
	}
	k.editRecords(func(next *Directory) {
		k.keys.update("", next.ownKeys, keys)
		next.ownKeys = keys
	})
}

// SetRevocations takes the list in force.
func (k *Keeper) SetRevocations(list *pki.RevocationList) {
	k.mu.Lock()
	isNew := k.revoked != list
	k.revoked = list
	k.mu.Unlock()
	if isNew && len(k.Last().kept) > 0 {
		k.editRecords(func(*Directory) {})
	}
}

// editRecords publishes a change of marks. No decision about a name rests on them, so the rest of the directory stays.
// edit must replace the maps that it changes.
func (k *Keeper) editRecords(edit func(next *Directory)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := k.Last()
	next := *last
	edit(&next)
	k.finishLocked(last, &next)
}

// finishLocked follows the changes of the sites' records, derives the asides, and publishes the directory.
func (k *Keeper) finishLocked(last, next *Directory) *Directory {
	own := k.readOwnMarks()
	next.kept = maps.Collect(maps.All(next.kept))
	next.former = maps.Collect(maps.All(next.former))
	next.late = maps.Collect(maps.All(next.late))

	for via, old := range last.records {
		now := next.records[via]
		if now != old && k.isTop {
			next.keepLost(old, now, own.isPinned)
		}
		if now == nil {
			k.keys.update(via, old.keys, nil)
		}
		if k.isTop && !nameset.Contains(next.sitePaths, via) {
			next.former[path.Base(via)] = old
		}
	}
	for via, now := range next.records {
		if old := cmp.Or(last.records[via], new(Records)); now != old {
			next.noteLateClaims(old, now, k.keys)
			k.keys.update(via, old.keys, now.keys)
			delete(next.former, path.Base(via))
		}
	}

	next.sweepKept(own, k.revoked)
	next.sweepLateClaims(k.keys)
	next.asides = next.findAsides(own, next.findOtherNames(k.keys, k.storage.Renames()))
	k.last.Store(next)
	k.storage.SetForeignMaintenance(next.collectForeignPeriods())
	k.onChange()
	return next
}

// abandonTime is how long a rename may keep both names before its new one counts as another machine's.
const abandonTime = time.Hour

// findOtherNames returns, by name, the other names that a machine has or had.
func (d *Directory) findOtherNames(keys keyIndex, renames []storage.Rename) map[string][]string {
	others := make(map[string][]string)
	for _, r := range renames {
		isOverdue := d.Names.Has(r.Old) && time.Since(r.At) > abandonTime
		isAbandoned := r.Stage == storage.RenameDropped || isOverdue
		isUnfinished := r.Stage != storage.RenameDone && !isAbandoned
		if d.Names.Has(r.New) && (isUnfinished || d.AwaitsCopy(r.New)) {
			others[r.New] = append(others[r.New], r.Old)
		}
	}

	link := func(m, other Machine) {
		isInATree := m.Via != "" || other.Via != ""
		if m.Name != other.Name && isInATree && !d.isUnproven(other) {
			others[m.Name] = append(others[m.Name], other.Name)
		}
	}
	for key := range keys.shared {
		for _, m := range keys.places[key] {
			for _, other := range keys.places[key] {
				link(m, other)
			}
		}
	}
	for _, row := range d.kept {
		for _, m := range keys.places[row.Key] {
			// A branch can make up the keys of its former machines.
			if m.Branch() == findBranch(row.Via) || d.late[path.Join(m.Branch(), m.Name)].IsProven {
				link(m, Machine{Name: row.Name, Via: row.Via})
			}
		}
	}
	return others
}

// findAsides returns the asides by machine.
func (d *Directory) findAsides(own ownMarks, otherNames map[string][]string) map[string][]Aside {
	names := slices.Concat(slices.Collect(maps.Keys(d.kept)), slices.Collect(maps.Keys(otherNames)))
	for _, m := range slices.Concat(d.shared, d.refused) {
		names = append(names, m.Name)
	}

	all := make(map[string][]Aside)
	for _, name := range nameset.Sort(names) {
		places := d.listSharingPlaces(name)
		isOnTheOnlyRoute := func(a Aside) bool { return a.isLive && (a.via == "" || len(places) < 2) }
		asides := slices.DeleteFunc(d.listAllMarks(own, name, places), isOnTheOnlyRoute)
		for _, other := range nameset.Sort(otherNames[name]) {
			more := d.listAllMarks(own, other, d.listSharingPlaces(other))
			if copied := d.Copy.findRecord(other); copied != nil {
				more = appendAsides(more, Aside{}, copied.Aside...)
			}
			for _, a := range more {
				a.isLive = a.isLive && findBranch(a.via) != d.findMainBranch(name)
				asides = append(asides, a)
			}
		}
		if len(asides) > 0 {
			all[name] = asides
		}
	}
	return all
}

// findMainBranch returns the branch through which orders reach a machine.
func (d *Directory) findMainBranch(name string) string {
	if places := d.Find(name); len(places) > 0 {
		return places[0].Branch()
	}
	return ""
}

// listSharingPlaces returns the places of one machine: the accepted ones, and those that have proven their claim.
func (d *Directory) listSharingPlaces(name string) []Machine {
	if d.Conflicts.Has(name) {
		return nil
	}
	places := slices.Clone(d.Find(name))
	for _, m := range d.refused.find(name) {
		if d.late[path.Join(m.Branch(), name)].IsProven {
			places = append(places, m)
		}
	}
	return places
}

// listAllMarks returns what any overlord says or has said of a name. It leaves out each label that an overlord above
// its author overrides.
func (d *Directory) listAllMarks(own ownMarks, name string, places []Machine) (all []Aside) {
	if copied := d.Copy.findRecord(name); copied != nil {
		all = appendAsides(all, Aside{isLive: true}, copied.Above...)
	}
	all = appendAsides(all, Aside{isLive: true}, own.find(name))
	for _, m := range places {
		for _, w := range d.ListWords(m.Via) {
			record, _ := w.FindRecord(name)
			if !slices.ContainsFunc(all, func(a Aside) bool { return a.via == w.Path }) {
				model := Aside{via: w.Path, isLive: true, isUnproven: d.isUnproven(m)}
				all = appendAsides(all, model, record.ToMarks(w.Site))
			}
		}
	}
	if row := d.kept[name]; row != nil {
		for _, m := range row.Marks {
			all = appendAsides(all, Aside{via: m.Via}, m.Marks)
		}
	}

	for i, low := range all {
		all[i].Labels = maps.Clone(low.Labels)
		for _, high := range all {
			isAbove := low.via != "" && (high.via == "" || strings.HasPrefix(low.via, high.via+"/"))
			maps.DeleteFunc(all[i].Labels, func(key, _ string) bool { return isAbove && high.Labels[key] != "" })
		}
	}
	return all
}

// appendAsides appends the marks that say anything, each like a model.
func appendAsides(all []Aside, model Aside, marks ...session.Marks) []Aside {
	for _, model.Marks = range marks {
		if !model.IsEmpty() {
			all = append(all, model)
		}
	}
	return all
}

func (d *Directory) collectForeignPeriods() maintenance.Table {
	periods := make(maintenance.Table)
	if d.Copy != nil {
		periods = maps.Clone(d.Copy.periods)
		maps.DeleteFunc(periods, func(name string, _ []maintenance.Period) bool {
			return d.Copy.findRecord(name).SinceMs != d.FindSinceMs(name)
		})
	}
	for name, asides := range d.asides {
		for _, a := range asides {
			addPeriods(periods, name, a.Marks)
		}
	}
	return periods
}

// HasForeignMarks reports whether marks can count that are neither this overlord's nor those of a route below it.
func (d *Directory) HasForeignMarks() bool { return d.Copy != nil || len(d.asides) > 0 }

// ListAsideGroups returns the static groups that asides name. Their authors may have gone.
func (d *Directory) ListAsideGroups() (groups []string) {
	if d.Copy != nil {
		groups = slices.Clip(d.Copy.asideGroups)
	}
	for _, asides := range d.asides {
		for _, a := range asides {
			groups = append(groups, a.Groups...)
		}
	}
	return nameset.Of(groups...).List()
}

// ListAsides returns the marks that can only exclude a machine.
func (d *Directory) ListAsides(name string) []session.Marks {
	record, _ := d.FindAbove(name)
	all := slices.Clip(record.Aside)
	for _, a := range d.asides[name] {
		all = append(all, a.Marks)
	}
	return all
}
