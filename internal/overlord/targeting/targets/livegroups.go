package targets

import (
	"context"
	"errors"
	"strings"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
)

// maxLive bounds the expression of a live group, in bytes.
const maxLive = 2000

// AllGroups returns the members of every group. Live groups are evaluated over among, which is sorted.
func (tr *Resolver) AllGroups(ctx context.Context, among []string) (all map[string][]string, err error) {
	all = tr.Storage.Groups.Fixed()
	for name, g := range tr.Storage.LiveGroups() {
		if all[name], _, err = tr.evaluateGroup(ctx, g, among); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func checkLiveSize(g *storage.LiveGroup) error {
	if len(g.Live) > maxLive {
		return call.Errorf(call.Invalid, "the expression of a dynamic group is too long; the limit is %d bytes",
			maxLive)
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
	members, _, err := tr.evaluateGroup(ctx, g, tr.listReached())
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

	err = tr.Storage.LoadGroups(context.WithoutCancel(ctx))
	if cached := tr.Storage.LiveGroup(g.Name); cached != nil && cached.Group == g.Group {
		cached.Kept.Store(g.Kept.Load())
	}
	return members, err
}
