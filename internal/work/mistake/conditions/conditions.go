// Package conditions reports the likely mistakes in conditions, by their text and by an overlord's answers.
package conditions

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/machine/where"
	"dominion/internal/work/mistake"
)

// Checker asks one overlord. An operator may lack the right to a question, so a failed one only means no warning.
type Checker struct {
	Fleet apipbconnect.FleetServiceClient // Fleet is required.
	// Tree is nil unless the machines below sub-overlords count too.
	Tree apipbconnect.TreeServiceClient
}

// Machines are the machines that a check is about.
type Machines struct {
	Target string
	// Narrow keeps only the machines in Among, which is folded and may be longer than a target.
	Narrow bool
	Among  string
}

// CheckText reports the mistakes in the text of a --where, which may be empty.
func CheckText(ctx context.Context, condition string) {
	if condition == "" || !mistake.IsCollected(ctx) {
		return
	}

	mistake.Report(ctx, where.FindTextOrderings(condition)...)
	mistake.Report(ctx, where.FindImpossibleValues(condition)...)
}

// TryOn reports the mistakes that the data of some machines reveal in a --where, which may be empty.
func (c Checker) TryOn(ctx context.Context, on Machines, condition string) {
	if condition == "" || !mistake.IsCollected(ctx) {
		return
	}

	resolve := c.Fleet.Resolve
	if c.Tree != nil {
		resolve = c.Tree.Resolve
	}
	ask := &apipb.ResolveRequest{Target: on.Target, Narrow: on.Narrow, Among: on.Among, Where: condition}
	if resp, err := resolve(ctx, ask); err == nil {
		ReportAnswer(ctx, resp)
	}
}

// ReportAnswer reports the mistakes in an overlord's answer, and returns the hints that remain to be shown.
func ReportAnswer(ctx context.Context, r *apipb.ResolveResponse) (hints []string) {
	mistake.Report(ctx, r.GetWhereMistakes()...)
	for _, hint := range r.GetLabelHints() {
		if !mistake.IsCollected(ctx) || !slices.Contains(r.GetWhereMistakes(), hint) {
			hints = append(hints, hint)
		}
	}
	return hints
}
