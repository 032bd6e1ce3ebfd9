package client

import (
	"context"

	"dominion/api/apipb"
	"dominion/call"
)

// Needs returns an error if the overlord runs the first release, which silently ignores newer request
// fields. what names the options that need those fields.
func (c *Conn) Needs(ctx context.Context, what string) error { return c.needsLevel(ctx, 1, what) }

// CanLabel returns an error if the overlord is too old for labels.
func (c *Conn) CanLabel(ctx context.Context) error { return c.needsLevel(ctx, 3, "labels") }

// CanExplainPolicy returns an error if the overlord is too old for Access.
func (c *Conn) CanExplainPolicy(ctx context.Context) error {
	return c.needsLevel(ctx, 3, "this command")
}

// CanSearch returns an error if the overlord would ignore a part of a search. The search may be nil.
func (c *Conn) CanSearch(ctx context.Context, s *apipb.Search) error {
	switch {
	case s == nil:
		return nil
	case s.GetUntilMs() != 0:
		return c.needsLevel(ctx, 2, "--until")
	}
	return c.Needs(ctx, "a search")
}

func (c *Conn) needsLevel(ctx context.Context, level uint32, what string) error {
	resp, err := c.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err == nil && resp.GetLevel() < level {
		err = call.Errorf(call.Unavailable, "the overlord's program is too old for %s; upgrade it first", what)
	}
	return err
}

// LateResults returns the results that arrived after the job gave up on their machines, one group for each
// machine. They change neither the job's counts nor its other results.
func (c *Conn) LateResults(ctx context.Context, info *JobInfo) (late []*Group, err error) {
	// Late results below sub-overlords are counted only on request. An overlord that sends no digest keeps
	// none.
	if info.Late == 0 && (!info.Delegate || info.Counts.Unreachable == 0 || info.Digest == "") {
		return nil, nil
	}
	stream, err := c.History.LateResults(ctx, &apipb.LateResultsRequest{Job: info.ID.String()})
	if err != nil {
		return nil, err
	}
	defer stream.Close() //nolint:errcheck // it was read to its end, or is given up
	for stream.Receive() {
		g, err := groupOf(stream.Msg())
		if err != nil {
			return nil, err
		}
		late = append(late, g)
	}
	return late, stream.Err()
}

// CanAskInventory returns an error if the overlord is too old for Conn.Inventory.
func (c *Conn) CanAskInventory(ctx context.Context) error {
	return c.needsLevel(ctx, 3, "the inventory")
}

// CanRenameAndMove returns an error if the overlord is too old for the methods agent.rename and agent.move.
func (c *Conn) CanRenameAndMove(ctx context.Context) error {
	return c.needsLevel(ctx, 3, "renaming or moving machines")
}
