package recheck

import (
	"context"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Replacement is a new version of a schedule or of a group's rules.
type Replacement struct {
	Old, New *Work // Only Kind, Operator, Claim, Rights and Count are read.
	// Machines is sorted, and has those that get the old version and would get the new one.
	Machines []string
	// ListProtected returns the sorted machines that have a roster, or may have one. It may ask the sub-overlords.
	ListProtected func(context.Context) []string
}

// CheckReplacement returns an error if the roster lets a machine run the old version, but not the new one. what names
// the work, and fix says how to make the change instead.
func (j *Judge) CheckReplacement(ctx context.Context, x Replacement, what, fix string) error {
	v := j.access.Roster.Load()
	if v == nil {
		return nil
	}
	lostWith, why := findLoss(x, func(w *Work) *roster.Verdict { return j.AskAsMachine(v.Roster, w, x.Machines) })
	lostWithout, _ := findLoss(x, func(w *Work) *roster.Verdict {
		return j.Now().AskRoster(&Work{
			Kind: w.Kind, Operator: w.Operator, Claim: w.Claim, Rights: w.Rights, Count: w.Count, Machines: x.Machines,
		})
	})
	if lostWith == nil && lostWithout == nil {
		return nil
	}

	protected := x.ListProtected(ctx)
	lost := filter(x.Machines, func(m string) bool {
		if nameset.Contains(protected, m) {
			return nameset.Contains(lostWith, m)
		}
		return nameset.Contains(lostWithout, m)
	})
	if lost == nil {
		return nil
	}
	return call.Errorf(call.Denied, "nothing was changed, because the change would stop %s on %s: %s; %s",
		what, describeMachines(ctx, lost), why, fix)
}

// AskAsMachine returns what some sorted machines with a roster say of a schedule or of rules.
func (j *Judge) AskAsMachine(r *roster.Roster, w *Work, machines []string) *roster.Verdict {
	req := policy.Request{Calls: w.Rights, Count: w.countOnMachine(), At: time.Now(), Timeless: true}
	req.Who.Name = w.Operator
	return r.Judge(w.Claim, roster.Work{Request: req, Machines: machines, Schemas: j.access.Versions})
}

// findLoss returns the machines on which only the new version is denied, and the reason.
func findLoss(x Replacement, ask func(*Work) *roster.Verdict) (lost []string, why string) {
	before, after := ask(x.Old), ask(x.New)
	return filter(after.Denied, func(m string) bool { return !nameset.Contains(before.Denied, m) }), after.Why
}

// describeMachines only counts the machines whose names the caller may not know.
func describeMachines(ctx context.Context, machines []string) string {
	seen := caller.ViewOf(ctx).Select(policy.Names, slices.Clone(machines))
	names, hidden := truncate.Marked(target.Fold(seen), 200), len(machines)-len(seen)
	switch {
	case hidden == 0:
		return names
	case len(seen) == 0:
		return phrase.Plural(hidden, "machine")
	}
	return names + " and " + phrase.Plural(hidden, "other machine")
}
