package eventstore

import (
	"context"
	"slices"
	"strings"
	"sync"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// selectVisible returns what the caller may read of some events.
func (ek *Keeper) selectVisible(ctx context.Context, rows []store.Event) (visible []store.Event) {
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Facts) {
		return rows
	}
	subs := sync.OnceValue(func() []string { return ek.Directory.Last().ListVisibleSubs(view) })
	for _, e := range rows {
		names := []string{e.Machine}
		if e.Machines != "" {
			names, _ = target.Unfold(e.Machines) // A sub-overlord may have sent anything.
		}
		// An overlord's events about itself tell of all its machines, and its name may be that of a machine too.
		isOfFleet := strings.HasPrefix(e.Name, noticePrefix) || strings.HasPrefix(e.Name, "dominion.certificate-")
		seen, hidden := ek.Storage.SplitPast(view, policy.Facts, names, e.Received)
		if e.Name == "away" && e.Machines == "" && view.HasAny(policy.Facts) && slices.Contains(subs(), e.Machine) {
			seen, hidden = names, nil // It takes her machines out of reach.
		}
		if len(seen) == 0 || isOfFleet {
			continue
		}
		if len(hidden) > 0 {
			e.Machine, e.Machines, e.Value = seen[0], target.Fold(seen), ""
			e.Text = e.Machines + ", together with other machines"
		}
		visible = append(visible, e)
	}
	return visible
}
