package removal

import (
	"context"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

// Without its store, an overlord refuses a revoked name from memory, and tells the machines to drop that name's work.
// It signs a list only inside a transaction. So no number is used twice, and after a restart no machine has a list
// that looks like the proof of a restore.

// mayRevokeUnstored reports whether memory suffices to tell what the request for one name revokes.
func (rm *Remover) mayRevokeUnstored(r removalRequest) bool {
	id := pki.Identity{Role: r.role, Name: r.names[0]}
	if r.isDryRun || r.serial != "" || !rm.Registrar.IsRevocable(id, r.reason) {
		return false
	}
	if id.Role == pki.Operator {
		return id.Name != caller.Root
	}

	state, isMember := rm.Fleet.State(id.Name)
	return isMember && id.Role != pki.Issuing && state.Sub == (id.Role == pki.Overlord)
}

// tryWithStore calls use, unless the store is away and the caller can do without it. It reports whether the caller must.
func (rm *Remover) tryWithStore(ctx context.Context, canDoWithout bool, use func() error) (isStoreAway bool) {
	if canDoWithout && storage.TryBriefly(ctx, rm.Storage.CheckLease) != nil {
		return true
	}
	err := use()
	return canDoWithout && unstoredstops.IsFault(err) && rm.Storage.Problem() != ""
}

func (rm *Remover) newRevocationNote(ctx context.Context, r removalRequest) *unstoredstops.Note {
	note := rm.Storage.NewStopNote(unstoredstops.CertRevoke, caller.From(ctx).Actor(), target.Fold(r.names))
	note.Role = r.role
	note.Reason = r.reason
	note.IsRemoval = r.isRemoval
	return note
}

// RedoRevocation revokes some names before any session begins; see Storage.RedoStops. It spares successors.
func (rm *Remover) RedoRevocation(ctx context.Context, note *unstoredstops.Note) error {
	names, err := target.Unfold(note.Object)
	if err != nil {
		return err
	}
	var open []string
	for _, name := range names {
		certs, err := rm.Storage.DB.CertsOf(ctx, string(note.Role), name)
		if err != nil {
			return err
		}
		if !isSettled(note, pki.Identity{Role: note.Role, Name: name}, certs) {
			open = append(open, name)
		}
	}

	if len(open) > 0 {
		note.Object = target.Fold(open)
		// Each cancellation has a note of its own. The queue repeats and logs a write that fails.
		_, _ = rm.revokeUnstored(ctx, note, nil)
	}
	return nil
}

// isSettled reports whether the store has a noted revocation of a name, or a successor.
func isSettled(note *unstoredstops.Note, id pki.Identity, certs []enrol.Cert) bool {
	var hasOld, hasNew bool
	for _, c := range certs {
		isOld := c.NotBefore.Add(pki.Backdate).Before(note.At)
		isValid := c.Revoked.IsZero() && c.NotAfter.After(note.At)
		hasOld = hasOld || (isOld && isValid)
		hasNew = hasNew || !isOld
	}
	wasRevoked := note.HasLater(strings.TrimPrefix(id.String(), "minion/"), "revoked", "cert.revoke")
	return !hasOld && (wasRevoked || hasNew)
}

// revokeUnstored locks the names of a note out now, and revokes them when the store is back. The removal of an operator
// cancels that operator's jobs among open.
//
//nolint:contextcheck,nolintlint // The revocation outlives its request.
func (rm *Remover) revokeUnstored(ctx context.Context, note *unstoredstops.Note, open []*jobs.Running) (*removal, error) {
	c := caller.From(ctx)
	names, _ := target.Unfold(note.Object) // The callers have folded them.
	r := removalRequest{
		role: note.Role, names: nameset.Sort(names), reason: note.Reason, isRemoval: note.IsRemoval, isAlone: len(names) == 1,
	}

	life := caller.With(rm.Life, c)
	release := rm.Access.LockOut(r.role, nameset.Of(r.names...), "revoked by "+c.Actor())
	rm.Background.Go(rm.Revocations.CutRevoked)
	if r.role == pki.Operator {
		rm.stopWorkOf(life, pki.Identity{Role: r.role, Name: names[0]}, r.isRemoval, open)
	}

	// It has a queue of its own, because a revocation waits for the writes of other stops.
	var done *removal
	err := rm.Storage.Unstored.QueueStop(new(unstoredstops.Queue), note, func(context.Context) (err error) {
		done, err = rm.remove(life, r)
		if !unstoredstops.IsPending(err) {
			release()
		}
		return err
	})(ctx)
	if err == nil {
		return done, nil
	}
	if unstoredstops.IsFault(err) {
		who := "them"
		if r.isAlone {
			who = pki.Identity{Role: r.role, Name: names[0]}.String()
		}
		err = call.Errorf(call.Unavailable, "%s; only this overlord refuses %s until then; "+
			"repeat the command when the store is back", call.DetailOf(err), who)
	}
	return nil, err
}

// stopWorkOf stops an operator's schedules. For a removal it also cancels the jobs, as the command would
// after a successful answer.
func (rm *Remover) stopWorkOf(ctx context.Context, id pki.Identity, isRemoval bool, open []*jobs.Running) {
	rm.Background.Go(func() {
		if isRemoval {
			rm.Schedules.Halt(id)
		}
		rm.Schedules.Revoke(ctx, rm.Schedules.SignedBy(id.Name, enrol.Revocation{}))
	})

	for _, job := range open {
		if p := job.Run.Plan; isRemoval && p.Operator == id.Name {
			request := &apipb.CancelRequest{Job: p.ID.String()}
			rm.Background.Go(func() { _, _ = rm.Jobs.Cancel(ctx, request) }) // The repeated command reports a denial.
		}
	}
}
