package client

import (
	"context"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// CompareSchedules is Schedules with Gains and Loses of this moment, for which the overlord asks the whole tree.
func (c *Conn) CompareSchedules(ctx context.Context) ([]Schedule, error) {
	return c.listSchedules(ctx, &apipb.ListSchedulesRequest{Compare: true})
}

// retargeting is what a schedule's typed target means today. The names are sorted.
type retargeting struct {
	found                   Resolved
	gains, loses, undecided []string
}

// resolveAgain finds the machines for a new signature of a schedule. c has its typed target. A machine for which that
// cannot be evaluated stays in or out, so that a site that is offline does not lose its schedules.
func (c *Client) resolveAgain(ctx context.Context, old Schedule) (*retargeting, error) {
	r, err := c.WithDelegate(true).ResolveTree(ctx)
	if err != nil {
		return nil, fmt.Errorf("the schedule %s has the target %s: %w", old.Name, old.TypedTarget, err)
	}
	signed, err := expand(old.Target)
	if err != nil {
		return nil, err
	}
	undecided, err := expand(old.Undecided)
	if err != nil {
		return nil, err
	}

	undecided = nameset.Sort(slices.Concat(undecided, r.Conflicts, r.findUndecided().List()))
	kept := nameset.Subtract(signed, nameset.Subtract(signed, undecided))
	r.Names = nameset.Sort(append(nameset.Subtract(r.Names, undecided), kept...))
	r.Unknown = nameset.Subtract(r.Unknown, undecided)

	today := nameset.Sort(slices.Concat(r.Names, r.Unknown))
	if len(today) == 0 {
		return nil, call.Errorf(call.NoMatch, "the schedule %s was not signed again: its target %s now matches no "+
			"known machine", old.Name, old.TypedTarget)
	}
	return &retargeting{
		found: r, gains: nameset.Subtract(today, signed), loses: nameset.Subtract(signed, today), undecided: undecided,
	}, nil
}

// reportRetargeting says how a new signature has changed the machines. change may be nil.
func (c *Conn) reportRetargeting(old Schedule, change *retargeting) {
	if old.RenamedOut != "" {
		c.notify("the schedule %s no longer runs on %s, which was renamed", old.Name, old.RenamedOut)
	}
	if change == nil {
		return
	}

	if len(change.gains) > 0 {
		c.notify("%s gains %s", old.Name, target.Fold(change.gains))
	}
	if len(change.loses) > 0 {
		c.notify("%s loses %s", old.Name, target.Fold(change.loses))
	}
	if len(change.undecided) > 0 {
		c.notify("the schedule is unchanged for %s, because facts or a sub-overlord's response are missing",
			target.Fold(change.undecided))
	}
}
