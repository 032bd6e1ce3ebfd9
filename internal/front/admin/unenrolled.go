package admin

import (
	"context"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// noteUnenrolled warns of the folded names that an overlord did not know, unless a sub-overlord has them.
func noteUnenrolled(ctx context.Context, conn *client.Conn, unknown string) {
	request := &apipb.ResolveRequest{Target: unknown, Delegate: true}
	resp, err := conn.Tree.Resolve(ctx, request)

	names, _ := target.Unfold(unknown) // The client has validated the answers.
	if err == nil {
		below, _ := target.Unfold(resp.GetNames())
		shared, _ := target.Unfold(resp.GetConflicts())
		names = nameset.Subtract(nameset.Sort(names), nameset.Sort(append(below, shared...)))
	}
	if len(names) > 0 {
		mistake.Note(ctx, "not enrolled: "+phrase.ReadableNames(names))
	}
}
