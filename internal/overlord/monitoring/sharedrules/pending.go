package sharedrules

import (
	"context"
	"maps"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/text/shellword"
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

// listSignedWork returns this overlord's own rules, by group. The right to set them does not depend on machines.
func (k *Keeper) listSignedWork(ctx context.Context) (list []core.SignedWork) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, group := range slices.Sorted(maps.Keys(k.own)) {
		d := k.own[group]
		if len(d.Rules) == 0 {
			continue
		}
		w := core.SignedWork{
			What: "the rules for " + group, Signer: d.Signer.Identity.Name, IsHidden: !k.isVisible(ctx, group),
			Advice: "to keep them: dominion rule sign " + shellword.Quote(group),
		}
		if k.whyNot(d, true) == nil {
			w.Machines = []string{core.AllMachines}
		}
		list = append(list, w)
		if w.Machines != nil {
			list = append(list, k.describeNeedOfGroup(w, group))
		}
	}
	return list
}

// describeNeedOfGroup returns rules in force as work that stops when their stored group is deleted.
func (k *Keeper) describeNeedOfGroup(w core.SignedWork, group string) core.SignedWork {
	w.What = "the rules for the deleted group " + group
	w.Advice = "they apply again when you create the group"
	if _, isFixed := k.Storage.Group(group); !isFixed && k.Storage.LiveGroup(group) == nil {
		w.Machines = nil
	}
	return w
}
