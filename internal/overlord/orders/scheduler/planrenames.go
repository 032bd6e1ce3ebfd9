package scheduler

import (
	"maps"
	"slices"

	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

// collectRenames lets the reported slots follow a machine to its new name. A sub-overlord's word counts for no name
// that another peer has.
func (p *plan) collectRenames() {
	for _, r := range p.ownRenames {
		if r.Stage == storage.RenameCarried || r.Stage == storage.RenameDone {
			p.renames = append(p.renames, schedules.Rename{Old: r.Old, New: r.New, At: r.At.UTC()})
		}
	}

	for _, sub := range p.Subs {
		isIts := func(name string) bool { return p.via[name] == "" || p.via[name] == sub }
		for _, r := range p.receipts[sub].Renames {
			if r.IsValid() && isIts(r.Old) && isIts(r.New) && r.At.Sub(p.Time) < call.Tolerance {
				p.renames = append(p.renames, r)
			}
		}
	}
	slices.SortStableFunc(p.renames, func(a, b schedules.Rename) int { return a.At.Compare(b.At) })

	p.formerNames = make(map[string][]schedules.Rename)
	for _, r := range p.listRenames() {
		p.formerNames[r.New] = append(slices.Clone(p.formerNames[r.Old]), r)
	}
}

// listRenames returns the newest renames of the whole subtree, for the parent.
func (p *plan) listRenames() []schedules.Rename {
	return p.renames[max(0, len(p.renames)-schedules.MaxRenames):]
}

// listRenamedOut returns the sorted machines that renames have taken out of a schedule since it was signed, and
// that a new signature would not bring back.
func (p *plan) listRenamedOut(e *entry) []string {
	if !e.isLive() {
		return nil
	}

	hadIt := make(map[string]bool)
	for _, r := range p.renames {
		if r.At.After(e.Since) && (hadIt[r.Old] || e.Names(r.Old)) {
			delete(hadIt, r.Old)
			hadIt[r.New] = true
		}
	}
	return filter(slices.Sorted(maps.Keys(hadIt)), func(name string) bool {
		return p.via[name] != "" && !e.Names(name) && !nameset.Contains(e.comparison.Load().gains, name)
	})
}
