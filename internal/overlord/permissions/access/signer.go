package access

import (
	"context"
	"crypto/ecdsa"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/work/job"
)

// VerifySigner checks that the caller signed the order with a valid certificate. Minions check again.
func (ac *Control) VerifySigner(c caller.Caller, p *job.Plan) error {
	id, err := ac.VerifyOrder(p.Signed)
	if err == nil && id != c.Identity {
		return call.Errorf(call.Denied, "the order was signed by %s, but sent by %s", id, c.Identity)
	}
	return err
}

// VerifyOrder verifies an order's signature and certificate, and returns the operator who signed it.
func (ac *Control) VerifyOrder(s call.Signed) (pki.Identity, error) {
	return ac.verifyOrderAt(s, time.Now())
}

// VerifyParentsOrder is VerifyOrder, but takes an order whose single sign-on has ended. The parent sends it again after
// each new session, to get the results and to be able to cancel it. Machines start nothing for it.
func (ac *Control) VerifyParentsOrder(s call.Signed) (pki.Identity, error) {
	if v, err := ac.Trust.VerifyRaw([][]byte{s.Cert}, time.Time{}); err == nil && pki.IsSignOn(v.Leaf) {
		return ac.verifyOrderAt(s, time.Time{})
	}
	return ac.VerifyOrder(s)
}

func (ac *Control) verifyOrderAt(s call.Signed, now time.Time) (pki.Identity, error) {
	v, err := ac.Trust.VerifyRaw([][]byte{s.Cert}, now)
	if err != nil {
		code := call.Denied
		if _, malformed := pki.ParseChain([][]byte{s.Cert}); malformed != nil {
			code = call.BadOrder
		}
		return pki.Identity{}, call.Errorf(code, "the operator's certificate: %v", err)
	}
	if err := ac.NotRevoked(v); err != nil {
		return pki.Identity{}, err
	}
	if v.Identity.Role != pki.Operator {
		return v.Identity, call.Errorf(call.Denied, "%s is not an operator", v.Identity)
	}
	pub, ok := v.Leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return v.Identity, call.Errorf(call.BadOrder, "the operator's key is not an ECDSA key")
	}
	if err := call.VerifySignature(pub, s.Order, s.Signature); err != nil {
		return v.Identity, call.Errorf(call.BadOrder, "%v", err)
	}
	return v.Identity, nil
}

// Limits on the audit record of a denial. Its subject could be as large as a request.
const (
	recordTime      = 30 * time.Second // timeout for storing the record
	deniedPerMinute = 60               // records of one caller
	deniedSubject   = 300              // bytes of the subject
	deniedWhy       = 4000             // bytes of the reason
)

// AuditDenied records a refusal in the audit log. The refusal stands even if that fails. The records of
// each caller are rate-limited so that they cannot fill the disk, but the first for each action in a
// minute is always written.
func (ac *Control) AuditDenied(ctx context.Context, c caller.Caller, action, subject, why string) {
	if isPreview(ctx) {
		return
	}
	subject, why = truncate.Bytes(subject, deniedSubject), truncate.Bytes(why, deniedWhy)
	ac.deniedTotal.Inc()
	ac.Log.Warn("denied", "actor", c.Actor(), "action", action, "subject", subject, "why", why)
	now := time.Now()
	_, first := ac.denials.Take(now, c.Actor()+" "+ac.knownAction(action), 1)
	more, ok := 0, true
	if !first {
		more, ok = ac.denials.Take(now, c.Actor(), deniedPerMinute)
	}
	if !ok {
		if r := RequestFrom(ctx); r != nil { // throttle a flood even if no other operator is active
			_ = r.share.requests.Wait(ctx) // fails only if the caller has left
		}
		return
	}
	detail := auditindex.DescribeDenial(action, why, more)
	rec := &auditpb.Record{Actor: c.Actor(), Action: auditindex.ActionDenied, Subject: subject, Detail: detail}
	// A caller must not be able to prevent the record by disconnecting.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTime)
	defer cancel()
	if err := ac.Storage.Record(last, rec); err != nil {
		ac.Log.Error("cannot write a denied request to the audit log", "error", err)
	}
}

// knownAction returns an action's name, or "" for a name that the caller made up.
func (ac *Control) knownAction(action string) string {
	_, known := ac.methods.Lookup(action)
	if known || policy.IsAction(action) {
		return action
	}
	return ""
}
