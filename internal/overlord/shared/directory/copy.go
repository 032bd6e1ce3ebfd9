package directory

import (
	"maps"
	"path"
	"slices"
	"sync"

	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
)

// Copy is what the overlords above say of this overlord's branch. It never changes.
type Copy struct {
	*Records
	Levels []*Level // Levels has the top first.

	periods     maintenance.Table
	asideGroups []string
}

// SharesMachines reports whether a site of another branch may also reach some machines of a copy, which may be nil.
func (c *Copy) SharesMachines() bool { return c != nil && c.Catalogue.SharesMachines }

// Level is one of the overlords above. It is a storage.Author.
type Level struct {
	session.Level

	groups   *Records // groups has only the catalogue.
	machines map[string]*Record
	members  func() map[string][]string // members has the static groups.
}

// NewCopy indexes the records from the parent. It reuses the compiled groups of last, which may be nil.
func NewCopy(r *Records, last *Copy) (*Copy, error) {
	above := r.Catalogue.Above
	if len(above) == 0 || len(above) > call.MaxHops {
		return nil, errMalformed("it names %d overlords above", len(above))
	}

	c := &Copy{Records: r, periods: make(maintenance.Table)}
	for i, level := range above {
		l := &Level{Level: level, groups: new(Records), machines: r.machines}
		l.members = sync.OnceValue(l.collectMembers)
		hasSameGroups := last != nil && i < len(last.Levels) && maps.Equal(last.Levels[i].Groups, l.Groups)
		if hasSameGroups {
			l.groups = last.Levels[i].groups
		} else if err := l.groups.setCatalogue(level.GroupCatalogue); err != nil {
			return nil, err
		}
		c.Levels = append(c.Levels, l)
	}
	for name, record := range r.machines {
		addPeriods(c.periods, name, record.copied.Above...)
		addPeriods(c.periods, name, record.copied.Aside...)
		for _, m := range record.copied.Aside {
			c.asideGroups = append(c.asideGroups, m.Groups...)
		}
	}
	c.asideGroups = nameset.Sort(c.asideGroups)
	return c, nil
}

func addPeriods(t maintenance.Table, machine string, all ...session.Marks) {
	for _, m := range all {
		for _, encoded := range m.Maintenance {
			if p := DecodePeriod(encoded, m.Author); !slices.Contains(t[machine], p) {
				t[machine] = append(slices.Clip(t[machine]), p)
			}
		}
	}
}

// ListPolicyOwners returns the overlords above that have a policy. Here and in the next two methods, c may be nil.
func (c *Copy) ListPolicyOwners() (names []string) {
	for _, l := range c.ListLevels() {
		if len(l.Policies) > 0 {
			names = append(names, l.Name)
		}
	}
	return names
}

// ListLevels returns the overlords above.
func (c *Copy) ListLevels() []*Level {
	if c == nil {
		return nil
	}
	return c.Levels
}

func (c *Copy) findRecord(name string) *session.MachineRecord {
	if c == nil || c.machines[name] == nil {
		return nil
	}
	return c.machines[name].copied
}

// ListChanged returns the machines whose records differ from those of an earlier copy, which may be nil.
func (c *Copy) ListChanged(last *Copy) (names []string) {
	for name, record := range c.machines {
		if record.copied != last.findRecord(name) {
			names = append(names, name)
		}
	}
	return names
}

func (l *Level) findMarks(r *Record) session.Marks {
	if r != nil {
		for _, m := range r.copied.Above {
			if m.Author == l.Name {
				return m
			}
		}
	}
	return session.Marks{}
}

func (l *Level) collectMembers() map[string][]string {
	members := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(l.machines)) {
		for _, group := range l.findMarks(l.machines[name]).Groups {
			members[group] = append(members[group], name)
		}
	}
	return members
}

// Group implements storage.Author.
func (l *Level) Group(name string) (members []string, ok bool) {
	if definition, exists := l.Groups[name]; !exists || definition.Target != "" {
		return nil, false
	}
	return l.members()[name], true
}

// LiveGroup implements storage.Author.
func (l *Level) LiveGroup(name string) *storage.LiveGroup { return l.groups.FindDynamicGroup(name) }

// LabelsOf implements storage.Author.
func (l *Level) LabelsOf(machine string) label.Set { return l.findMarks(l.machines[machine]).Labels }

// FindAbove returns what the copy has of a machine. isKnown is false if the record has not arrived, is that of a
// predecessor, or is partial. Without a copy, nothing is missing.
func (d *Directory) FindAbove(name string) (_ session.MachineRecord, isKnown bool) {
	record := d.Copy.findRecord(name)
	if record == nil || record.SinceMs != d.FindSinceMs(name) {
		return session.MachineRecord{}, d.Copy == nil
	}
	return *record, !record.IsPartial
}

func (d *Directory) isClaimed(name string) bool {
	return d.Names.Has(name) || len(d.refused.find(name)) > 0
}

// AwaitsCopy reports whether a machine is newer than the copy.
func (d *Directory) AwaitsCopy(name string) bool {
	record, isKnown := d.FindAbove(name)
	return !isKnown && !record.IsPartial
}

// FindLabelsAbove returns the labels that the overlords above give a machine. The higher one wins.
func (d *Directory) FindLabelsAbove(name string) (labels label.Set) {
	if d.Copy == nil {
		return nil
	}
	record, _ := d.FindAbove(name)
	for _, m := range record.Above {
		labels = label.Merge(m.Labels, labels)
	}
	return labels
}

// SetCopy puts a copy in force.
func (k *Keeper) SetCopy(c *Copy) {
	last := k.Last().Copy
	k.editRecords(func(next *Directory) { next.Copy = c })
	k.storage.DB.ChangedMachines.Add(c.ListChanged(last)...) // Dynamic groups read their labels.
}

// FindRecordFor returns the record that a direct sub-overlord gets of a machine in its branch, without the marks of
// this overlord itself. isTrusted reports whether it may have those.
func (d *Directory) FindRecordFor(branch, name string) (record session.MachineRecord, isTrusted bool) {
	isInBranch := func(m Machine) bool { return m.Branch() == branch }
	claim, isLate := d.late[path.Join(branch, name)]
	if !slices.ContainsFunc(d.Find(name), isInBranch) && !claim.IsProven {
		return session.MachineRecord{SinceMs: d.findSinceIn(branch, name), IsPartial: true}, false
	}

	record, isKnown := d.FindAbove(name)
	record.SinceMs = d.findSinceIn(branch, name)
	record.IsPartial = !isKnown
	for _, aside := range d.asides[name] {
		isForeign := findBranch(aside.via) != branch
		mayLearn := d.hasRecord(branch, name) && (!isLate || claim.IsProven)
		switch {
		case isForeign && aside.isLive && !mayLearn:
			record.IsPartial = true
		case aside.isUnproven:
		case isForeign || !aside.isLive: // The branch has its own marks in a newer state.
			record.Aside = append(slices.Clip(record.Aside), aside.Marks)
		}
	}
	return record, true
}

func (d *Directory) findSinceIn(branch, name string) int64 {
	for _, places := range []machines{d.accepted.find(name), d.refused.find(name)} {
		for _, m := range places {
			if m.Branch() == branch {
				return m.SinceMs
			}
		}
	}
	return 0
}

// ListBranches returns the sorted machines, accepted or not, below each direct sub-overlord.
func (d *Directory) ListBranches() map[string][]string {
	branches := make(map[string][]string)
	for _, places := range []machines{d.accepted, d.refused} {
		for _, m := range places {
			branches[m.Branch()] = append(branches[m.Branch()], m.Name)
		}
	}
	delete(branches, "")
	for branch, names := range branches {
		branches[branch] = nameset.Sort(names)
	}
	return branches
}
