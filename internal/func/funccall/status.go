package funccall

import (
	"context"

	"dominion/call"
	"dominion/client"
)

// The codes of a job, as Func had them; 0 (running) and 4 (an error of its own) do not
// occur.
const (
	Finished = 1
	Lost     = 2 // nobody knows it
	Partial  = 3 // some machines have yet to answer
)

// Status tells how far a job is, known by its id or enough of its beginning or end, and
// what machines have answered until now.
func Status(ctx context.Context, conn *client.Conn, word string) (code int, values map[string]any, err error) {
	info, err := conn.FindJob(ctx, word)
	if c := call.CodeOf(err); c == call.NotFound || c == call.Invalid {
		return Lost, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	job, err := Watch(ctx, conn, info.ID, client.WatchOptions{Now: true})
	if err != nil {
		return 0, nil, err
	}
	defer job.Close() // only read from
	if values, err = job.Values(); err != nil {
		return 0, nil, err
	}
	if len(job.Awaited()) > 0 {
		return Partial, values, nil
	}
	return Finished, values, nil
}
