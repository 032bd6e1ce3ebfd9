package renaming

import (
	"context"
	"fmt"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/errtext"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// keyState is what the store knows of a name with one key.
type keyState int

const (
	keyUnrecorded keyState = iota // The name is free, and no certificate of the key is recorded.
	keyValid                      // The key has the name.
	keyRenamed                    // The last step of the rename has revoked it.
	keyGone                       // It was revoked for another reason, or another key has the name.
)

// renameStep is the next step of a rename whose history has not followed yet.
type renameStep int

const (
	stepWait renameStep = iota
	stepCarry
	stepAbandon
)

// renameFacts is all that decides that step.
type renameFacts struct {
	oldKey, newKey keyState
	isFromBackup   bool // isFromBackup reports whether the rename may have gone further than the store knows.
	hasKeptOldName bool
	hasArrived     bool // hasArrived reports whether the machine is connected under its new name.
}

func (f renameFacts) chooseStep() renameStep {
	// After a restore, machines return the revocation with which the rename had finished.
	hadFinished := f.isFromBackup && f.oldKey == keyRenamed

	switch {
	case !hadFinished && (f.oldKey != keyValid || f.hasKeptOldName):
		return stepAbandon // So a machine that is revoked meanwhile cannot return under its new name.
	case f.newKey == keyUnrecorded && f.isFromBackup:
		return stepWait // The overlord records the certificate when the machine shows it.
	case f.newKey != keyValid:
		return stepAbandon
	case hadFinished || f.hasArrived:
		return stepCarry
	}
	return stepWait
}

// describeRenamed returns the reason with which a rename revokes the old name.
func describeRenamed(r storage.Rename) string {
	return fmt.Sprintf("%s%.100s", errtext.RenamedTo, r.New)
}

func (rn *Renamer) gatherRenameFacts(ctx context.Context, r storage.Rename) (f renameFacts, err error) {
	f.isFromBackup = rn.Storage.MayPredateRestore(r.At)
	f.hasKeptOldName = rn.hasKeptOldName(r)
	f.hasArrived = r.Stage == storage.RenameAllowed || rn.Fleet.Session(r.New) != nil

	if f.oldKey, err = rn.findKeyState(ctx, r, r.Old, r.OldKey); err != nil {
		return f, err
	}
	f.newKey, err = rn.findKeyState(ctx, r, r.New, r.NewKey)
	return f, err
}

// findKeyState takes an empty key for a machine below a sub-overlord, whose names must not be those of own machines.
func (rn *Renamer) findKeyState(ctx context.Context, r storage.Rename, name, key string) (keyState, error) {
	members, err := rn.Storage.Members(ctx)
	if err != nil || members[name].Fingerprint == key {
		return keyValid, err
	}

	certs, err := rn.Storage.DB.CertsOf(ctx, string(pki.Minion), name)
	certs = slices.DeleteFunc(certs, func(c enrol.Cert) bool { return c.Fingerprint != key })
	switch {
	case slices.ContainsFunc(certs, func(c enrol.Cert) bool { return c.Reason == describeRenamed(r) }):
		return keyRenamed, err
	case len(certs) == 0 && members[name].Fingerprint == "":
		return keyUnrecorded, err
	}
	return keyGone, err
}

// listRestoredRenames returns the renames that finish when the hold ends.
func (rn *Renamer) listRestoredRenames(ctx context.Context) (effects []*apipb.RestoreEffect, _ error) {
	for _, r := range rn.Storage.Renames() {
		if !isUnfinished(r) {
			continue
		}
		facts, err := rn.gatherRenameFacts(ctx, r)
		if err != nil {
			return nil, err
		}

		if facts.newKey == keyUnrecorded && facts.hasArrived { // The end of the hold records it.
			facts.newKey = keyValid
		}
		if r.Stage == storage.RenameCarried || facts.chooseStep() == stepCarry {
			effects = append(effects, &apipb.RestoreEffect{
				Kind: "rename", Name: r.New, Machines: r.Old, State: "finished",
			})
		}
	}
	return effects, nil
}
