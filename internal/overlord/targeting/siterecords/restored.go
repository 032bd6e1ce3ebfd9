package siterecords

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/target"
)

// A restored top lacks the marks and the policy that it has sent since its backup. The sites still have them, so it
// reads each site's copy before it overwrites that.

// mergeState says how far the copy of a direct sub-overlord has been read since the last restore.
type mergeState int

const (
	unmerged mergeState = iota
	merging
	merged
)

// mayOverwrite reports whether a sub-overlord's copy has nothing that a restore has lost. If not, it has that read.
//
//nolint:contextcheck,nolintlint // The reading outlives the call that has found the need for it.
func (k *Keeper) mayOverwrite(sub string) bool {
	c := &k.copies
	c.mu.Lock()
	defer c.mu.Unlock()
	mayBeNewer := k.Parent == nil && k.Storage.WasRestoredAfter(c.confirmed[sub].At)
	if !mayBeNewer || c.merges[sub] != unmerged {
		return !mayBeNewer || c.merges[sub] == merged
	}

	c.merges[sub] = merging
	k.Background.Go(func() {
		state := merged
		if err := k.mergeCopy(k.Life, sub); err != nil {
			k.Log.Warn("cannot read what a sub-overlord has from before the restore", "machine", sub, "error", err)
			state = unmerged
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.merges[sub] = state
	})
	return false
}

func (k *Keeper) mergeCopy(ctx context.Context, sub string) error {
	ctx, stop := context.WithTimeout(ctx, backgroundTime)
	defer stop()
	c, err := k.fetchCopy(ctx, sub)
	if c == nil {
		return err
	}
	k.Directory.KeepCopied(sub, c)
	return k.Directory.Settle(ctx, time.Time{})
}

// fetchCopy returns nil if a sub-overlord has no copy.
func (k *Keeper) fetchCopy(ctx context.Context, sub string) (*directory.Copy, error) {
	records, err := fetchParts(func(offset int, into *session.Part) error {
		return subquery.Ask(ctx, k.Core, sub, session.MethodCopy, session.PartArgs{Offset: offset}, into)
	})
	if records == nil || records.Via != "" || err != nil {
		return nil, err
	}
	return directory.NewCopy(records, nil)
}

// fetchCopies returns the copies of the direct sub-overlords that answer. The others are read when they return.
func (k *Keeper) fetchCopies(ctx context.Context) map[string]*directory.Copy {
	var mu sync.Mutex
	all := make(map[string]*directory.Copy)
	subquery.AskEach(ctx, askTime, slices.Values(k.Fleet.Subs()), func(ctx context.Context, sub string) {
		if c, _ := k.fetchCopy(ctx, sub); c != nil {
			mu.Lock()
			defer mu.Unlock()
			all[sub] = c
		}
	})
	return all
}

// FindPolicyElsewhere returns this overlord's policy with a digest if the top or a site has it, and otherwise nil.
func (k *Keeper) FindPolicyElsewhere(ctx context.Context, digest string) *policy.Policy {
	var texts [][]byte
	for _, c := range k.fetchCopies(ctx) {
		texts = append(texts, c.Levels[len(c.Levels)-1].Policies...)
	}
	if lost := k.peekLost(ctx); lost != nil {
		texts = append(texts, lost.Catalogue.Policies...)
	}

	for _, text := range texts {
		if p, _ := policy.Parse(text); p != nil && p.Digest() == digest {
			return p
		}
	}
	return nil
}

// FinishRestore gets back what the other overlords have, before a hold ends.
func (k *Keeper) FinishRestore(ctx context.Context) error {
	k.copies.mu.Lock()
	clear(k.copies.merges)
	k.copies.mu.Unlock()
	if k.Parent == nil {
		for sub, c := range k.fetchCopies(ctx) {
			k.Directory.KeepCopied(sub, c)
		}
		return nil
	}

	k.takingBack.Lock()
	defer k.takingBack.Unlock()
	if err := k.takeBack(ctx); err != nil {
		return err
	}
	// The copy in the backup may allow more than the present one.
	return k.access.ChangeStanding(ctx, func(s *access.Standing) { s.LacksCopy = !k.received.isCurrent.Load() })
}

// peekLost is fetchLost for a preview, at any overlord.
func (k *Keeper) peekLost(ctx context.Context) *directory.Records {
	if k.Parent == nil {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, askTime)
	defer stop()
	lost, _ := k.fetchLost(ctx) // FinishRestore reports an error.
	return lost
}

// listRestoreEffects says what FinishRestore would get back.
func (k *Keeper) listRestoreEffects(ctx context.Context) ([]*apipb.RestoreEffect, error) {
	if k.Parent != nil {
		if k.peekLost(ctx) == nil {
			return nil, nil
		}
		return []*apipb.RestoreEffect{{Kind: "marks", State: "restored"}}, nil
	}

	var machines []string
	for sub, c := range k.fetchCopies(ctx) {
		machines = append(machines, k.Directory.ListLostMarks(sub, c)...)
	}
	if len(machines) == 0 {
		return nil, nil
	}
	return []*apipb.RestoreEffect{{Kind: "marks", State: "kept", Machines: target.Fold(nameset.Sort(machines))}}, nil
}

// TakeBackUnlessHeld is TakeBackIfLost for a site that has a link, and does not wait for dominion recover.
func (k *Keeper) TakeBackUnlessHeld(ctx context.Context) error {
	if !k.access.Standing().LacksOwn || k.Storage.Held() || !k.Parent.Status().GetConnected() {
		return nil
	}
	return k.TakeBackIfLost(ctx)
}

// checkMayShareRecords keeps the records from other overlords during a hold. Restored labels may lack an exclusion.
func (k *Keeper) checkMayShareRecords() error { return k.Storage.CheckNotHeld() }
