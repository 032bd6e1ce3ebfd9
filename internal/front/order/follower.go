package order

import (
	"context"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/sys/await"
)

const (
	followAgain  = 2 * time.Second // delay between attempts to reconnect
	followDenied = 30              // consecutive denials to tolerate: a clock may be wrong for a moment
)

// Follower reads an endless stream, across restarts of the overlord.
type Follower struct {
	// Tell shows a note to the user. It is required.
	Tell func(format string, args ...any)
	// Listed is set by the reader once the overlord has answered. An error before that is final.
	Listed bool

	away call.Code // It is the last failure that was told, and OK once the overlord answers again.
}

// Follow calls read again whenever it fails because the overlord is away.
func (f *Follower) Follow(ctx context.Context, read func(context.Context) error) error {
	for denied := 0; ; {
		err := read(ctx)
		if !f.Listed || ctx.Err() != nil || err == nil {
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
			f.Tell("the overlord is offline, trying again: %v", err)
		}
		if err := await.Sleep(ctx, followAgain); err != nil {
			return err
		}
	}
}

// TellBack tells the user that the overlord answers again, if it was away.
func (f *Follower) TellBack() {
	if f.away != call.OK {
		f.away = call.OK
		f.Tell("the overlord is back online")
	}
}
