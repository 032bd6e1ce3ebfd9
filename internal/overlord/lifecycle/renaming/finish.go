package renaming

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// renameTime is how long a rename may take before status names it. A step that has failed is repeated after it.
const renameTime = time.Minute

// followRenameBelow takes a sub-overlord's word that a rename which this overlord has allowed is done.
func (rn *Renamer) followRenameBelow(ctx context.Context, sub, job string) error {
	for _, r := range rn.Storage.Renames() {
		if r.Job == job && r.Peer == sub && r.Stage == storage.RenameAllowed {
			return rn.finishRename(ctx, r)
		}
	}
	return nil // It was told before, or a restore has lost the record.
}

// FinishRenames removes the old names of the machines that have connected under their new ones.
func (rn *Renamer) FinishRenames(ctx context.Context) (failed error) {
	if err := rn.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer rn.turn.Release(1)
	for _, r := range rn.Storage.Renames() {
		if !isUnfinished(r) || time.Since(rn.failedAt[r.Job]) < renameTime {
			continue
		}
		if err := rn.finishRename(ctx, r); err != nil {
			rn.failedAt[r.Job] = time.Now()
			failed = errors.Join(failed, fmt.Errorf("rename %s to %s: %w", r.Old, r.New, err))
		}
	}
	return failed
}

func isUnfinished(r storage.Rename) bool {
	return r.Stage == storage.RenameGranted || r.Stage == storage.RenameCarried
}

// finishRename takes the steps that are possible now. Each can be repeated. The keys tell whether the names still
// belong to this machine, so that no other one is ever removed.
func (rn *Renamer) finishRename(ctx context.Context, r storage.Rename) error {
	members, err := rn.Storage.Members(ctx)
	if err != nil {
		return err
	}
	facts, err := rn.gatherRenameFacts(ctx, r)
	if err != nil {
		return err
	}

	oldKey := members[r.Old].Fingerprint
	hasSuccessor := oldKey != "" && oldKey != r.OldKey
	switch step := facts.chooseStep(); {
	case r.Stage == storage.RenameCarried:
	case step == stepAbandon:
		return rn.abandonRename(ctx, r)
	case step == stepWait:
		return nil
	default:
		if err = rn.copyMemberships(ctx, r); err == nil {
			err = rn.Storage.AdvanceRename(ctx, r, storage.RenameCarried)
		}
	}
	if err == nil && rn.asksParent(r) { // This comes first, because the command returns when the old name is gone.
		asking, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		err = rn.Parent.Agent.Ask(asking, session.MethodRename, session.RenameArgs{Job: r.Job, Done: true}, new(struct{}))
	}
	if err == nil && !hasSuccessor {
		change := directory.Change{Kind: directory.Renamed, Names: nameset.Of(r.Old), NewName: r.New}
		err = rn.Directory.Announce(ctx, change)
	}
	if err == nil && !hasSuccessor {
		err = rn.removeName(ctx, r, r.Old, describeRenamed(r))
	}
	if err != nil {
		return err
	}
	return rn.Storage.AdvanceRename(ctx, r, storage.RenameDone)
}

// hasKeptOldName reports whether a machine has come back under its old name, and its order is over.
func (rn *Renamer) hasKeptOldName(r storage.Rename) bool {
	const drainTime = 45 * time.Second // An agent that has the new name keeps no session longer.
	job, _ := call.ParseJobID(r.Job)   // The overlord has written it.
	s := rn.Fleet.Session(r.Old)
	return s != nil && s.Since().After(r.At) && time.Since(s.Since()) > drainTime && len(rn.Jobs.Table.Of(job)) == 0
}

func (rn *Renamer) abandonRenamesOf(ctx context.Context, s *session.Session) (err error) {
	for _, r := range rn.Storage.Renames() {
		if r.Stage == storage.RenameGranted && r.OldKey == pki.FingerprintOf(s.PeerCert()) {
			err = errors.Join(err, rn.abandonRename(ctx, r))
		}
	}
	return err
}

// abandonRename takes the new name back, unless another key has it by now.
func (rn *Renamer) abandonRename(ctx context.Context, r storage.Rename) error {
	ctx = store.Urgent(ctx)
	members, err := rn.Storage.Members(ctx)
	if err == nil && r.NewKey != "" && members[r.New].Fingerprint == r.NewKey {
		err = rn.removeName(ctx, r, r.New, fmt.Sprintf("the rename of %.100s has not finished", r.Old))
	}
	if err != nil {
		return err
	}
	return rn.Storage.AdvanceRename(ctx, r, storage.RenameDropped)
}

// removeName removes one of a rename's two names. Only the machine's own overlord has certificates to revoke.
func (rn *Renamer) removeName(ctx context.Context, r storage.Rename, name, reason string) error {
	c := operatorOf(r)
	if err := rn.Removals.ForgetName(ctx, c, name); err != nil || r.OldKey == "" {
		return err
	}
	if name == r.Old { // Renaming a whole fleet is as routine as removing it.
		if err := rn.Registrar.CheckRoom(ctx, name, reason); err != nil {
			return err
		}
	}
	_, err := rn.Registrar.Revoke(ctx, c.Actor(), pki.Identity{Role: pki.Minion, Name: name}, "", reason)
	if call.CodeOf(err) == call.NotFound {
		return nil
	}
	return err
}

// listNotices names the renames that take too long.
func (rn *Renamer) listNotices() (notices []*apipb.Notice) {
	for _, r := range rn.Storage.Renames() {
		if !isUnfinished(r) || time.Since(r.At) < renameTime {
			continue
		}
		text := "%[1]s has not yet connected under its new name %[2]s; both names exist until it does"
		if r.Stage == storage.RenameCarried {
			text = "%s is now %s, but its old name could not be removed; the overlord's log says why"
		}
		text = fmt.Sprintf(text, r.Old, r.New)
		notices = append(notices, &apipb.Notice{Subject: "rename", Level: apipb.NoticeWarning, Text: text})
	}
	return notices
}
