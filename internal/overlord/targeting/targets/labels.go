package targets

import (
	"context"
	"fmt"
	"strings"

	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
)

const (
	maxLabelHints = 5
	maxCompared   = 1000 // Among more values than this, no near one is looked for.
)

type storedKey struct{}

// WithStoredCondition returns the context for a condition that was checked when it was typed. A label that no machine
// has any more is a plain no there.
func WithStoredCondition(ctx context.Context) context.Context {
	return context.WithValue(ctx, storedKey{}, true)
}

// CheckLabels finds the labels in a condition that are probably mistyped. A key that no machine has is an error,
// unless the condition tests for it. The others are hints, since a condition may ask for what is rare. But one that
// should spare machines, and is near a known label, is a likely mistake.
// elsewhere reports whether another overlord may know a label, and may be nil.
func (tr *Resolver) CheckLabels(
	ctx context.Context, cond *where.Expr, elsewhere func(where.LabelUse) bool,
) (advice where.Advice, err error) {
	if !caller.ViewOf(ctx).HasAll(policy.Facts) { // The answer would tell of the labels of other machines.
		return advice, nil
	}
	if ctx.Value(storedKey{}) != nil {
		return advice, nil
	}
	own := &tr.Storage.Labels
	isKnown := func(u where.LabelUse) bool { return own.Has(u.Key, u.Value) || elsewhere != nil && elsewhere(u) }
	uses, _ := cond.Labels()
	for _, u := range uses {
		isBelowUnknownKey := u.Value != "" && !isKnown(where.LabelUse{Key: u.Key})
		isRequired := u.Value == "" && !u.Optional
		isFull := len(advice.Hints) == maxLabelHints
		if isKnown(u) || isBelowUnknownKey || isFull && !isRequired && !cond.Spares(u) {
			continue
		}

		switch text, hasNear := tr.describeUnknown(u); {
		case isRequired:
			return where.Advice{}, call.Errorf(call.Invalid, "--where: %s", text)
		case hasNear && cond.Spares(u):
			advice.Mistakes = append(advice.Mistakes, "a part of --where excludes nothing, because "+text)
		case !isFull:
			advice.Hints = append(advice.Hints, text)
		}
	}
	return advice, nil
}

func (tr *Resolver) describeUnknown(u where.LabelUse) (text string, hasNear bool) {
	typed, known := u.Key, tr.Storage.Labels.Keys()
	if u.Value != "" {
		typed, known = u.Value, tr.Storage.Labels.Values(u.Key)
	}

	advice := "see: dominion label list"
	if len(known) <= maxCompared {
		if near := input.Nearest(typed, known); len(near) > 0 {
			// Rack 11 is no typo of rack 10, nor is preprod one of prod.
			const digits = "0123456789"
			advice = "did you mean " + strings.Join(near, " or ") + "?"
			hasPrefix := strings.HasSuffix(typed, near[0]) && len(typed) > len(near[0])+2
			hasNear = !hasPrefix && strings.TrimRight(typed, digits) != strings.TrimRight(near[0], digits)
		}
	}
	return fmt.Sprintf("no machine has the label %.320s; %s", u, advice), hasNear
}

// hintAtLabels is CheckLabels for a group, which may be made before its machines have their labels.
func (tr *Resolver) hintAtLabels(ctx context.Context, cond *where.Expr) []string {
	advice, err := tr.CheckLabels(ctx, cond, tr.isLabelRecorded)
	if err != nil {
		return []string{call.DetailOf(err)}
	}
	return advice.List()
}
