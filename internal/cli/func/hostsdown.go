package funccmd

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// hostsDownGroup takes the place of Func's hosts_down.lst: Func's commands do not call its members.
const hostsDownGroup = "func-hosts-down"

// hostsDown keeps the members of hostsDownGroup out of the calls of one command.
type hostsDown struct {
	ignore  bool   // the command lists machines, or looks for those that are down
	fetched bool   // the first call of exclude sets this and members; later calls may run concurrently
	members string // folded
}

// exclude adds the group's members to o.Exclude. Its first call names those that spec would have reached.
func (h *hostsDown) exclude(ctx context.Context, conn *client.Conn, spec string, o *client.Options, tell func(string, ...any)) error {
	if !h.ignore && !h.fetched {
		if err := h.fetch(ctx, conn, spec, *o, tell); err != nil {
			return err
		}
	}
	if h.members != "" {
		mistake.TrustExclusion(ctx, h.members)
		o.Exclude = trimTarget(o.Exclude + ";" + h.members)
	}
	return nil
}

func (h *hostsDown) fetch(ctx context.Context, conn *client.Conn, spec string, o client.Options, tell func(string, ...any)) error {
	h.fetched = true
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Name: hostsDownGroup})
	if call.CodeOf(err) == call.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	var down []string
	for _, g := range resp.GetGroups() {
		h.members = g.GetMembers()
		if down, err = cli.GroupMembers(g); err != nil {
			return err
		}
	}
	if len(down) == 0 {
		return nil
	}
	o.OnResolve = nil
	c, err := conn.Target(spec, o)
	if err != nil {
		return err
	}
	r, err := c.Resolve(ctx)
	if err != nil {
		return err
	}
	named := slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Names, r.Unknown))))
	down = slices.DeleteFunc(down, func(name string) bool {
		_, found := slices.BinarySearch(named, name)
		return !found
	})
	if len(down) > 0 {
		tell("not called, because they are in the group %s: %s", hostsDownGroup, target.Fold(down))
	}
	return nil
}
