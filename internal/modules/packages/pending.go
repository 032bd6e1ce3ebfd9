package packages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/module"
)

const (
	pendingLockWait = time.Minute
	fetchLists      = "cannot fetch the package lists (use skip_unavailable=true to continue without them)"
	notFetched      = "some package lists could not be fetched: "
)

// An offer is what the repositories have for a machine.
type offer struct {
	updates  []Update
	security bool   // it has only security updates
	warning  string // why it may be incomplete
	skipped  string // a warning about a repository that was left out
	lists    listState
}

// describeDoubt says why even current lists may lack the updates, or returns "".
func (o offer) describeDoubt() string {
	if o.lists.isFrozen {
		return joinSentences(o.warning, frozen)
	}
	return o.warning
}

func (u Update) samePackage(v Update) bool { return u.Name == v.Name && u.Arch == v.Arch }

// refresh fetches the lists. With skipUnavailable, a list that cannot be fetched is only a warning.
func (m machine) refresh(ctx context.Context, mgr manager, lockWait time.Duration) (warning string, err error) {
	switch err = retryLocked(ctx, mgr, lockWait, mgr.refresh); {
	case err == nil:
		return "", nil
	case gaveUp(ctx, err):
		return "", fmt.Errorf("fetch the package lists: %w", err)
	case m.skipUnavailable:
		return notFetched + err.Error(), nil
	}
	return "", fmt.Errorf("%s: %w", fetchLists, err)
}

// lookForUpdates returns the offer for a machine. dnf needs a lock even for that.
func (m machine) lookForUpdates(
	ctx context.Context, mgr manager, lockWait time.Duration, have inventory, security bool,
) (o offer, err error) {
	err = retryLocked(ctx, mgr, lockWait, func(ctx context.Context) (err error) {
		o, err = findOffer(ctx, mgr, have, security)
		if err == nil && security {
			o.warning, err = m.findDoubt(ctx, mgr, have)
		}
		return err
	})
	if err != nil {
		return o, fmt.Errorf("check for updates: %w", err)
	}

	o.lists = mgr.describeLists(ctx) // The search may have fetched them.
	return o, nil
}

// findOffer first tries without skipping, because dnf and zypper do not fail at a repository that they may skip.
func findOffer(ctx context.Context, mgr manager, have inventory, security bool) (offer, error) {
	strict := mgr.withoutSkipping()
	if strict == nil {
		return mgr.available(ctx, have, security)
	}
	o, failure := strict.available(ctx, have, security)
	if failure == nil || mgr.locked(failure) || ctx.Err() != nil {
		return o, failure
	}

	o, err := mgr.available(ctx, have, security)
	o.skipped = notFetched + strings.TrimPrefix(failure.Error(), fetchLists+": ")
	return o, err
}

func (m machine) pending(ctx context.Context, env *module.Env, in PendingIn) (Pending, error) {
	m.skipUnavailable, m.releasever = in.SkipUnavailable, in.Releasever
	mgr, err := m.manager(env)
	if err != nil {
		return Pending{}, err
	}
	var warning string
	if in.Refresh {
		if warning, err = m.refresh(ctx, mgr, pendingLockWait); err != nil {
			return Pending{}, err
		}
	}
	have, err := listSorted(ctx, mgr)
	if err != nil {
		return Pending{}, err
	}
	o, err := m.lookForUpdates(ctx, mgr, pendingLockWait, have, in.Security)
	if err != nil {
		return Pending{}, err
	}
	var updates, held []Update
	if err := retryLocked(ctx, mgr, pendingLockWait, func(ctx context.Context) (err error) {
		updates, held, err = mgr.installable(ctx, have, o)
		return err
	}); err != nil {
		return Pending{}, fmt.Errorf("check for updates: %w", err)
	}
	for _, all := range [][]Update{updates, held} {
		slices.SortFunc(all, func(a, b Update) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Arch, b.Arch)) })
	}
	out := Pending{
		Manager: mgr.name(), Busy: mgr.holder(ctx).program,
		Warning: joinSentences(cmp.Or(warning, o.skipped), o.describeDoubt()),
		Updates: append([]Update{}, updates[:min(len(updates), maxUpdates)]...), Held: held[:min(len(held), maxHeld)],
		Cut: max(0, len(updates)-maxUpdates) + max(0, len(held)-maxHeld),
	}
	if !in.Refresh {
		out.Warning = joinSentences(out.Warning, o.lists.describeAge(mgr.name()))
	}
	if len(updates) == 0 {
		out.ListsDate = o.lists.formatDate()
	}
	return out, nil
}
