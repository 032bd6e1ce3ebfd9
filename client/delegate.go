package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// plan is the map that routes an order. The zero plan means the overlord's own map.
type plan struct {
	text []byte         // the encoded map, sent with the order
	m    delegation.Map // the same map, parsed
	live bool           // The sub-overlords are asked in place of a map.
}

// plan reads Options.MapFile.
func (c *Client) plan() (plan, error) {
	if c.opt.MapFile == "" {
		return plan{}, nil
	}
	m, err := delegation.Load(c.opt.MapFile)
	if errors.Is(err, delegation.ErrMap) {
		return plan{}, call.Errorf(call.Invalid, "%v", err) // its detail names the file, too
	}
	if err != nil {
		return plan{}, err
	}
	text := m.Append(nil)
	if len(text) > delegation.MaxFile {
		return plan{}, call.Errorf(call.Invalid, "the map %s is too large to send: %d bytes (the limit is %d)",
			c.opt.MapFile, len(text), delegation.MaxFile)
	}
	return plan{text: text, m: m}, nil
}

// checkMapped compares the overlord's answer with the map file, so that no order is signed for a machine
// that the operator's own map lacks.
func (c *Client) checkMapped(r Resolved) error {
	if r.plan.text == nil {
		return nil
	}
	if extra := nameset.Subtract(r.Names, r.plan.m.Index().Names()); len(extra) > 0 {
		return call.Errorf(call.Internal, "the overlord selected %q, which is not in %s; nothing was sent",
			target.Fold(extra), c.opt.MapFile)
	}
	return nil
}

// kind returns the noun that messages use for the target's machines.
func (c *Client) kind(p plan) string {
	if c.opt.Delegate && !p.live {
		return "machine of " + c.nameMap()
	}
	return "machine"
}

// nameMap returns the words for the map that routes the client's orders.
func (c *Client) nameMap() string {
	if c.opt.MapFile != "" {
		return "the map " + c.opt.MapFile
	}
	return "the map"
}

// unreached returns the sorted names that the target matches but the order leaves out.
func (r Resolved) unreached() []string {
	if len(r.Conflicts) == 0 {
		return r.Unknown
	}
	all := slices.Concat(r.Unknown, r.Conflicts)
	slices.Sort(all)
	return slices.Compact(all)
}

// findUndecided returns the machines that may match, but whose sub-overlord did not say so.
func (r Resolved) findUndecided() nameset.Set {
	return nameset.Of(r.Unjudged...).Intersect(nameset.Of(r.Unknown...))
}

// reportLeftOut gives a notice of the machines that neither an order nor its results will have. A caller with
// Options.OnResolve has seen them. Dominion's own front ends collect mistakes, and choose their own words.
func (c *Client) reportLeftOut(ctx context.Context, r Resolved) {
	if c.opt.OnResolve != nil || mistake.IsCollected(ctx) {
		return
	}

	for _, hint := range r.Hints {
		c.conn.notify("%s", hint)
	}
	if len(r.Silent) > 0 {
		c.conn.notify("no answer from %s: machines may be missing", target.Fold(r.Silent))
	}
	if unjudged := nameset.Subtract(r.Unjudged, r.Unknown); len(unjudged) > 0 {
		c.conn.notify("left out, because the condition cannot be evaluated for them: %s", target.Fold(unjudged))
	}
}

// unreachableEvents returns the results of an order that is not sent, because its whole target is unreachable.
func (c *Client) unreachableEvents(r Resolved) []Event {
	why := "no machine with this name is enrolled; see: dominion machines"
	if c.opt.Delegate {
		why = "it is not in " + c.nameMap()
	}
	undecided := r.findUndecided().List()

	var out []Event
	for _, g := range []Group{
		{Names: nameset.Subtract(r.Unknown, undecided), Detail: why},
		{Names: undecided, Detail: errtext.Undecided},
		{Names: r.Conflicts, Detail: "machines with different keys share this name; see: dominion map show"},
	} {
		if len(g.Names) > 0 {
			g.Status, g.Code = call.Unreachable, call.UnknownName
			out = append(out, &g)
		}
	}
	return out
}

// Routes returns the route to each machine, by the map that the client's orders use. An actual order
// avoids an offline sub-overlord if the map has another route. Without a map the error has the code
// NotFound.
func (c *Client) Routes(ctx context.Context, names []string) (delegation.Routing, error) {
	p, err := c.plan()
	if err != nil {
		return delegation.Routing{}, err
	}
	if p.text != nil {
		return p.m.Index().Routes(names, nil), nil
	}
	m, err := c.conn.Map(ctx)
	if err != nil {
		return delegation.Routing{}, err
	}
	return m.Index().Routes(names, nil), nil
}

// Delegates reports whether the overlord's configuration makes commands delegate by default. That setting
// does not affect Options: to reach the machines that the command does, give the result to Options.Delegate.
func (c *Conn) Delegates(ctx context.Context) (bool, error) {
	c.mu.Lock()
	p := c.prefetched
	isUnread := p != nil && !p.isRead
	c.mu.Unlock()
	if isUnread && p.resp.Modules != nil {
		return p.resp.Delegate, nil
	}
	resp, err := c.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err == nil && resp.GetName() == "" { // Up to 0.4.0, only the whole status has these fields.
		resp, err = c.Fleet.Status(ctx, &apipb.StatusRequest{})
	}
	if err != nil {
		return false, fmt.Errorf("get the overlord's status: %w", err)
	}
	return resp.GetDelegate(), nil
}

// WithDelegate returns a client for the same target whose Options.Delegate is set to on. It shares c's connection, and
// closing it leaves that open. Use it after Prefetch, which learns whether the overlord delegates by default. A client
// with Options.MapFile always delegates.
func (c *Client) WithDelegate(on bool) *Client {
	routed := *c
	routed.owned, routed.opt.Delegate = false, on || c.opt.MapFile != ""
	return &routed
}

// TreeLevel is the level in an overlord's status from which on it serves Conn.Tree.
const TreeLevel = 3

// ResolveTree is Resolve among the machines that the overlords at every level have now, whether or not the map has
// them. Behind a sub-overlord that does not answer, it takes those of the overlord's map.
func (c *Client) ResolveTree(ctx context.Context) (Resolved, error) {
	return c.resolveBy(ctx, plan{live: true}, "")
}
