package certs

import (
	"context"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/jobs"
	"dominion/internal/overlord/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// Without its store, an overlord refuses a revoked name from memory, and tells the machines to drop that name's work.
// It signs a list only inside a transaction. So no number is used twice, and after a restart no machine has a list
// that looks like the proof of a restore.

// mayRevokeUnstored reports whether memory suffices to tell what a request revokes.
func (cm *Manager) mayRevokeUnstored(id pki.Identity, r *apipb.RevokeCertRequest) bool {
	if r.DryRunName != "" || r.Serial != "" || !cm.Registrar.IsRevocable(id, r.Reason) {
		return false
	}
	if id.Role == pki.Operator {
		return id.Name != caller.Root
	}

	state, isMember := cm.Fleet.State(id.Name)
	return isMember && id.Role != pki.Issuing && state.Sub == (id.Role == pki.Overlord)
}

// RedoRevocation revokes a name before any session begins; see Storage.RedoStops. It spares a successor.
func (cm *Manager) RedoRevocation(ctx context.Context, note *storage.StopNote) error {
	certs, err := cm.Storage.DB.CertsOf(ctx, string(note.Role), note.Object)
	if err != nil {
		return err
	}

	var hasOld, hasNew bool
	for _, c := range certs {
		isOld := c.NotBefore.Add(pki.Backdate).Before(note.At)
		isValid := c.Revoked.IsZero() && c.NotAfter.After(note.At)
		hasOld = hasOld || (isOld && isValid)
		hasNew = hasNew || !isOld
	}
	id := pki.Identity{Role: note.Role, Name: note.Object}
	wasRevoked := note.HasLater(strings.TrimPrefix(id.String(), "minion/"), "revoked", "cert.revoke")
	isSettled := !hasOld && (wasRevoked || hasNew)
	if !isSettled {
		// Each cancellation has a note of its own. The queue repeats and logs a write that fails.
		_, _ = cm.revokeUnstored(ctx, note, nil)
	}
	return nil
}

// revokeUnstored locks a name out now, and revokes it when the store is back. The removal of an operator cancels that
// operator's jobs among open.
//
//nolint:contextcheck,nolintlint // The revocation outlives its request.
func (cm *Manager) revokeUnstored(
	ctx context.Context, note *storage.StopNote, open []*jobs.Running,
) (*connect.Response[apipb.RevokeCertResponse], error) {
	c := caller.From(ctx)
	id := pki.Identity{Role: note.Role, Name: note.Object}
	r := &apipb.RevokeCertRequest{Reason: note.Reason, Forget: note.IsRemoval}

	life := caller.With(cm.Life, c)
	release := cm.Access.LockOut(id, "revoked by "+c.Actor())
	cm.Background.Go(cm.CutRevoked)
	if id.Role == pki.Operator {
		cm.stopWorkOf(life, id, r.Forget, open)
	}

	// It has a queue of its own, because a revocation waits for the writes of other stops.
	var answer *connect.Response[apipb.RevokeCertResponse]
	err := cm.Storage.QueueStop(new(storage.StopQueue), note, func(context.Context) (err error) {
		answer, err = cm.revoke(life, c, id, r)
		if !storage.IsStopPending(err) {
			release()
		}
		return err
	})(ctx)
	if err == nil {
		return answer, nil
	}
	if storage.IsFault(err) {
		err = call.Errorf(call.Unavailable, "%s; only this overlord refuses %s until then; "+
			"repeat the command when the store is back", call.DetailOf(err), id)
	}
	return nil, err
}

// stopWorkOf stops an operator's schedules. For a removal it also cancels the jobs, as the command would
// after a successful answer.
func (cm *Manager) stopWorkOf(ctx context.Context, id pki.Identity, isRemoval bool, open []*jobs.Running) {
	cm.Background.Go(func() {
		if isRemoval {
			cm.Schedules.Halt(id)
		}
		cm.Schedules.Revoke(ctx, cm.Schedules.SignedBy(id.Name, enrol.Revocation{}))
	})

	for _, job := range open {
		if p := job.Run.Plan; isRemoval && p.Operator == id.Name {
			request := connect.NewRequest(&apipb.CancelRequest{Job: p.ID.String()})
			cm.Background.Go(func() { _, _ = cm.Jobs.Cancel(ctx, request) }) // The repeated command reports a denial.
		}
	}
}
