package client

import (
	"context"

	"dominion/api/apipb"
)

// LateResults returns the results that arrived after the job gave up on their machines, one group for each
// machine. They change neither the job's counts nor its other results.
func (c *Conn) LateResults(ctx context.Context, info *JobInfo) (late []*Group, err error) {
	// Late results below sub-overlords are counted only on request.
	if info.Late == 0 && (!info.Delegate || info.Counts.Unreachable == 0) {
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
