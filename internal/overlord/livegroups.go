package overlord

import (
	"context"
	"errors"
	"maps"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// maxLive bounds the expression of a live group, in bytes.
const maxLive = 2000

// liveGroup is a group whose members are found at each use.
type liveGroup struct {
	store.Group
	expr *target.Expr
}

func errLive(g store.Group) error {
	return call.Errorf(call.Invalid, "group %s is live (%s); change it with: dominion group set %[1]s EXPRESSION --live", g.Name, g.Live)
}

// liveGroup returns nil if no live group has the name.
func (k *storage) liveGroup(name string) *liveGroup { return (*k.live.Load())[name] }

// patternOf returns a live group for the policy. A group that asks for facts is unknown there:
// a machine must not choose by its facts who commands it.
func (k *storage) patternOf(name string) *target.Expr {
	if g := k.liveGroup(name); g != nil && g.Where == "" {
		return g.expr
	}
	return nil
}

// liveMembers returns those of some machines, which are sorted, that are in a live group now.
func (o *Overlord) liveMembers(ctx context.Context, g *liveGroup, among []string) ([]string, error) {
	res, err := g.expr.Resolve(target.Env{Known: among})
	if err != nil || g.Where == "" {
		return res.Names, err
	}
	cond, err := o.conditions.Compile(g.Where)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if named, all := cond.Groups(); all || len(named) > 0 {
		return nil, call.Errorf(call.Invalid, "the condition of a group cannot ask for groups")
	}
	fit, _, err := o.judge(ctx, cond, res.Names, nil)
	return fit, err
}

// allGroups returns the members of all groups. Those of live groups are among some sorted machines.
func (o *Overlord) allGroups(ctx context.Context, among []string) (all map[string][]string, err error) {
	all = maps.Clone(*o.storage.groups.Load())
	for name, g := range *o.storage.live.Load() {
		if all[name], err = o.liveMembers(ctx, g, among); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// setLiveGroup makes a live group, in place of any group of its name, and returns its members.
func (o *Overlord) setLiveGroup(ctx context.Context, c caller, g *liveGroup) ([]string, error) {
	if len(g.Live) > maxLive {
		return nil, call.Errorf(call.Invalid, "the expression of a live group has at most %d bytes", maxLive)
	}
	members, err := o.liveMembers(ctx, g, o.fleet.list())
	if err != nil {
		return nil, err
	}
	err = o.storage.db.Update(ctx, func(tx *store.Tx) error {
		node := ""
		if err := tx.DropPrimary(ctx, g.Name, func(name string) bool { node = name; return true }); err != nil {
			return err
		}
		if node != "" {
			return call.Errorf(call.Conflict, "%s is the primary group of node %s, so it cannot be live", g.Name, node)
		}
		_, err := tx.Audit(&auditpb.Record{Actor: c.actor(), Action: "groups.set", Subject: g.Name, Detail: truncate.Bytes(strings.TrimSpace("live: "+g.Live+" "+g.Where), 4000)})
		return errors.Join(err, tx.PutGroup(ctx, g.Group))
	})
	if err != nil {
		return nil, err
	}
	return members, o.storage.loadGroups(context.WithoutCancel(ctx))
}
