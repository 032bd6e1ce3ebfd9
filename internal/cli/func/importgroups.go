package funccmd

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const (
	// groupsAtOnce is how many single groups are set at a time. The store commits them together, with one fsync.
	groupsAtOnce = 16
	// A batch has at most this many groups, and about this many bytes of folded members.
	batchGroups = 2000
	batchBytes  = 256 << 10
)

// groups sets the old overlord's groups. After an error it starts no more, and reports those that are set.
func (f *funcImport) groups(ctx context.Context, old *oldFunc) error {
	stays := func(g oldGroup) bool { return f.here[g.name] && !f.replace }
	var changes []*apipb.SetGroupRequest
	for _, g := range old.groups {
		if !f.dry && !stays(g) && len(g.members) > 0 {
			changes = append(changes, &apipb.SetGroupRequest{Name: g.name, Members: target.Fold(g.members)})
		}
	}

	set := make(map[string]bool)
	err := f.setGroups(ctx, changes, set)
	for _, g := range old.groups {
		switch {
		case stays(g):
			f.did("group", g.name, didSkip, "a group with this name already exists; use --replace to overwrite it")
		case len(g.members) == 0:
			f.did("group", g.name, didLeave, "it has no members")
		case f.dry || set[g.name]:
			f.did("group", g.name, didDo, "%s: %s", phrase.Plural(len(g.members), "machine"), cli.ShortTarget(target.Fold(g.members)))
		}
	}
	return err
}

// setGroups makes the changes in batches, and adds the groups that it has set to set.
func (f *funcImport) setGroups(ctx context.Context, changes []*apipb.SetGroupRequest, set map[string]bool) error {
	for len(changes) > 0 {
		length := countBatch(changes)
		if err := f.setBatch(ctx, changes[:length], set); err != nil {
			return err
		}
		changes = changes[length:]
	}
	return nil
}

// countBatch returns how many changes go into the next batch.
func countBatch(changes []*apipb.SetGroupRequest) (length int) {
	for size := 0; length < min(len(changes), batchGroups) && size < batchBytes; length++ {
		size += len(changes[length].Members)
	}
	return length
}

func (f *funcImport) setBatch(ctx context.Context, batch []*apipb.SetGroupRequest, set map[string]bool) error {
	_, err := f.conn.Groups.SetGroups(ctx, &apipb.SetGroupsRequest{Groups: batch})
	if code := call.CodeOf(err); code == call.Invalid || code == call.TooMany {
		return f.setSingleGroups(ctx, batch, set) // Nothing has changed, and an error will now name its group.
	}
	if err != nil {
		return fmt.Errorf("group %s: %w", batch[0].Name, err)
	}

	for _, g := range batch {
		set[g.Name] = true
	}
	return nil
}

func (f *funcImport) setSingleGroups(ctx context.Context, changes []*apipb.SetGroupRequest, set map[string]bool) error {
	var (
		failed   atomic.Bool
		requests errgroup.Group
	)
	isSet := make([]bool, len(changes))
	requests.SetLimit(groupsAtOnce)
	for i, g := range changes {
		if failed.Load() {
			break
		}
		requests.Go(func() error {
			if _, err := f.conn.Fleet.SetGroup(ctx, g); err != nil {
				failed.Store(true)
				return fmt.Errorf("group %s: %w", g.Name, err)
			}
			isSet[i] = true
			return nil
		})
	}

	err := requests.Wait()
	for i, g := range changes {
		set[g.Name] = isSet[i]
	}
	return err
}
