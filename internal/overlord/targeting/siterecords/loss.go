package siterecords

import (
	"errors"
	"strings"

	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/phrase"
)

// lossError refuses the records of a rebuilt sub-overlord. Otherwise its machines would escape their exclusions.
type lossError struct{ groups, machines []string }

func (e *lossError) Error() string {
	var missing []string
	if len(e.groups) > 0 {
		missing = append(missing, "the groups "+phrase.ReadableNames(e.groups))
	}
	if len(e.machines) > 0 {
		missing = append(missing, "labels or groups of "+phrase.ReadableNames(e.machines))
	}
	return "it was rebuilt, and is still missing " + strings.Join(missing, ", and ")
}

// refuseLoss returns a *lossError if a sub-overlord has a new key, and lacks a label or group that it had.
func refuseLoss(old, next *directory.Records, d *directory.Directory) error {
	if old.Key == "" || old.Key == next.Key {
		return nil
	}

	groups, machines := next.ListLost(old, d)
	if len(groups)+len(machines) == 0 {
		return nil
	}
	return &lossError{groups: groups, machines: machines}
}

func isLoss(err error) bool {
	_, is := errors.AsType[*lossError](err)
	return is
}

// HasLost reports whether the sub-overlord at a path lacked some of its labels or groups at the last question. None of
// its answers about them counts then.
func (k *Keeper) HasLost(via string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.sites[via] != nil && isLoss(k.sites[via].err)
}
