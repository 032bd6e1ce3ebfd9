package targets

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
	"dominion/internal/store"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
)

const judgeTime = 10 * time.Second // timeout for judging all machines by one condition

// Verdicts are the results of a condition.
type Verdicts struct {
	Fit      []string // These machines satisfy it. They are sorted.
	Unjudged []string // It cannot be evaluated for these. They are sorted.
	Packages where.SeenPackages
	Doubts   where.Doubts

	// TooCostly has those of Unjudged for which the condition has passed its limit.
	TooCostly []string
}

// Judge evaluates a condition for names, which is sorted. members holds the groups that the condition names.
// above has the labels from the overlords above, which win over those that were set here. Nil stands for those of the
// copy.
func (tr *Resolver) Judge(
	ctx context.Context, cond *where.Expr, names []string, members map[string][]string, above map[string]label.Set,
) (Verdicts, error) {
	const late = "--where: checking %d machines took longer than %s; use a simpler condition, or name fewer machines"
	ctx, cancel := context.WithTimeoutCause(ctx, judgeTime, call.Errorf(call.TooMany, late, len(names), judgeTime))
	defer cancel()
	groups, err := tr.groupsByMachine(ctx, cond, names, members)
	if err != nil {
		return Verdicts{}, err
	}
	if above == nil {
		above = tr.findLabelsAbove(cond, names)
	}
	v := Verdicts{Packages: make(where.SeenPackages), Doubts: make(where.Doubts)}
	packages, err := tr.readPackages(ctx, cond, names, v.Packages)
	if err != nil {
		return Verdicts{}, await.OrCause(ctx, fmt.Errorf("read the inventory: %w", err))
	}
	left := make(map[string]bool, len(names))
	for _, n := range names {
		left[n] = true
	}
	sieve := cond.NewSieve()
	take := func(m where.Machine) error {
		delete(left, m.Name)
		m.Groups, m.Packages = groups[m.Name], packages[m.Name]
		m.Labels = label.Merge(tr.Storage.Labels.Of(m.Name), above[m.Name])
		verdict, err := sieve.Judge(ctx, m)
		if errors.Is(verdict.Lacks, where.ErrTooCostly) {
			v.TooCostly = append(v.TooCostly, m.Name)
		}
		if verdict.Lacks != nil {
			v.Unjudged = append(v.Unjudged, m.Name)
		} else if verdict.Matches {
			v.Fit = append(v.Fit, m.Name)
		}
		for _, doubt := range verdict.Doubts {
			v.Doubts.Add(doubt, m.Name)
		}
		return err
	}
	for m, err := range tr.readFacts(ctx, cond, names) {
		if err != nil {
			return Verdicts{}, await.OrCause(ctx, fmt.Errorf("read the facts: %w", err))
		}
		if !left[m.Name] {
			continue
		}
		if err := take(where.Machine{Name: m.Name, Facts: m.Facts}); err != nil {
			return Verdicts{}, err
		}
	}
	own := tr.Fleet.Names()
	for _, name := range names {
		if !left[name] { // It has stored facts.
			continue
		}
		_, isOwn := slices.BinarySearch(own, name)
		if err := take(where.Machine{Name: name, Elsewhere: !isOwn}); err != nil {
			return Verdicts{}, err
		}
	}
	slices.Sort(v.Fit)
	slices.Sort(v.Unjudged)
	return v, nil
}

// refuseCostly fails if a condition has passed its limit for some machines.
func refuseCostly(machines []string) error {
	if len(machines) == 0 {
		return nil
	}
	return call.Errorf(call.Invalid, "--where: for %s, %v", slices.Min(machines), where.ErrTooCostly)
}

// readPackages returns the packages that a condition names, for the machines whose inventory is known.
func (tr *Resolver) readPackages(
	ctx context.Context, cond *where.Expr, machines []string, seen where.SeenPackages,
) (map[string]*where.Packages, error) {
	out := make(map[string]*where.Packages)
	names, asOf := cond.Packages()
	if len(names) == 0 {
		return out, nil
	}
	isNamed := func(name string) bool { return slices.Contains(names, name) }
	states, err := tr.Inventories.Read(ctx, machines, inventory.Packages, isNamed, apipb.Millis(asOf))
	if err != nil {
		return nil, err
	}
	sources, err := tr.Inventories.Read(ctx, machines, inventory.Sources, isNamed, apipb.Millis(asOf))
	if err != nil {
		return nil, err
	}

	for machine, s := range states {
		if s.Unknown == "" {
			out[machine] = &where.Packages{
				Versions: s.Items, Scheme: s.Scheme,
				Sources: sources[machine].Items, KnowsSources: sources[machine].Unknown == "",
			}
			seen.Note(out[machine])
		}
	}
	return out, nil
}

// readFacts yields at least the stored facts of some machines, or none if the condition needs none.
func (tr *Resolver) readFacts(
	ctx context.Context, cond *where.Expr, names []string,
) iter.Seq2[store.MachineFacts, error] {
	if !cond.ReadsFacts() || len(names) == 0 {
		return func(func(store.MachineFacts, error) bool) {}
	}
	return tr.Storage.DB.Facts(ctx, names...)
}

// groupsByMachine returns each machine's groups, limited to those that the condition uses.
func (tr *Resolver) groupsByMachine(
	ctx context.Context, cond *where.Expr, names []string, members map[string][]string,
) (map[string][]string, error) {
	if _, all := cond.Groups(); all {
		groups, err := tr.ListOwnGroups(ctx, names)
		if err != nil {
			return nil, err
		}
		maps.Copy(groups, members)
		members = groups
	}
	return nameset.Invert(members), nil
}
