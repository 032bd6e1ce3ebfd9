package directory

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"dominion/api/auditpb"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

// A site's records are only a mirror of what it says now. The top keeps each mark that leaves a mirror without an
// operator's deletion: its machine has moved, or its site has gone or has lost it. Such a mark still excludes.

// keptRecord has what the top keeps of one machine. It never changes.
type keptRecord struct {
	Name  string      `json:"name"`
	Key   string      `json:"key,omitempty"` // Key is the machine's last one, if that is known.
	Via   string      `json:"via"`           // Via is its last place.
	Marks []keptMarks `json:"marks,omitempty"`
}

// keptMarks has the marks of one author.
type keptMarks struct {
	session.Marks
	Via string `json:"via"` // Via is the author's path. It is empty for the marks that a restore of the top has lost.
	// HasOutlived reports whether the machine has been seen since. Its removal is then not that of the author.
	HasOutlived bool `json:"outlived,omitempty"`
}

// findName allows a row that a damaged store has as null.
func (r *keptRecord) findName() string {
	if r == nil {
		return ""
	}
	return r.Name
}

// subtractMarks returns the marks of m that other lacks, without the maintenances that are over.
func subtractMarks(m, other session.Marks) session.Marks {
	rest := session.Marks{Author: m.Author, Labels: maps.Clone(m.Labels), Groups: nameset.Subtract(m.Groups, other.Groups)}
	maps.DeleteFunc(rest.Labels, func(key, value string) bool { return other.Labels[key] == value })
	for _, p := range m.Maintenance {
		covers := func(o session.MapMaintenance) bool {
			return o.UntilMs >= p.UntilMs && (o.HasBegun || o.SinceMs <= p.SinceMs)
		}
		if p.UntilMs > time.Now().UnixMilli() && !slices.ContainsFunc(other.Maintenance, covers) {
			rest.Maintenance = append(rest.Maintenance, p)
		}
	}
	return rest
}

// withMarks returns a record, which may be nil, with more marks of an author.
func (r *keptRecord) withMarks(name string, more keptMarks) *keptRecord {
	next := &keptRecord{Name: name, Via: more.Via}
	if r != nil {
		*next = *r
	}
	for _, m := range next.Marks {
		if m.Via == more.Via {
			more.Marks = subtractMarks(more.Marks, m.Marks)
		}
	}
	if !more.IsEmpty() {
		next.Marks = append(slices.Clip(next.Marks), more)
	}
	return next
}

// keepLost keeps what the records of a site lose. next is nil if the site has gone. d.kept must be a copy.
func (d *Directory) keepLost(old, next *Records, isPinned func(name string) bool) {
	if next == nil {
		next = new(Records)
	}
	for name, record := range old.machines {
		now := next.machines[name]
		isDeleted := now != nil && next.isComplete
		if now == record || isDeleted || record.IsEphemeral() { // The successor of an ephemeral machine starts empty.
			continue
		}

		lost := record.ToMarks(path.Base(old.Via))
		if now != nil {
			lost = subtractMarks(lost, now.ToMarks(""))
		}
		hasLeft := now == nil && old.keys[name] != ""
		needsKey := hasLeft && (d.kept[name] != nil || isPinned(name))
		if lost.IsEmpty() && !needsKey {
			continue
		}
		row := d.kept[name].withMarks(name, keptMarks{Marks: lost, Via: old.Via, HasOutlived: now != nil})
		if hasLeft {
			row.Key = old.keys[name]
			row.Via = old.Via
		}
		d.kept[name] = row
	}
}

// sweepKept drops the marks that their author has again, and those of a machine that it has revoked. d.kept must be a
// copy.
func (d *Directory) sweepKept(own ownMarks, revoked *pki.RevocationList) {
	revokedNames := sync.OnceValue(func() nameset.Set { return listRevokedMachines(revoked) })
	for name, row := range d.kept {
		_, isRevoked := revoked.FindKey(row.Key)
		isSeen := d.isClaimed(name) && (row.Key == "" || slices.Contains(d.ListKeys(name), row.Key))
		if row.Key == "" && !isSeen {
			isRevoked = revokedNames().Has(name)
		}
		hasMoved := isSeen && !d.isAt(name, row.Via)

		next := *row
		next.Marks = nil
		for _, m := range row.Marks {
			if isRevoked && !m.HasOutlived {
				continue
			}
			m.HasOutlived = m.HasOutlived || hasMoved
			m.Marks = subtractMarks(m.Marks, d.findPresentMarks(own, m.Author, name))
			if !m.IsEmpty() {
				next.Marks = append(next.Marks, m)
			}
		}

		awaitsMachine := !d.Names.Has(name) && !isRevoked && own.isPinned(name)
		switch {
		case len(next.Marks) == 0 && !awaitsMachine:
			delete(d.kept, name)
		case !slices.EqualFunc(row.Marks, next.Marks, keptMarks.isAsLarge):
			d.kept[name] = &next
		}
	}
}

// isAsLarge compares marks with a part of them.
func (m keptMarks) isAsLarge(part keptMarks) bool {
	return m.HasOutlived == part.HasOutlived && measureMarks(m.Marks) == measureMarks(part.Marks)
}

// isAt reports whether the overlord at a path has a machine, by its last word.
func (d *Directory) isAt(name, via string) bool { return d.sites[via].Machines.Has(name) }

// findPresentMarks returns what an author says of a machine, if it is this overlord or on a route.
func (d *Directory) findPresentMarks(own ownMarks, author, name string) session.Marks {
	if author == d.self {
		return own.find(name)
	}
	for _, m := range d.Find(name) {
		for _, w := range d.ListWords(m.Via) {
			if record, _ := w.FindRecord(name); w.Site == author {
				return record.ToMarks(author)
			}
		}
	}
	return session.Marks{}
}

// listRevokedMachines serves the machines whose keys are not known, because their site reports none.
func listRevokedMachines(list *pki.RevocationList) nameset.Set {
	var names []string
	for _, e := range list.Entries() {
		if id, err := pki.ParseIdentity(e.Identity); err == nil && id.Role == pki.Minion {
			names = append(names, id.Name)
		}
	}
	return nameset.Of(names...)
}

// HasKept reports whether a name has marks that only the top keeps.
func (d *Directory) HasKept(name string) bool {
	return d.kept[name] != nil && len(d.kept[name].Marks) > 0
}

// ListKept returns the sorted names for which HasKept is true.
func (d *Directory) ListKept() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.kept)), func(name string) bool { return !d.HasKept(name) })
}

// DropKept deletes the kept marks of some machines that pick returns, and stores and audits that. It returns the
// machines that have lost any. A dry run only does the latter.
func (k *Keeper) DropKept(
	ctx context.Context, actor string, names []string, isDryRun bool, pick func(name string, m session.Marks) session.Marks,
) (changed []string, _ error) {
	drop := func(kept map[string]*keptRecord) {
		changed = nil
		for _, name := range names {
			if row, hasChanged := kept[name].without(pick); hasChanged {
				kept[name] = row
				changed = append(changed, name)
			}
		}
	}
	drop(maps.Clone(k.Last().kept))
	if isDryRun || len(changed) == 0 {
		return changed, nil
	}

	record := &auditpb.Record{
		Actor: actor, Action: "marks.drop", Subject: truncate.Marked(target.Fold(changed), maxAuditedNames),
		Detail: "labels, groups or maintenances from former sites",
	}
	if err := k.storage.Record(ctx, record); err != nil {
		return nil, err
	}
	k.editRecords(func(next *Directory) {
		next.kept = maps.Clone(next.kept)
		drop(next.kept)
	})
	return changed, k.Settle(ctx, time.Time{})
}

const maxAuditedNames = 4000 // It counts bytes.

// without returns a record, which may be nil, without the marks that pick returns.
func (r *keptRecord) without(pick func(string, session.Marks) session.Marks) (_ *keptRecord, hasChanged bool) {
	if r == nil {
		return nil, false
	}
	next := *r
	next.Marks = slices.Clone(r.Marks)
	for i, m := range r.Marks {
		picked := pick(r.Name, m.Marks)
		next.Marks[i].Marks = subtractMarks(m.Marks, picked)
		hasChanged = hasChanged || !picked.IsEmpty()
	}
	return &next, hasChanged
}

// ForgetKept is the hook for machines and sites that an operator has removed here.
func (k *Keeper) ForgetKept(ctx context.Context, c Change) error {
	k.Now() // The records of a removed site are no longer those of a live one.
	k.editRecords(func(next *Directory) {
		next.former = maps.Clone(next.former)
		maps.DeleteFunc(next.former, func(site string, _ *Records) bool { return c.Names.Has(site) })
	})
	_, err := k.DropKept(ctx, c.Actor, c.Names.List(), false, func(_ string, m session.Marks) session.Marks { return m })
	return err
}

// RenameKept is the hook that hands the kept marks of a machine to its new name.
func (k *Keeper) RenameKept(ctx context.Context, c Change) error {
	k.editRecords(func(next *Directory) {
		for _, old := range c.Names.List() {
			if !next.HasKept(old) {
				continue
			}
			next.kept = maps.Clone(next.kept)
			for _, m := range next.kept[old].Marks {
				m.HasOutlived = true
				next.kept[c.NewName] = next.kept[c.NewName].withMarks(c.NewName, m)
			}
			delete(next.kept, old)
		}
	})
	return k.Settle(ctx, time.Time{})
}

// FindOwnRecords returns what the top has last heard from the site at a path, also at an earlier place, or nil.
// isSure is false while the directory does not have that site at this path alone.
func (d *Directory) FindOwnRecords(via string) (_ *Records, isSure bool) {
	name := path.Base(via)
	if r := d.records[via]; r != nil {
		return r, true
	}
	isAwaitedElsewhere := d.Awaited.Has(name) && slices.ContainsFunc(d.sitePaths, func(other string) bool {
		return other != via && path.Base(other) == name
	})
	if d.former[name] == nil {
		return nil, !isAwaitedElsewhere
	}
	return d.former[name], nameset.Contains(d.sitePaths, via) && len(d.Find(name)) == 1
}

// findLostMarks returns, by machine, the marks in a direct sub-overlord's copy that a restore of the top has lost. It
// takes only those of permanent machines that no other branch has, and the top's own machines in dynamic groups.
func (d *Directory) findLostMarks(own ownMarks, branch string, c *Copy) map[string][]session.Marks {
	lost := make(map[string][]session.Marks)
	isInBranch := func(m Machine) bool { return m.Branch() == branch }
	for name, record := range c.machines {
		places := d.Find(name)
		if isElsewhere := len(places) > 0 && !slices.ContainsFunc(places, isInBranch); isElsewhere || record.IsEphemeral() {
			continue
		}
		dynamic := session.Marks{Author: d.self, Groups: d.listLostDynamicGroups(own, c, name)}
		for _, m := range slices.Concat(record.copied.Above, record.copied.Aside, []session.Marks{dynamic}) {
			m = subtractMarks(m, d.findPresentMarks(own, m.Author, name))
			for _, a := range d.asides[name] {
				if a.Author == m.Author {
					m = subtractMarks(m, a.Marks)
				}
			}
			if !m.IsEmpty() {
				lost[name] = append(lost[name], m)
			}
		}
	}
	for _, name := range d.own.List() {
		m := session.Marks{Author: d.self, Groups: d.listLostDynamicGroups(own, c, name)}
		if !m.IsEmpty() && !d.Hosts.Has(name) {
			lost[name] = append(lost[name], m)
		}
	}
	return lost
}

// listLostDynamicGroups returns the top's dynamic groups that have a machine by their definition in a copy, but not by
// the restored one.
func (d *Directory) listLostDynamicGroups(own ownMarks, c *Copy, name string) (groups []string) {
	top := c.Levels[0]
	var labels label.Set
	if places := d.Find(name); len(places) > 0 {
		labels, _ = d.ListWords(places[0].Via).FindLabels(name)
	}
	labels = label.Merge(label.Merge(labels, own.author.LabelsOf(name)), top.LabelsOf(name))
	isMember := func(a storage.Author, group string) bool {
		members, _ := storage.TrustedMembers(withLabels{a, labels}, group, []string{name})
		return len(members) > 0
	}

	for group, definition := range top.Groups {
		restored := own.author.LiveGroup(group)
		isSame := restored != nil && restored.Live == definition.Target && restored.Where == definition.Where
		if definition.Target != "" && !isSame && isMember(top, group) && !isMember(own.author, group) {
			groups = append(groups, group)
		}
	}
	return nameset.Sort(groups)
}

// withLabels is an author that gives every machine the same labels.
type withLabels struct {
	storage.Author
	labels label.Set
}

// LabelsOf implements storage.Author.
func (a withLabels) LabelsOf(string) label.Set { return a.labels }

// ListLostMarks returns the machines for which KeepCopied would keep something.
func (k *Keeper) ListLostMarks(branch string, c *Copy) []string {
	return slices.Collect(maps.Keys(k.Last().findLostMarks(k.readOwnMarks(), branch, c)))
}

// KeepCopied keeps the marks in a direct sub-overlord's copy that a restore of the top has lost. Settle stores them.
func (k *Keeper) KeepCopied(branch string, c *Copy) {
	k.editRecords(func(next *Directory) {
		next.kept = maps.Collect(maps.All(next.kept))
		for name, lost := range next.findLostMarks(k.readOwnMarks(), branch, c) {
			for _, m := range lost {
				row := next.kept[name].withMarks(name, keptMarks{Marks: m, HasOutlived: true})
				row.Via = cmp.Or(row.Via, branch)
				next.kept[name] = row
			}
		}
	})
}
