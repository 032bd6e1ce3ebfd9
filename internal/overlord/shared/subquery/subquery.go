// Package subquery asks sub-overlords questions that only read. It has the rules that all such questions share: the time
// that each hop keeps, how many are asked at once, how deep a question goes, and what a missing answer means.
package subquery

import (
	"context"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// Width is the number of questions that one request has open at once.
const Width = delegation.DefaultWidth

// A hop keeps a tenth of its time to report who was late. 20 ms alone pass quickly on a busy host, and the parent would
// then lose the whole branch. The upper bound leaves a long timeout nearly whole in a deep tree.
const (
	reserveShare = 10
	leastReserve = 20 * time.Millisecond
	mostReserve  = 500 * time.Millisecond
)

const maxWhy = 200 // maxWhy limits the bytes of the reason for a lost session.

// LimitWait shortens a wait for those below, so that this overlord can still answer before the deadline of ctx.
func LimitWait(ctx context.Context, wait time.Duration) time.Duration {
	end, ok := Deadline(ctx)
	if !ok {
		return wait
	}
	left := time.Until(end)
	return min(wait, left-min(max(left/reserveShare, leastReserve), mostReserve))
}

// CheckDepth refuses a question that would pass through too many overlords.
func CheckDepth(hops int) error {
	if hops > call.MaxHops {
		return call.Errorf(call.TooMany, "it is behind more than %d overlords", call.MaxHops)
	}
	return nil
}

// Ask is Session.Ask for the peer with a name. It asks again if a newer session has replaced the first.
func Ask(ctx context.Context, co *core.Core, name, method string, args, result any) error {
	if co.Fleet.Session(name) == nil {
		why := truncate.Bytes(co.Fleet.WhyAway(name), maxWhy)
		return call.Errorf(call.NoSession, "%s is not connected to overlord/%s: %s", name, co.Config.Name, why)
	}
	return co.Fleet.WithSession(name, func(s *session.Session) error {
		if w := watchOf(ctx); w != nil {
			return w.ask(ctx, s, method, args, result)
		}
		return s.Ask(ctx, method, args, result)
	})
}

// AskHop is Ask for the first name of a path, which comes from outside and must be a sub-overlord.
func AskHop(ctx context.Context, co *core.Core, name, method string, args any) (answer []byte, _ error) {
	hop, err := call.ParseName(name)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "path: %v", err)
	}
	if !co.Fleet.IsSub(hop) {
		return nil, call.Errorf(call.NotFound, "%s is not a sub-overlord of overlord/%s", hop, co.Config.Name)
	}

	err = Ask(ctx, co, hop, method, args, &answer)
	return answer, err
}

// AskEach runs ask for all items concurrently, and waits for them. They share one wait, which LimitWait shortens. The
// wait of a peer that is sending begins again, within the bound of limitDuration.
func AskEach[T any](ctx context.Context, wait time.Duration, items iter.Seq[T], ask func(context.Context, T)) {
	wait = LimitWait(ctx, wait)
	late := call.Errorf(call.NoAnswer, "no answer within %s", wait.Round(time.Millisecond))
	due := time.Now().Add(wait)
	ctx, cancel := limitDuration(ctx, wait, late)
	defer cancel()

	var g errgroup.Group
	g.SetLimit(Width)
	for item := range items {
		g.Go(func() error {
			ctx, stop := startWatch(ctx, due, wait, late)
			defer stop()
			ask(ctx, item)
			return nil
		})
	}
	_ = g.Wait() // The goroutines return no errors.
}

// Relay passes the parent's question to the next hop of its path, with less time. A timeout names that hop.
func Relay[A, R any](ctx context.Context, hop string, args A, ask func(context.Context, A) (R, error)) (R, error) {
	wait := LimitWait(ctx, call.MaxLife)
	if wait <= 0 {
		var none R
		return none, call.Errorf(call.Timeout, "the timeout expired before %.80q could be queried", hop)
	}

	late := call.Errorf(call.Timeout, "no answer from %.80q within %s", hop, wait.Round(time.Millisecond))
	ctx, cancel := limitDuration(ctx, wait, late)
	defer cancel()
	ctx, stop := LimitSilence(ctx, wait, late)
	defer stop()
	return ask(ctx, args)
}

// Outcome is how a question has ended. Along a path, it may be that of any overlord on the way.
type Outcome int

// The outcomes.
const (
	Answered Outcome = iota
	Offline          // The peer had no session.
	Silent           // The peer was late, failed, lost its session meanwhile, or gave an answer that cannot be used.
)

// OutcomeOf classifies the error of a question.
func OutcomeOf(err error) Outcome {
	switch call.CodeOf(err) {
	case call.OK:
		return Answered
	case call.NoSession:
		return Offline
	}
	return Silent
}
