package sharedrules

import (
	"context"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/permissions/recheck"
)

// ListPending returns the rules in force, by group. below has the machines of the sub-overlords.
func (k *Keeper) ListPending(ctx context.Context, below []string) (list []recheck.Pending) {
	docs := k.inForce()
	for _, d := range docs {
		members, _ := k.members(ctx, d) // A group that is gone has no members.
		if d.Group == rules.Everybody {
			members = slices.Compact(slices.Sorted(slices.Values(slices.Concat(members, below))))
		}
		list = append(list, recheck.Pending{
			Work: workOf(d), Name: d.Group, Machines: members, IsHidden: !k.isVisible(ctx, d.Group),
		})
	}
	return list
}
