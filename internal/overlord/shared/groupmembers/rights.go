package groupmembers

import (
	"context"
	"slices"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
)

// Rights is the policy.Sites of some machines. It judges by labels and static groups alone, and follows the last
// records.
type Rights struct{ f *Finder }

// NewRights returns the Rights of some machines.
func NewRights(d *directory.Directory, own storage.Author, machines []string) Rights {
	f := NewFinder(d, own, machines)
	if d.HasForeignMarks() {
		isPlain := func(name string) bool { return d.Copy == nil && len(d.ListAsides(name)) == 0 }
		here := slices.DeleteFunc(nameset.Subtract(slices.Clone(f.Machines), f.ListBelow().List()), isPlain)
		f.Routes = append(f.Routes, Route{Machines: here})
	}
	return Rights{f: f}
}

// ListMachines implements policy.Sites.
func (r Rights) ListMachines() []string {
	return r.f.selectMachines(func(Route) bool { return true }).List()
}

// FindGroup implements policy.Sites.
//
//nolint:contextcheck,nolintlint // The policy has no context, and the cost limit bounds the time.
func (r Rights) FindGroup(name string) partial.Group {
	ctx, f := context.Background(), r.f
	definitions := ListDefinitions(f.Directory, f.Own, name)
	for i, def := range definitions {
		if def.Dynamic != nil && !def.IsAbove { // An own machine that only has a second route is on no route here.
			own := nameset.Subtract(f.Machines, f.ListBelow().List())
			definitions[i].Members, _ = storage.TrustedMembers(f.Own, name, own)
		}
	}
	return f.CompleteGroup(ctx, name, definitions, f.FindGroupOfSites(ctx, name))
}

// VisitLabels implements policy.Sites.
func (r Rights) VisitLabels(visit func(machine string, labels label.Set, isComplete bool)) {
	f := r.f
	for _, route := range f.Routes {
		words := f.Directory.ListWords(route.Via)
		for _, name := range route.Machines {
			if _, isKnown := f.Directory.FindAbove(name); !isKnown {
				visit(name, nil, false)
				continue
			}
			below, isKnown := words.FindLabels(name)
			visit(name, label.Merge(below, f.findLabelsHere(name)), isKnown)
			for _, labels := range f.listOtherLabels(name) {
				visit(name, labels, isKnown)
			}
		}
	}
}
