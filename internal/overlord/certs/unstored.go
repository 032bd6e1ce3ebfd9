package certs

import (
	"context"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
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

// revokeUnstored locks a name out now, and revokes it when the store is back.
//
//nolint:contextcheck,nolintlint // The revocation outlives its request.
func (cm *Manager) revokeUnstored(
	ctx context.Context, c caller.Caller, id pki.Identity, r *apipb.RevokeCertRequest,
) (*connect.Response[apipb.RevokeCertResponse], error) {
	life := caller.With(cm.Life, c)
	release := cm.Access.LockOut(id, "revoked by "+c.Actor())
	cm.Background.Go(cm.CutRevoked)
	if id.Role == pki.Operator {
		cm.stopWorkOf(life, id, r.Forget)
	}

	// It has a queue of its own, because a revocation waits for the writes of other stops.
	var answer *connect.Response[apipb.RevokeCertResponse]
	err := cm.Storage.QueueStop(new(storage.StopQueue), func(context.Context) (err error) {
		answer, err = cm.revoke(life, c, id, r)
		if !storage.IsFault(err) && call.CodeOf(err) != call.Busy { // A full list must let nobody back in.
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
func (cm *Manager) stopWorkOf(ctx context.Context, id pki.Identity, isRemoval bool) {
	cm.Background.Go(func() {
		if isRemoval {
			cm.Schedules.Halt(id)
		}
		cm.Schedules.Revoke(ctx, cm.Schedules.SignedBy(id.Name, enrol.Revocation{}))
	})

	for _, job := range cm.Jobs.Table.All() {
		if p := job.Run.Plan; isRemoval && p.Operator == id.Name {
			request := connect.NewRequest(&apipb.CancelRequest{Job: p.ID.String()})
			cm.Background.Go(func() { _, _ = cm.Jobs.Cancel(ctx, request) }) // The repeated command reports a denial.
		}
	}
}
