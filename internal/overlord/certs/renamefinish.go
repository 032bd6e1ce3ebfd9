package certs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/storage"
	"dominion/internal/pki"
	"dominion/internal/session"
)

// renameTime is how long a rename may take before status names it. A step that has failed is repeated after it.
const renameTime = time.Minute

// followRenameBelow takes a sub-overlord's word that a rename which this overlord has allowed is done.
func (cm *Manager) followRenameBelow(ctx context.Context, sub, job string) error {
	for _, r := range cm.Storage.Renames() {
		if r.Job == job && r.Peer == sub && r.Stage == storage.RenameAllowed {
			return cm.finishRename(ctx, r)
		}
	}
	return nil // It was told before, or a restore has lost the record.
}

// FinishRenames removes the old names of the machines that have connected under their new ones.
func (cm *Manager) FinishRenames(ctx context.Context) (failed error) {
	cm.renaming.Lock()
	defer cm.renaming.Unlock()
	for _, r := range cm.Storage.Renames() {
		if !isUnfinished(r) || cm.Storage.Held() || time.Since(cm.renameFailed[r.Job]) < renameTime {
			continue
		}
		if err := cm.finishRename(ctx, r); err != nil {
			cm.renameFailed[r.Job] = time.Now()
			failed = errors.Join(failed, fmt.Errorf("rename %s to %s: %w", r.Old, r.New, err))
		}
	}
	return failed
}

func isUnfinished(r storage.Rename) bool {
	return r.Stage == storage.RenameGranted || r.Stage == storage.RenameCarried
}

// finishRename takes the steps that are possible now. Each can be repeated. The keys tell whether the names still belong
// to this machine, so that no other one is ever removed.
func (cm *Manager) finishRename(ctx context.Context, r storage.Rename) error {
	members, err := cm.Storage.Members(ctx)
	if err != nil {
		return err
	}
	oldKey := members[r.Old].Fingerprint
	hasSuccessor := oldKey != "" && oldKey != r.OldKey
	switch {
	case r.Stage == storage.RenameCarried:
	case hasSuccessor || members[r.New].Fingerprint != r.NewKey:
		return cm.Storage.AdvanceRename(ctx, r, storage.RenameDropped)
	case r.Stage == storage.RenameGranted && cm.Fleet.Session(r.New) == nil:
		return nil
	default:
		if err = cm.copyMemberships(ctx, r); err == nil {
			err = cm.Storage.AdvanceRename(ctx, r, storage.RenameCarried)
		}
	}
	if err == nil && r.Above { // This comes first, because the command returns when the old name is gone.
		asking, stop := context.WithTimeout(ctx, 10*time.Second)
		defer stop()
		err = cm.Parent.Agent.Ask(asking, session.MethodRename, session.RenameArgs{Job: r.Job, Done: true}, new(struct{}))
	}
	if err == nil && !hasSuccessor {
		err = cm.removeOldName(ctx, r)
	}
	if err != nil {
		return err
	}
	return cm.Storage.AdvanceRename(ctx, r, storage.RenameDone)
}

func (cm *Manager) removeOldName(ctx context.Context, r storage.Rename) error {
	c := operatorOf(r)
	loses := &apipb.RevokeCertResponse{Groups: cm.groupsToLeave(ctx, r.Old), Labels: cm.Storage.Labels.Of(r.Old)}
	if err := cm.forgetMachine(ctx, c, r.Old, loses, true); err != nil || r.OldKey == "" {
		return err
	}
	id, reason := pki.Identity{Role: pki.Minion, Name: r.Old}, fmt.Sprintf("renamed to %.100s", r.New)
	if _, err := cm.Registrar.Revoke(ctx, c.Actor(), id, "", reason); call.CodeOf(err) != call.NotFound {
		return err
	}
	return nil
}

// RenameNotices names the renames that take too long.
func (cm *Manager) RenameNotices() (notices []*apipb.Notice) {
	for _, r := range cm.Storage.Renames() {
		if !isUnfinished(r) || time.Since(r.At) < renameTime {
			continue
		}
		text := "%[1]s has not connected as %[2]s; if it still answers as %[1]s, repeat the rename, or remove %[2]s"
		if r.Stage == storage.RenameCarried {
			text = "%s is now %s, but its old name could not be removed; the overlord's log says why"
		}
		text = fmt.Sprintf(text, r.Old, r.New)
		notices = append(notices, &apipb.Notice{Subject: "rename", Level: apipb.NoticeWarning, Text: text})
	}
	return notices
}
