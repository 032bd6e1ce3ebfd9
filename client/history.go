package client

import (
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
)

// Needs returns an error if the overlord runs the first release, which ignores newer fields of a
// request without a word. what names the options that need them.
func (c *Conn) Needs(ctx context.Context, what string) error {
	resp, err := c.Fleet.Status(ctx, connect.NewRequest(&apipb.StatusRequest{}))
	if err == nil && resp.Msg.GetLevel() == 0 {
		err = call.Errorf(call.Unavailable, "the overlord's program is too old for %s; upgrade it first", what)
	}
	return err
}

// LateResults returns the results of a job that came after it gave their machines up, one group
// for each machine. They change neither the job's counts nor its other results.
func (c *Conn) LateResults(ctx context.Context, info *JobInfo) (late []*Group, err error) {
	// Those below sub-overlords are not counted before somebody asks. An overlord that gives no digest keeps none.
	if info.Late == 0 && (!info.Delegate || info.Counts.Unreachable == 0 || info.Digest == "") {
		return nil, nil
	}
	stream, err := c.History.LateResults(ctx, connect.NewRequest(&apipb.LateResultsRequest{Job: info.ID.String()}))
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
