package agent

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/plainjson"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// listCoreRoutes returns the session methods that every agent answers.
func (a *Agent) listCoreRoutes() []session.Route {
	return []session.Route{
		a.routeOnReader(session.MethodRoster, (*Link).serveRoster),
		a.routeOnReader(session.MethodJob, (*Link).serveJob),
		a.routeOnReader(session.MethodAttach, (*Link).serveAttach),
		routeToLink(a, session.MethodOutput, (*Link).answerOutput),
		routeToLink(a, session.MethodCheckpoint, (*Link).checkpoint),
		routeToAgent(session.MethodPage, a.answerPage),
		routeToAgent(session.MethodRevocations, a.answerRevocations),
		routeToAgent(session.MethodLists, a.answerLists),
		routeToAgent(session.MethodOffer, a.answerOffer),
	}
}

func (a *Agent) routeOnReader(name string, serve func(l *Link, id uint64, c *fleetpb.Call)) session.Route {
	return session.HandleOnReader(name, func(s *session.Session, id uint64, c *fleetpb.Call) { serve(a.LinkOf(s), id, c) })
}

func routeToLink[R any](a *Agent, name string, answer func(l *Link, args []byte) (R, error)) session.Route {
	return session.Handle(name, func(_ context.Context, s *session.Session, args []byte) (R, error) {
		return answer(a.LinkOf(s), args)
	})
}

func routeToAgent[R any](name string, answer func(args []byte) (R, error)) session.Route {
	return session.Handle(name, func(_ context.Context, _ *session.Session, args []byte) (R, error) {
		return answer(args)
	})
}

// dispatch hands one of the session's own calls to its route. The route's context has the overlord's timeout, if any.
func (l *Link) dispatch(id uint64, c *fleetpb.Call) {
	route, isKnown := l.agent.routes[c.Method]
	if route.Serve != nil {
		route.Serve(l.session, id, c)
		return
	}

	l.startAnswer(id, c, nil, func() (any, error) {
		if !isKnown {
			return nil, call.Errorf(call.NotFound, "the agent does not support the method %q",
				truncate.Marked(c.Method, call.MaxMethod))
		}
		if c.TimeoutMs == 0 {
			return route.Answer(l.ctx, l.session, c.Args)
		}

		ctx, stop := context.WithTimeout(l.ctx, millis(c.TimeoutMs))
		defer stop()
		return route.Answer(ctx, l.session, c.Args)
	})
}

// WithDefaultTimeout limits the context of a route, unless the overlord has set a timeout.
func WithDefaultTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if _, isLimited := ctx.Deadline(); isLimited {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}

func (l *Link) serveJob(id uint64, c *fleetpb.Call) {
	withdraw := func() { l.withdraw(c.Args) } // a cancellation must not wait for l.answers
	l.startAnswer(id, c, withdraw, func() (any, error) { return l.job(c.Args) })
}

// maxAsked bounds the bytes of the session's own calls in progress. A thousand may be pending, each of up
// to 1 MiB and signed by no operator. Thirty of the largest revocation lists fit.
const maxAsked = 16 << 20

// maxAnswers bounds the large answers to the session's own calls that are in memory at a time. Each takes
// some 3 MiB until the overlord has read it.
const maxAnswers = 8

// startAnswer answers one of the session's own calls on a new goroutine. first, which may be nil, runs before a large
// answer waits for its turn. It returns false if it has refused the call instead.
func (l *Link) startAnswer(id uint64, c *fleetpb.Call, first func(), answer func() (any, error)) bool {
	size := proto.Size(c) // unused fields take memory too
	l.mu.Lock()
	full := l.asked+size > maxAsked
	if !full {
		l.asked += size
	}
	l.mu.Unlock()
	if full {
		_ = l.session.Reply(id, Failure(call.Errorf(call.Busy, "too many requests are in progress in this session "+
			"(the limit is %d bytes)", maxAsked))) // fails only if the session is over
		return false
	}
	l.wg.Go(func() {
		if first != nil {
			first()
		}
		l.answerSessionCall(id, c, size, answer)
	})
	return true
}

// answerSessionCall answers a call of one of the session's own methods. size is its share of l.asked.
func (l *Link) answerSessionCall(id uint64, c *fleetpb.Call, size int, answer func() (any, error)) {
	if l.agent.routes[c.Method].IsLarge {
		l.answers <- struct{}{} // Reply ends with the session at the latest
		defer func() { <-l.answers }()
	}
	out, err := answer()
	l.mu.Lock()
	l.asked -= size
	l.mu.Unlock()
	r := &fleetpb.Result{}
	if err == nil {
		r.Output, err = plainjson.Marshal(out)
	}
	if err != nil {
		r = Failure(err)
	}
	_ = l.session.Reply(id, r) // fails only if the session is over
}

// DecodeArgs decodes the JSON arguments of a session method. The error is a *call.Error with code Invalid.
func DecodeArgs(b []byte, to any) error {
	if err := json.Unmarshal(b, to); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	return nil
}
