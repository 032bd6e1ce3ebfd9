package former

import (
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
)

// parentTime is how long a sub-overlord waits to hear what a rename would affect.
const parentTime = 10 * time.Second

// CheckRename refuses a rename that only a new signature can follow.
func (k *Keeper) CheckRename(ctx context.Context, old, renamed string) error {
	if effect := k.findRenameEffect(ctx, schedules.Rename{Old: old, New: renamed}); effect.Refusal != "" {
		return call.Errorf(call.Conflict, "%s", effect.Refusal)
	}
	return nil
}

// findRenameEffect asks the parent if it can, because a sub-overlord has only the schedules that its machines run now.
func (k *Keeper) findRenameEffect(ctx context.Context, r schedules.Rename) schedules.RenameEffect {
	if k.Parent != nil {
		ctx, stop := context.WithTimeout(ctx, parentTime)
		defer stop()

		var above schedules.RenameEffect
		if k.Parent.Agent.Ask(ctx, session.MethodSchedulesRename, r, &above) == nil {
			return above
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	effect := schedules.RenameEffect{Partial: k.Parent != nil && k.isInUseLocked()}
	for _, e := range k.entries {
		if e.isLive() || e.awaitsSigner() {
			effect.Add(e.Opened, r)
		}
	}
	return effect
}

// answerRename answers session.schedules_rename.
func (k *Keeper) answerRename(ctx context.Context, s *session.Session, args []byte) (schedules.RenameEffect, error) {
	r, err := schedules.ParseRename(args)
	if err != nil {
		return schedules.RenameEffect{}, err
	}

	k.mu.Lock()
	via := k.via[r.Old] // It is empty for a machine that has just joined.
	k.mu.Unlock()
	if s.Peer().Role != pki.Overlord || via != "" && via != s.Peer().Name {
		return schedules.RenameEffect{}, call.Errorf(call.Denied, "a sub-overlord may ask only about its own machines")
	}
	return k.findRenameEffect(ctx, r), nil
}

// PreviewRename implements ScheduleControlServiceHandler.
func (k *Keeper) PreviewRename(
	ctx context.Context, req *connect.Request[apipb.PreviewRenameRequest],
) (*connect.Response[apipb.PreviewRenameResponse], error) {
	r := schedules.Rename{Old: req.Msg.OldName, New: req.Msg.NewName}
	if !r.IsValid() {
		return nil, call.Errorf(call.Invalid, "a rename needs two names of machines")
	}

	c := caller.From(ctx)
	asked := policy.Request{Who: c.Subject(), Calls: policy.CallsOf(session.OrderRename), Count: 1}
	if !c.Local && len(k.Access.Policy().Check(asked, []string{r.Old, r.New}).Denied) > 0 {
		return nil, call.Errorf(call.Denied, "operator %q needs %s on both names", c.Name, session.OrderRename)
	}

	e := k.findRenameEffect(ctx, r)
	return connect.NewResponse(&apipb.PreviewRenameResponse{
		Gains: e.Gains, Loses: e.Loses, Outdates: e.Outdates, Refusal: e.Refusal, Partial: e.Partial,
	}), nil
}

// listRenamesLocked returns the newest renames of the whole subtree, for the parent.
func (k *Keeper) listRenamesLocked() []schedules.Rename {
	list := k.collectRenamesLocked()
	return list[max(0, len(list)-schedules.MaxRenames):]
}

// collectRenamesLocked returns the finished renames, the oldest first. A sub-overlord's word counts for no name that
// another peer has.
func (k *Keeper) collectRenamesLocked() (list []schedules.Rename) {
	for _, r := range k.Storage.Renames() {
		if r.Stage == storage.RenameCarried || r.Stage == storage.RenameDone {
			list = append(list, schedules.Rename{Old: r.Old, New: r.New, At: r.At.UTC()})
		}
	}

	for _, sub := range slices.Sorted(maps.Keys(k.below)) {
		isIts := func(name string) bool { return k.via[name] == "" || k.via[name] == sub }
		for _, r := range k.tree.Receipts[sub].Renames {
			if r.IsValid() && isIts(r.Old) && isIts(r.New) && time.Until(r.At) < call.Tolerance {
				list = append(list, r)
			}
		}
	}
	slices.SortStableFunc(list, func(a, b schedules.Rename) int { return a.At.Compare(b.At) })
	return list
}

// listRenamedOutLocked returns the sorted machines that renames have taken out of a schedule since it was signed, and
// that a new signature would not bring back.
func (k *Keeper) listRenamedOutLocked(e *entry, renames []schedules.Rename) []string {
	if !e.isLive() {
		return nil
	}

	hadIt := make(map[string]bool)
	for _, r := range renames {
		if r.At.After(e.Since) && (hadIt[r.Old] || e.Names(r.Old)) {
			delete(hadIt, r.Old)
			hadIt[r.New] = true
		}
	}
	return filter(slices.Sorted(maps.Keys(hadIt)), func(name string) bool {
		return k.via[name] != "" && !e.Names(name) && !nameset.Contains(e.comparison.gains, name)
	})
}
