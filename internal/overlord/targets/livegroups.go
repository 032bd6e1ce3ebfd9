package targets

import (
	"context"
	"errors"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// maxLive bounds the expression of a live group, in bytes.
const maxLive = 2000

// LiveMembers returns the machines of among, which is sorted, that are in a live group now.
func (tr *Resolver) LiveMembers(ctx context.Context, g *storage.LiveGroup, among []string) ([]string, error) {
	members, _, err := tr.EvaluateGroup(ctx, g, among)
	return members, err
}

// EvaluateGroup is LiveMembers. It also returns the machines that are no members only because their facts are at
// another overlord, or their packages are not known.
func (tr *Resolver) EvaluateGroup(
	ctx context.Context, g *storage.LiveGroup, among []string,
) (members, undecided []string, _ error) {
	res, err := g.Expr.Resolve(target.Env{Known: among})
	if err != nil || g.Where == "" {
		return res.Names, nil, err
	}
	cond, err := tr.Conditions.Compile(g.Where)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	if named, all := cond.Groups(); all || len(named) > 0 {
		return nil, nil, call.Errorf(call.Invalid, "the condition of a group cannot ask for groups")
	}
	v, err := tr.Judge(ctx, cond, res.Names, nil)
	if packages, _ := cond.Packages(); len(packages) > 0 {
		undecided = v.Unjudged
	} else if !g.ByLabels() { // A machine that lacks a label or a fact is plainly no member.
		undecided = nameset.Subtract(v.Unjudged, tr.Fleet.Names())
	}
	return v.Fit, undecided, err
}

// AllGroups returns the members of every group. Live groups are evaluated over among, which is sorted.
func (tr *Resolver) AllGroups(ctx context.Context, among []string) (all map[string][]string, err error) {
	all = tr.Storage.Groups.Fixed()
	for name, g := range tr.Storage.LiveGroups() {
		if all[name], err = tr.LiveMembers(ctx, g, among); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func checkLiveSize(g *storage.LiveGroup) error {
	if len(g.Live) > maxLive {
		return call.Errorf(call.Invalid, "the expression of a dynamic group has at most %d bytes", maxLive)
	}
	return nil
}

func errPrimaryGroup(group, node string) error {
	return call.Errorf(call.Conflict, "%s is the primary group of node %s, so it cannot be dynamic", group, node)
}

// setLiveGroup creates a live group, replacing any group of that name, and returns its members.
func (tr *Resolver) setLiveGroup(ctx context.Context, c caller.Caller, g *storage.LiveGroup) ([]string, error) {
	if err := checkLiveSize(g); err != nil {
		return nil, err
	}
	members, err := tr.LiveMembers(ctx, g, tr.listReached())
	if err != nil {
		return nil, err
	}
	err = tr.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		node := ""
		if err := tx.DropPrimary(ctx, g.Name, func(name string) bool { node = name; return true }); err != nil {
			return err
		}
		if node != "" {
			return errPrimaryGroup(g.Name, node)
		}
		_, err := tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "groups.set", Subject: g.Name, Detail: truncate.Bytes(strings.TrimSpace("live: "+g.Live+" "+g.Where), 4000)})
		return errors.Join(err, tx.PutGroup(ctx, g.Group))
	})
	if err != nil {
		return nil, err
	}
	return members, tr.Storage.LoadGroups(context.WithoutCancel(ctx))
}
