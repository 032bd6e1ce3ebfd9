package scheduler

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/work/schedules"
)

const (
	compareEvery = time.Minute // Facts, programs with groups and sub-overlords change without a new plan.
	compareShare = 20          // Comparisons in the background take at most one part in so many of the time.
	compareWidth = 4           // So many targets are resolved at once.
)

// comparison is how a schedule's signed machines differ from those of its typed target. The names are sorted.
type comparison struct {
	gains, loses []string
	undecided    []string // undecided lack facts, or are below a sub-overlord that does not answer.
	problem      string   // problem says why the target cannot be resolved.
	isResolved   bool     // isResolved reports whether gains and loses are known.

	number    int       // number is that of the plan when the comparison began.
	at        time.Time // at is when it began.
	notBefore time.Time // notBefore is the earliest time for the next one in the background.
}

// compareDueTargets repeats the comparisons that may be out of date.
func (k *Keeper) compareDueTargets(ctx context.Context) error {
	k.compareTargets(ctx, func(e *entry) bool {
		last := e.comparison.Load()
		isStale := last.number != k.plan.Load().number || time.Since(last.at) > compareEvery
		return (e.isLive() || e.awaitsSigner()) && isStale && !time.Now().Before(last.notBefore)
	})
	return nil
}

// compareTargets resolves the typed targets of some schedules.
func (k *Keeper) compareTargets(ctx context.Context, isWanted func(*entry) bool) {
	type question struct {
		schedules.Typed
		signer string
	}
	alike, began := make(map[question][]*entry), time.Now()

	p := k.readPlan()
	for _, e := range p.entries {
		if k.Parent == nil && e.Typed.Target != "" && e.signed.Args != nil && isWanted(e) {
			q := question{e.Typed, string(e.signed.Cert)}
			alike[q] = append(alike[q], e)
		}
	}

	var group errgroup.Group
	group.SetLimit(compareWidth)
	for _, entries := range alike {
		group.Go(func() error {
			k.compareAlike(ctx, entries, comparison{number: p.number, at: began})
			return nil
		})
	}
	_ = group.Wait() // Each entry has its own problem.
}

// compareAlike resolves the target that some schedules share, as their signer sees the fleet.
func (k *Keeper) compareAlike(ctx context.Context, entries []*entry, next comparison) {
	doc := entries[0].Opened
	signer := caller.Caller{Identity: doc.Signer.Identity, Cert: doc.Signer.Leaf}
	if doc.Operator() != caller.Root {
		signer.Rights = k.Access
	}
	request := &apipb.ResolveRequest{Target: doc.Typed.Target, Exclude: doc.Typed.Exclude, Where: doc.Typed.Where}
	found, incomplete, err := k.Routes.ResolveInTree(targets.WithStoredCondition(caller.With(ctx, signer)), request)
	if ctx.Err() != nil {
		return
	}

	today := nameset.Sort(slices.Concat(unfold(found.GetNames()), unfold(found.GetUnknown())))
	unanswered := nameset.Intersect(unfold(found.GetUnknown()), unfold(found.GetUnjudged()))
	// Missing facts may yet arrive, but a missing label is an answer.
	lacking := nameset.Subtract(unfold(found.GetUnjudged()), unfold(found.GetUnlabelled()))
	undecided := slices.Concat(unfold(found.GetConflicts()), unanswered, lacking)
	next.notBefore = next.at.Add(compareShare * min(time.Since(next.at), compareEvery))

	p := k.readPlan()
	for _, sub := range incomplete {
		undecided = slices.Concat(undecided, p.below[sub], p.Directory.ListBelow(sub).List())
	}
	next.undecided = nameset.Sort(undecided)
	if err != nil {
		next.problem = truncate.Line(call.DetailOf(err), maxWhy)
	}

	k.mu.Lock()
	for _, e := range entries {
		last, own := e.comparison.Load(), next
		if last.at.After(next.at) { // A later round has overtaken this one.
			continue
		}
		if err == nil {
			own.isResolved = true
			signed := unfold(e.Target)
			own.gains = p.updateDifference(last.gains, nameset.Subtract(today, signed), next.undecided)
			own.loses = p.updateDifference(unfold(p.findDeparted(e)), nameset.Subtract(signed, today), next.undecided)
		}
		e.comparison.Store(&own)
	}
	k.mu.Unlock()
	k.pauseDeparted()
	k.publishNotices()
}

// findDeparted returns Departed of a version, of which e may be an older copy.
func (p *plan) findDeparted(e *entry) string {
	if at := slices.IndexFunc(p.entries, func(own *entry) bool { return own.ID == e.ID }); at >= 0 {
		return p.entries[at].Departed
	}
	return e.Departed
}

// pauseDeparted takes each schedule from the machines that have left its typed target, and gives it back to those that
// have returned. A comparison that has failed proves neither.
func (k *Keeper) pauseDeparted() {
	hasNews := func(e *entry) bool {
		c := e.comparison.Load()
		return c.isResolved && fold(c.loses) != e.Departed
	}
	if !slices.ContainsFunc(k.plan.Load().entries, hasNews) {
		return
	}

	k.change(func(d *draft) {
		for _, e := range d.entries {
			if hasNews(e) {
				e.Departed = fold(e.comparison.Load().loses)
			}
		}
	})
	k.saveStops()
}

// updateDifference keeps the last answer for undecided machines, and leaves out the names that no machine has.
func (p *plan) updateDifference(last, found, undecided []string) []string {
	kept := filter(last, func(name string) bool { return nameset.Contains(undecided, name) })
	all := nameset.Sort(append(kept, nameset.Subtract(found, undecided)...))
	return filter(all, func(name string) bool { return p.via[name] != "" })
}
