package roster

import (
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
)

// Change compares the version in force with a draft.
type Change struct {
	old, draft *Roster
	// In these copies of the draft, each new condition on arguments is true, or false.
	wide, narrow *Roster
}

// NewChange takes the version in force and its successor.
func NewChange(old, draft *Roster) *Change {
	wide, narrow := *draft, *draft
	wide.Policy = policy.DecideNewConditions(draft.Policy, old.Policy, true)
	narrow.Policy = policy.DecideNewConditions(draft.Policy, old.Policy, false)
	return &Change{old: old, draft: draft, wide: &wide, narrow: &narrow}
}

// FindGain reports whether the draft may allow some work, and whether that is certain. It tries conditions on arguments
// as FindLoss does.
func (c *Change) FindGain(allows func(*Roster) bool, knowsArguments bool) (isPossible, isCertain bool) {
	if knowsArguments {
		isCertain = allows(c.draft)
		return isCertain, isCertain
	}
	return allows(c.wide), allows(c.narrow)
}

// Loss is where and why a draft would stop some work.
type Loss struct {
	Machines    []string // Machines is sorted, and nil if the work goes on.
	Why         string
	IsAllowed   bool // IsAllowed reports whether the draft allows the work on all its machines.
	IsUncertain bool // IsUncertain reports whether a condition decides that was not tried, or is not always false.
}

// FindLoss returns the machines that judge allows under the version in force, and denies under the draft. Unless the
// asker may know the work's arguments, it tries no condition on them that the keepers have not signed.
func (c *Change) FindLoss(judge func(*Roster) *Verdict, knowsArguments bool) Loss {
	before := judge(c.old).Denied
	compare := func(r *Roster) Loss {
		after := judge(r)
		return Loss{Machines: nameset.Subtract(after.Denied, before), Why: after.Why, IsAllowed: after.Denied == nil}
	}
	if knowsArguments {
		return compare(c.draft)
	}

	certain, possible := compare(c.wide), compare(c.narrow)
	if len(possible.Machines) == len(certain.Machines) {
		return certain
	}
	return Loss{Machines: possible.Machines, IsUncertain: true, Why: "it depends on a new condition on the arguments"}
}
