package enrol

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/trust/pki"
)

// RecoverBelow returns the root's statement that a sub-overlord's audit log continues from a backup. It
// needs that overlord's signed request and a token of role overlord for its name, because an operator here
// must agree to give up history. A repeat of the last request gets the same statement without a token.
// source is the address of the session that brought the request. Codes: Invalid, Denied, Conflict,
// Unavailable.
func (r *Registrar) RecoverBelow(ctx context.Context, req pki.RecoverRequest, source netip.Addr) (statement []byte, err error) {
	if r.cfg.Root == nil {
		return nil, r.noRoot("confirm a restored audit log")
	}
	id := pki.Identity{Role: pki.Overlord, Name: req.Overlord}
	if err := id.Check(); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	var refusal error
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		statement, refusal, err = r.recoverBelow(tx, id, req, source)
		return err
	})
	if err == nil {
		err = refusal
	}
	if err != nil {
		return nil, fmt.Errorf("recover the audit log of %s: %w", id, err)
	}
	return statement, nil
}

// recoverBelow is the transaction of RecoverBelow. It commits after a refusal, but not after an error.
func (r *Registrar) recoverBelow(tx Tx, id pki.Identity, req pki.RecoverRequest, source netip.Addr) (statement []byte, refusal, err error) {
	var want *fleetpb.Recovery
	err = r.checkOverlordSignature(tx, id, func(pub crypto.PublicKey) (err error) {
		want, err = req.Check(pub)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	switch owner, err := tx.LogOwner(want.LogId); {
	case err != nil:
		return nil, nil, err
	case owner != id.Name:
		return nil, nil, call.Errorf(call.Denied, "the audit log %.64q does not belong to %s", want.LogId, id)
	}
	last, err := r.lastRecovery(tx, want.LogId)
	switch {
	case err != nil:
		return nil, nil, err
	case last != nil && sameRecovery(want, last): // the answer was lost
		statement, err = tx.Recovered(want.LogId)
		return statement, nil, err
	case last != nil && want.Epoch < last.Epoch && !req.Amends:
		return nil, nil, call.Errorf(call.Conflict, "this audit log has already reached epoch %d; connect a machine "+
			"that has seen that epoch, so that the log can continue from there", last.Epoch)
	}
	token, refusal, err := r.takeToken(tx, id, req.Token, source, "recovery of its audit log")
	if refusal != nil || err != nil {
		return nil, refusal, err
	}
	want.TimeMs = r.cfg.Now().UnixMilli()
	if statement, err = pki.SignRecovery(r.cfg.Root, want); err != nil {
		return nil, nil, err
	}
	if want.Epoch >= last.GetEpoch() {
		if err := tx.PutRecovered(want.LogId, statement); err != nil {
			return nil, nil, err
		}
	}
	sum := sha256.Sum256(statement)
	return statement, nil, tx.Audit(&auditpb.Record{
		TimeMs: want.TimeMs, Actor: id.String(), Action: "recovery", Subject: want.LogId, Digest: sum[:], Statement: statement,
		Detail: fmt.Sprintf("audit log of %s, by %.100q, token/%s: %d records abandoned, it goes on from %d; epoch %d",
			id, req.Actor, token.ID, want.AbandonedSize, want.RestoredSize, want.Epoch),
	})
}

// lastRecovery returns the last recovery that was signed for a log, or nil.
func (r *Registrar) lastRecovery(tx Tx, logID string) (*fleetpb.Recovery, error) {
	signed, err := tx.Recovered(logID)
	if err != nil || signed == nil {
		return nil, err
	}
	return pki.OpenRecovery(r.cfg.RootCert, signed)
}

func sameRecovery(want, signed *fleetpb.Recovery) bool {
	timed := proto.CloneOf(want)
	timed.TimeMs = signed.TimeMs
	return proto.Equal(timed, signed)
}

// takeToken spends one use of a token on something other than a certificate.
func (r *Registrar) takeToken(tx Tx, id pki.Identity, text string, source netip.Addr, what string) (t Token, refusal, err error) {
	if text == "" {
		return t, call.Errorf(call.Denied, "a token for this overlord is required, from overlord/%s: dominion token "+
			"create --role overlord --name %s", r.rootHost(), id.Name), nil
	}
	deny := func(why string) error {
		more, ok := r.denials.Take()
		if !ok {
			return nil
		}
		return r.record(tx, id.String(), "denied", id, nil, fmt.Sprintf("%s from %s: %s%s", what, from(source), why, others(more)))
	}
	hash := sha256.Sum256([]byte(text))
	t, ok, err := tx.Token(tokenID(hash))
	if err != nil {
		return t, nil, err
	}
	if !ok || subtle.ConstantTimeCompare(t.Hash[:], hash[:]) != 1 {
		return t, errToken, deny("an unknown token")
	}
	a := &asking{Request: pki.Request{Identity: id}, source: source.Unmap().WithZone("")}
	switch why, err := r.unfit(tx, t, a); {
	case err != nil:
		return t, nil, err
	case why != "":
		return t, call.Errorf(call.Denied, "token %s: %s", t.ID, why), deny("token " + t.ID + ": " + why)
	}
	t.Used++
	return t, nil, tx.PutToken(t)
}
