package removal

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
)

// This file has what a restore changes for removals and revocations.

// banUnknown refuses a name that has nothing to revoke, if a restore may have lost its certificate. After the hold, the
// name is more likely mistyped.
func (rm *Remover) banUnknown(ctx context.Context, w *removal) error {
	c := caller.From(ctx)
	m := &w.certs.All[0]
	if err := rm.banUnrecorded(ctx, c, []pki.Identity{m.Identity}); err != nil {
		return err
	}
	p := w.plans[m.Identity.Name]
	if certs, _ := rm.Storage.DB.CertsOf(ctx, string(w.role), m.Identity.Name); len(certs) > 0 {
		return nil
	}

	err := rm.Storage.Record(ctx, &auditpb.Record{
		Actor: c.Actor(), Action: "restore.revoked", Subject: m.Identity.String(), Detail: "no certificate is on record",
	})
	if err != nil {
		rm.Log.Error("the name was revoked, but the revocation could not be written to the audit log", "name",
			m.Identity.String(), "error", err)
	}

	_, revoked := rm.Access.LostSubs()
	isLostSub := w.role == pki.Overlord && slices.Contains(revoked, m.Identity.Name)
	w.isUnrecorded = isLostSub || (rm.Storage.Held() && p.refusal != refusedBelow)
	if w.isUnrecorded {
		p.refusal = notRefused
	}
	m.Err = call.Errorf(call.NotFound, "%s; if %s was enrolled after the restored backup was made, it is refused "+
		"from now on",
		call.DetailOf(m.Err), m.Identity)
	return nil
}

// checkOfflineIsKnown refuses to remove the offline machines during a hold, when every machine looks offline.
func (rm *Remover) checkOfflineIsKnown(r *apipb.RemoveMachinesRequest) error {
	if !r.Offline {
		return nil
	}
	return rm.Storage.CheckNotHeld()
}
