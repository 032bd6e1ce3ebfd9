package cli

import (
	"context"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/await"
)

const (
	followAgain  = 2 * time.Second // delay between attempts to reconnect
	followDenied = 30              // consecutive denials to tolerate: a clock may be wrong for a moment
)

// follower reads an endless stream, across restarts of the overlord.
type follower struct {
	a      *App
	name   string    // of the command
	listed bool      // the overlord has answered once; an error before that ends the command
	away   call.Code // the last failure shown to the user; OK once the overlord answers again
}

func (f *follower) follow(ctx context.Context, read func(context.Context) error) error {
	for denied := 0; ; {
		err := read(ctx)
		if !f.listed || ctx.Err() != nil || err == nil {
			return err
		}
		if f.away == call.OK {
			denied = 0
		}
		switch code := call.CodeOf(err); {
		case code == call.Unavailable, code == call.NoSession, code == call.Busy, client.IsBroken(err):
		case code == call.Denied && f.away != call.OK && denied < followDenied:
			denied++
		default:
			return err
		}
		if f.away != call.CodeOf(err) {
			f.away = call.CodeOf(err)
			f.a.Note("%s: the overlord is away, trying again: %v", f.name, err)
		}
		if err := await.Sleep(ctx, followAgain); err != nil {
			return err
		}
	}
}

// back tells the user that the overlord answers again, if it was away.
func (f *follower) back() {
	if f.away != call.OK {
		f.away = call.OK
		f.a.Note("%s: the overlord is back", f.name)
	}
}
