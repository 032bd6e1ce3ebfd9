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
	"dominion/internal/work/steps"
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

// reportLeftOut gives a notice of the machines that neither an order nor its results will have.
func (c *Conn) reportLeftOut(r Resolved) {
	for _, hint := range slices.Concat(r.Hints, r.LabelHints) {
		c.notify("%s", hint)
	}
	for _, m := range r.Maintenance {
		c.notify("left out %s", m)
	}
	if len(r.Offline) > 0 {
		c.notify("left out, because they are offline: %s", target.Fold(r.Offline))
	}
	if len(r.Silent) > 0 {
		c.notify("no answer from %s: machines may be missing", target.Fold(r.Silent))
	}
	if unjudged := nameset.Subtract(r.Unjudged, r.Unknown); len(unjudged) > 0 {
		c.notify("left out, because the condition cannot be evaluated for them: %s", target.Fold(unjudged))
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
		{Names: undecided, Cause: call.Undecided, Detail: errtext.Undecided},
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

// Delegates reports whether the overlord says that targets include the machines below sub-overlords by default.
func (c *Conn) Delegates(ctx context.Context) (bool, error) {
	c.mu.Lock()
	p := c.prefetched
	isUnread := p != nil && !p.isRead
	c.mu.Unlock()
	if isUnread && p.resp.Modules != nil { // The answer has Delegate only for a valid method.
		return p.resp.Delegate, nil
	}
	resp, err := c.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err != nil {
		return false, fmt.Errorf("get the overlord's status: %w", err)
	}
	return resp.GetDelegate(), nil
}

// IsKnownFlat reports whether the overlord has said in its last answer that it has no sub-overlords.
func (c *Conn) IsKnownFlat() bool { return c.transports.isFlat.Load() }

// OnUnconfirmed sets the function that gets the sites which have not confirmed a change of labels, groups, maintenances
// or revocations. Without it, that is a notice. Call it before the first request.
func (c *Conn) OnUnconfirmed(tell func(sites string)) { c.transports.onUnconfirmed = tell }

// DescribeUnconfirmed returns the message for such sites.
func DescribeUnconfirmed(sites string) string {
	return "the change is made, but " + sites + " did not confirm it, so it does not yet apply to orders that " +
		"are given or wait there; it will when the site is back; see: dominion status"
}

// SetDelegate sets Delegate if on is true, and otherwise Direct.
func (o *Options) SetDelegate(on bool) {
	o.Delegate = on
	o.Direct = !on
}

// IsReachDecided reports whether the options say if the target includes the machines below sub-overlords.
func (o *Options) IsReachDecided() bool { return o.Direct || o.Delegate || o.MapFile != "" }

// DecideReach sets o.Delegate or o.Direct, unless the caller has decided. A rerun follows the earlier job, and any
// other order follows Delegates. A Client does this by itself, for each order.
func (c *Conn) DecideReach(ctx context.Context, o *Options) error {
	if o.IsReachDecided() {
		return nil
	}
	if o.Rerun != "" {
		earlier, err := c.FindJob(ctx, o.Rerun)
		if err != nil {
			return err
		}
		o.SetDelegate(earlier.Delegate)
		return nil
	}

	delegates, err := c.Delegates(ctx)
	if err != nil {
		return err
	}
	o.SetDelegate(delegates)
	return nil
}

// withReach returns a copy of c whose reach is decided.
func (c *Client) withReach(ctx context.Context) (*Client, error) {
	decided := *c
	err := c.conn.DecideReach(ctx, &decided.opt)
	return &decided, err
}

// WithDelegate returns a client for the same target, after Options.SetDelegate. It shares c's connection, and closing
// it leaves that open. A client with Options.MapFile always delegates.
func (c *Client) WithDelegate(on bool) *Client {
	routed := *c
	routed.owned = false
	routed.opt.SetDelegate(on || c.opt.MapFile != "")
	return &routed
}

// ResolveTree is Resolve among the machines that the overlords at every level have now, whether or not the map has
// them. Behind a sub-overlord that does not answer, it takes those of the overlord's map.
func (c *Client) ResolveTree(ctx context.Context) (Resolved, error) {
	return c.resolveBy(ctx, plan{live: true}, "", steps.Step{})
}
