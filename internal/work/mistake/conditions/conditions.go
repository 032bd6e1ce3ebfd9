// Package conditions reports the likely mistakes in conditions for which a client has to ask its overlord.
package conditions

import (
	"context"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/machine/where"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
)

// level is the first level of the API with string functions, and with versions that match every release.
const level = 4

// Checker asks one overlord. An operator may lack the right to a question, so a failed one only means no warning.
type Checker struct {
	Fleet apipbconnect.FleetServiceClient // Fleet is required.
	// RefusesOldAgents makes CheckAgents fail instead of warn, unless the command is forced.
	RefusesOldAgents bool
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

func (c Checker) isTooOld(ctx context.Context) bool {
	status, err := c.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	return err == nil && status.GetLevel() < level
}

// CheckText reports the mistakes in the text of a --where, which may be empty.
func (c Checker) CheckText(ctx context.Context, condition string) {
	if condition == "" || !mistake.IsCollected(ctx) {
		return
	}

	mistake.Report(ctx, where.FindTextOrderings(condition)...)
	mistake.Report(ctx, where.FindImpossibleValues(condition)...)
	if text := where.DescribeOldComparison(condition, "the overlord"); text != "" && c.isTooOld(ctx) {
		mistake.Report(ctx, text)
	}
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

// CheckAgents names the machines whose agents lack something that came with the string functions. needed says
// what, and may be empty. effect says what these machines will do. It fails if the overlord itself is too old.
func (c Checker) CheckAgents(ctx context.Context, on Machines, needed, effect string) error {
	if needed == "" {
		return nil
	}
	if c.isTooOld(ctx) {
		return call.Errorf(call.Unavailable, "the overlord's program is too old for %s; upgrade it first", needed)
	}
	if !mistake.IsCollected(ctx) {
		return nil
	}

	var tooOld []string
	for _, row := range c.listRows(ctx, on) {
		if m := row.GetMinion(); hasOldAgent(m) {
			tooOld = append(tooOld, m.GetName())
		}
	}
	if len(tooOld) == 0 {
		return nil
	}

	text := fmt.Sprintf("the agent of %s is too old for %s, and %s; upgrade it, or avoid %[2]s",
		phrase.FoldedNames(slices.Compact(tooOld)), needed, effect)
	if c.RefusesOldAgents && !mistake.IsForced(ctx) {
		return call.Errorf(call.Invalid, "nothing was changed: %s. If you mean it, add --force", text)
	}
	mistake.Report(ctx, text)
	return nil
}

func (c Checker) listRows(ctx context.Context, on Machines) (rows []*apipb.TreeMinion) {
	ask := &apipb.MinionsRequest{Target: on.Target, Narrow: on.Narrow, Among: on.Among}
	if c.Tree == nil {
		resp, err := c.Fleet.Minions(ctx, ask)
		if err != nil {
			return nil
		}
		for _, m := range resp.GetMinions() {
			rows = append(rows, &apipb.TreeMinion{Minion: m})
		}
		return rows
	}

	resp, err := c.Tree.Minions(ctx, &apipb.TreeMinionsRequest{Minions: ask})
	if err != nil {
		return nil
	}
	return resp.GetMinions()
}
