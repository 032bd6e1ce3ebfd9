package routes

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// A client waits for a ping 10 s longer than its timeout. The survey and the way back have to fit into that.
const (
	pingSurveyTotal = 7 * time.Second
	pingReturn      = 2 * time.Second
)

// Ping implements TreeServiceHandler.
func (a TreeAPI) Ping(ctx context.Context, r *apipb.PingRequest, out *connect.ServerStream[apipb.PingEvent]) error {
	timeout := cmp.Or(pingTimeout(r.TimeoutMs), sessiontable.DefaultPing)
	s, found, err := a.selectInTree(ctx, &apipb.ResolveRequest{
		Target: r.Target, Exclude: r.Exclude, Limit: r.Limit, Narrow: r.Narrow, Among: r.Among,
	}, surveyOptions{wait: min(max(timeout, summaryWait), listWait), total: pingSurveyTotal})
	if err != nil {
		return err
	}
	settled, byOverlord := a.planPings(ctx, s, found)
	p := &pongStream{out: out}
	if err := p.send(settled); err != nil {
		return err
	}
	end := time.Now().Add(timeout + pingReturn)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(subquery.Width)
	for at, names := range byOverlord {
		if at.via == "" {
			g.Go(func() error { return a.Fleet.Ping(ctx, a.CallID.Add(1), names, timeout, p.send) })
			continue
		}
		for some := range slices.Chunk(names, session.MaxPings) {
			g.Go(func() error { return p.send(a.pingThrough(ctx, at, some, timeout, end)) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	c := p.counts
	return out.Send(&apipb.PingEvent{Hints: s.listBlindSpots(target.Fold(found.Silent)), Closed: &apipb.Counts{
		Targeted: uint64(c.Done()), Answered: uint64(c.Answered),
		Failed: uint64(c.Failed), Unreachable: uint64(c.Unreachable),
	}})
}

func pingTimeout(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(call.MaxLife/time.Millisecond))) * time.Millisecond
}

// planPings returns the results that the survey has settled, and the machines that each overlord has to ping.
func (a TreeAPI) planPings(
	ctx context.Context, s *survey, found targets.Selection,
) ([]*apipb.Pong, map[*station][]string) {
	var settled []*apipb.Pong
	settle := func(name, via string, code call.Code, detail string) {
		settled = append(settled, sessiontable.NewPong(name, code, detail, 0))
		settled[len(settled)-1].Via = via
	}
	for _, name := range found.Unknown {
		settle(name, "", call.UnknownName, cmp.Or(a.groupHint(ctx, name), "no machine of that name is enrolled"))
	}
	for _, name := range found.Conflicts {
		settle(name, "", call.UnknownName, detailClash+"; see: dominion machines")
	}
	for _, name := range found.Undecided {
		p := s.places[name][0]
		settle(name, p.at.via, call.NoSession, cmp.Or(p.explainSilence(), errtext.Undecided))
	}
	byOverlord := make(map[*station][]string)
	for _, name := range found.Names {
		switch p := s.places[name][0]; {
		case p.said == nil:
			settle(name, p.at.via, call.NoSession, p.explainSilence())
		case p.said.Alive && p.node.Life == delegation.Silent: // a sub-overlord that hangs is not awaited twice
			settle(name, p.at.via, call.NoAnswer, p.node.Problem)
		default:
			byOverlord[p.at] = append(byOverlord[p.at], name)
		}
	}
	return settled, byOverlord
}

// listBlindSpots says why a ping may have missed machines. silent has the overlords that did not list their groups.
func (s *survey) listBlindSpots(silent string) (out []string) {
	if silent != "" {
		out = append(out, silent+" did not report the members of its groups: machines may be missing")
	}
	var unmapped []string
	for _, sub := range s.subs {
		if sub.report == nil && len(sub.node.Below) == 0 {
			unmapped = append(unmapped, sub.node.Name)
		}
	}
	if len(unmapped) > 0 {
		out = append(out, "no answer from "+truncate.Marked(target.Fold(unmapped), maxNoticeNames)+
			", and the machines below are unknown, so some may be missing")
	}
	return out
}

// pongStream lets several goroutines answer one ping.
type pongStream struct {
	mu     sync.Mutex
	out    *connect.ServerStream[apipb.PingEvent]
	counts call.Counts
}

func (p *pongStream) send(pongs []*apipb.Pong) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pong := range pongs {
		p.counts.Add(call.Status(pong.Status), 1)
	}
	return p.out.Send(&apipb.PingEvent{Pongs: pongs})
}

// pingThrough has a sub-overlord ping its own machines, and returns one result for each.
func (rt *Router) pingThrough(
	ctx context.Context, at *station, names []string, timeout time.Duration, end time.Time,
) []*apipb.Pong {
	ctx, cancel := context.WithDeadlineCause(ctx, end, call.Errorf(call.NoAnswer, "no answer within %s", timeout))
	defer cancel()
	args := session.PingsArgs{Path: at.path, Names: names, TimeoutMs: uint64(timeout.Milliseconds())}
	r, err := rt.pingsFrom(ctx, args)
	out := make([]*apipb.Pong, len(names))
	for i, name := range names {
		if err == nil {
			out[i] = pongOf(name, at.node.Name, r.Pongs[i])
		} else {
			why := truncate.Line(err.Error(), maxWhy)
			out[i] = sessiontable.NewPong(name, call.NoAnswer, "sub-overlord "+at.node.Name+" does not answer ("+why+")", 0)
		}
		out[i].Via = at.via
	}
	return out
}

// pongOf converts what an overlord says of a ping, and bounds each part of it.
func pongOf(name, overlord string, p session.Pong) *apipb.Pong {
	code := call.NoAnswer
	switch p.Code {
	case uint32(call.OK):
		took := time.Duration(min(p.TookUs, uint64(call.MaxLife/time.Microsecond))) * time.Microsecond
		return sessiontable.NewPong(name, call.OK, "", took)
	case uint32(call.NoSession), uint32(call.SessionLost):
		code = call.Code(p.Code)
	}
	return sessiontable.NewPong(name, code, truncate.Line(p.Detail, maxWhy)+", at "+overlord, 0)
}

// pingsFrom sends session.pings to the first sub-overlord of a path. The result has one pong for each name.
func (rt *Router) pingsFrom(ctx context.Context, in session.PingsArgs) (session.PingsResult, error) {
	first := in.Path[0]
	in.Path = in.Path[1:]
	b, err := subquery.AskHop(ctx, rt.Core, first, session.MethodPings, in)
	if err != nil {
		return session.PingsResult{}, err
	}
	return decodePongs(b, len(in.Names))
}

func decodePongs(b []byte, want int) (out session.PingsResult, err error) {
	if err := json.Unmarshal(b, &out); err != nil {
		return out, call.Errorf(call.Invalid, "its response is malformed: %v", err)
	}
	if len(out.Pongs) != want {
		return out, call.Errorf(call.Invalid, "its response is malformed: got %d results, expected %d",
			len(out.Pongs), want)
	}
	return out, nil
}

// PingBelow answers session.pings for this overlord's machines, or relays the request along its path.
func (rt *Router) PingBelow(ctx context.Context, args []byte) (out session.PingsResult, err error) {
	var in session.PingsArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return out, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if subquery.CheckDepth(len(in.Path)) != nil || len(in.Names) > session.MaxPings {
		return out, call.Errorf(call.Invalid,
			"cannot ping %d machines through %d overlords; the limits are %d machines and %d overlords",
			len(in.Names), len(in.Path), session.MaxPings, call.MaxHops)
	}
	if in.Probe && len(in.Names) > session.MaxProbes {
		const text = "cannot probe %d machines at once; the limit is %d"
		return out, call.Errorf(call.Invalid, text, len(in.Names), session.MaxProbes)
	}
	if len(in.Path) > 0 {
		return subquery.Relay(ctx, in.Path[0], in, rt.pingsFrom)
	}
	if !in.Probe { // A probe is repeated.
		rt.Fleet.AwaitExpected(ctx)
	}
	return rt.pingOwn(ctx, in)
}
