package targets

import (
	"context"
	"fmt"
	"strings"

	"dominion/call"
	"dominion/internal/input"
	"dominion/internal/overlord/caller"
	"dominion/internal/policy"
	"dominion/internal/where"
)

const (
	maxLabelHints = 5
	maxCompared   = 1000 // Among more values than this, no near one is looked for.
)

// CheckLabels finds the labels in a condition that are probably mistyped. A key that no machine has is an error,
// unless the condition tests for it. The others are hints, since a condition may ask for what is rare.
// elsewhere reports whether another overlord may know a label, and may be nil.
func (tr *Resolver) CheckLabels(
	ctx context.Context, cond *where.Expr, elsewhere func(where.LabelUse) bool,
) (hints []string, err error) {
	if !caller.ViewOf(ctx).HasAll(policy.Facts) { // The answer would tell of the labels of other machines.
		return nil, nil
	}
	own := &tr.Storage.Labels
	isKnown := func(u where.LabelUse) bool { return own.Has(u.Key, u.Value) || elsewhere != nil && elsewhere(u) }
	uses, _ := cond.Labels()
	for _, u := range uses {
		switch {
		case isKnown(u):
		case u.Value == "" && !u.Optional:
			return nil, call.Errorf(call.Invalid, "--where: %s", describeUnknown(u, u.Key, own.Keys()))
		case len(hints) == maxLabelHints:
		case u.Value == "":
			hints = append(hints, describeUnknown(u, u.Key, own.Keys()))
		case isKnown(where.LabelUse{Key: u.Key}):
			hints = append(hints, describeUnknown(u, u.Value, own.Values(u.Key)))
		}
	}
	return hints, nil
}

func describeUnknown(u where.LabelUse, typed string, known []string) string {
	advice := "see: dominion label list"
	if len(known) <= maxCompared {
		if near := input.Nearest(typed, known); len(near) > 0 {
			advice = "near: " + strings.Join(near, ", ")
		}
	}
	return fmt.Sprintf("no machine has the label %.320s; %s", u, advice)
}

// hintAtLabels is CheckLabels for a group, which may be made before its machines have their labels.
func (tr *Resolver) hintAtLabels(ctx context.Context, condition string) (hints []string) {
	cond, err := tr.Conditions.Compile(condition)
	if err == nil {
		hints, err = tr.CheckLabels(ctx, cond, nil)
	}
	if err != nil {
		return []string{call.DetailOf(err)}
	}
	return hints
}
