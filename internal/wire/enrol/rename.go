package enrol

import (
	"cmp"
	"context"

	"dominion/call"
	"dominion/internal/trust/pki"
)

// Rename is a machine's request for the certificate of another name.
type Rename struct {
	pki.Request
	Former string // It is the machine's present name.
	Actor  string // This operator has ordered it.
}

// GrantRename certifies a fresh key under a free name. The caller has checked the order and its operator's rights, and
// revokes the former name later. Codes: Conflict, Denied by a hook, Unavailable.
func (r *Registrar) GrantRename(ctx context.Context, req Rename) (chain [][]byte, err error) {
	a := &asking{Request: req.Request, fingerprint: pki.Fingerprint(req.PublicKey)}
	var hooks *vetting
	if r.hooked(pki.Minion, hookSign) {
		if hooks, err = r.vetOrFail(ctx, hookSign, []hookSubject{a.subject(hookSign, req.Actor)}); err != nil {
			return nil, err
		}
	}
	var cert Cert
	err = r.cfg.Store.Update(ctx, func(tx Tx) (err error) {
		if err := cmp.Or(refuseEphemeralRename(tx, req.Former), r.checkRename(tx, a)); err != nil {
			return err
		}
		t := pki.Template{Identity: a.Identity, PublicKey: a.PublicKey}
		if r.cfg.Life != nil {
			t.Life, err = r.cfg.Life(tx, req.Former) // A node gets its new name only later.
		}
		if err == nil {
			cert, err = r.grant(tx, t, req.Actor, req.Actor, "enrolled")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	r.notifyGranted(a.Identity)
	hooks.follow(ctx)
	return r.chain(pki.Minion, cert.DER), nil
}

func (r *Registrar) checkRename(tx Tx, a *asking) error {
	switch err := r.loadNameState(tx, a); {
	case err != nil:
		return err
	case a.banned != nil || a.twin != nil:
		return call.Errorf(call.Conflict, "a new key is required to rename a machine")
	case a.taken != "":
		return call.Errorf(call.Conflict, "%s", a.taken)
	case a.owner() != nil:
		return call.Errorf(call.Conflict, "another machine has the name %s", a.Identity.Name)
	}
	return nil
}
