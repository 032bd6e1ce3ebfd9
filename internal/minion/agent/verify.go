package agent

import (
	"crypto/ecdsa"
	"crypto/x509"
	"maps"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/mask"
	"dominion/internal/text/private"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/steps"
	"dominion/module"
)

// maxOperators bounds the cache of verified operator certificates.
const maxOperators = 256

// A verifier decides whether this machine carries out a call. The checks run in a fixed order, and the
// first that fails decides the code. The fields above mu never change.
type verifier struct {
	name      string // of this machine, from its certificate
	trust     *pki.Trust
	jobs      memory
	keepsTime bool // the agent keeps timed orders until their time
	roster    heldRoster

	mu        sync.RWMutex
	methods   *module.Table
	policy    *policy.Policy // nil: everything is allowed
	revoked   *pki.RevocationList
	operators map[string]*operator // cache of verified certificates, by DER; cleared when revoked changes
}

// memory knows the earlier jobs. *jobStates implements it.
type memory interface {
	// Check returns nil if a job is new, and otherwise a *call.Error with Repeated or Expired.
	Check(job call.JobID, expiry, now time.Time) error
	// Birth returns when this memory began. It is zero until an overlord has set it.
	Birth() time.Time
}

// operator is a certificate that verified under the root.
type operator struct {
	name    string
	leaf    *x509.Certificate
	key     *ecdsa.PublicKey
	revoked bool
	reason  string // of the revocation
}

// sessionView is the state of a call's session that verification needs.
type sessionView struct {
	audit error         // why the overlord's audit log is not accepted; nil: it is
	skew  time.Duration // how far this machine's clock is ahead of the overlord's, if known
	peer  string        // the overlord's name
}

// verdict is a call that may run or, after a refusal, the parts that were verified before it.
type verdict struct {
	order         *call.Order       // nil: malformed, or its certificate or signature is invalid
	operator      string            // empty: the certificate or signature is invalid
	cert          *x509.Certificate // the operator's; set with operator
	method        module.Method     // set when all checks passed
	line, comment string            // describe the order for people; set when signature and arguments are valid
	salt          []byte            // it marks a private order
	args          []byte
	steps         *stepList // It is nil unless the order has steps.
	claim         roster.Claim
	timeout       time.Duration // Zero means none.
}

// verify runs every check. The error is a *call.Error.
func (v *verifier) verify(c *fleetpb.Call, s sessionView, now time.Time) (verdict, error) {
	var d verdict
	o, err := checkEncoding(c)
	if err != nil {
		return d, err
	}
	op, err := v.checkOperator(c.OperatorCert, s, now)
	if err != nil {
		return d, err
	}
	if op.revoked {
		d.order = o
		return d, call.Errorf(call.Revoked, "the certificate of operator/%s was revoked: %s", op.name, op.reason)
	}
	if err := call.VerifySignature(op.key, c.Order, c.Signature); err != nil {
		return d, call.Errorf(call.BadOrder, "%v", err)
	}
	// From here on the order is authenticated.
	d.order, d.operator, d.cert = o, op.name, op.leaf
	if call.Digest(c.Salt, c.Args) != o.ArgsDigest {
		return d, call.Errorf(call.BadOrder, "the arguments differ from those that operator/%s signed", op.name)
	}
	if err := call.VerifyName(v.name, leafIndex(c.LeafIndex), o.Count, o.Root, c.Proof); err != nil {
		return d, call.Errorf(call.BadOrder, "%v", err)
	}
	d.salt, d.args = c.Salt, c.Args
	m, known := v.table().Lookup(o.Method)
	if known {
		d.line, d.comment = m.Line(c.Salt, c.Args), truncate.Line(mask.Text(string(c.Comment)), call.MaxComment)
	}
	if d.bindEvidence(c); known && o.Method == steps.Method {
		if d.steps, err = v.planSteps(c); err != nil {
			return d, private.Error(c.Salt, err)
		}
		d.line = d.steps.Line(c.Salt)
	}
	times := *o
	if v.keepsTime && o.Timed() {
		times.NotBefore = o.IssuedAt
	}
	if err := checkTime(&times, s, now); err != nil {
		return d, err
	}
	if err := v.jobs.Check(o.Job, o.Expiry, now); err != nil {
		return d, err
	}
	if s.audit != nil {
		return d, call.Errorf(call.AuditRefused, "the audit log of overlord/%s is not accepted: %v", s.peer, s.audit)
	}
	if err := v.allowed(d.claim, d.request(now), v.name); err != nil {
		return d, err
	}
	if !known {
		return d, call.Errorf(call.NotFound, "this machine has no method %s", o.Method)
	}
	if err = hideArguments(m, c.Salt, c.Args, m.Validate(c.Args)); err == nil && d.steps != nil {
		err = private.Error(c.Salt, d.steps.Check())
	}
	if err != nil {
		return d, err
	}
	if err := d.checkGuardRights(c.GuardJudged); err != nil {
		return d, err
	}
	if err := v.checkIssuedAfterBirth(m, o); err != nil {
		return d, err
	}
	d.method = m
	return d, nil
}

// checkIssuedAfterBirth refuses an order that is older than this machine's memory of jobs, because it may have run
// under an earlier journal. Read-only methods may run twice.
func (v *verifier) checkIssuedAfterBirth(m module.Method, o *call.Order) error {
	if m.Effect() == module.Read {
		return nil
	}
	switch birth := v.jobs.Birth(); {
	case birth.IsZero():
		return call.Errorf(call.Unavailable, "this machine has not yet received its journal's start time from an "+
			"overlord, so it cannot rule out running the order twice")
	case o.IssuedAt.Before(birth):
		return call.Errorf(call.OrderTooOld, "this machine's journal began at %s, but the order was issued at %s, "+
			"so it may already have run; send the order again",
			birth.UTC().Format(time.RFC3339Nano), o.IssuedAt.UTC().Format(time.RFC3339Nano))
	}
	return nil
}

// allowed checks this machine's roster and policy, as they hold for a name.
func (v *verifier) allowed(claim roster.Claim, r policy.Request, machine string) error {
	if now := v.roster.now.Load(); now != nil {
		if err := v.judge(now, claim, r, machine); err != nil {
			return err
		}
		// The overlord could put any team into a certificate.
		r.Who.Teams = now.Version.SubjectOf(r.Who.Name).Teams
	}
	p := v.currentPolicy().WithSchemas(v.versionsOf)
	if d := p.Check(r, []string{machine}); d.Denied != nil {
		return call.Errorf(call.Denied, errtext.OwnPolicy+"does not let operator/%s call %s%s",
			r.Who.Name, d.Method, p.Reason(r.Who, d))
	}
	return nil
}

// dependsOnTime reports whether the time alone can change what allowed says of a claim.
func (v *verifier) dependsOnTime(claim roster.Claim) bool {
	if claim.Evidence != nil && claim.Right != nil {
		return true
	}
	version := v.roster.version()
	return version != nil && version.Policy.ReadsTime() || v.currentPolicy().ReadsTime()
}

// versionsOf is a steps.Catalogue.
func (v *verifier) versionsOf(method string) []module.Schema {
	if m, ok := v.table().Lookup(method); ok {
		return []module.Schema{m.Schema()}
	}
	return nil
}

// request returns the call as the policy sees it. A list of steps is no right itself.
func (d verdict) request(now time.Time) policy.Request {
	calls := policy.ListCalls(d.order.Method, d.args)
	if d.steps != nil {
		calls = d.steps.Calls()
	}
	if d.order.Early(now) {
		now = d.order.NotBefore
	}
	return policy.Request{Who: policy.SubjectOf(d.operator, d.cert), Calls: calls, Count: d.order.Count, At: now}
}

// checkEncoding parses the order and refuses a call that does not match it.
func checkEncoding(c *fleetpb.Call) (*call.Order, error) {
	o, err := call.ParseOrder(c.Order)
	if err != nil {
		return nil, call.Errorf(call.BadOrder, "%v", err)
	}
	switch {
	case c.Method != o.Method:
		return nil, call.Errorf(call.BadOrder, "the call's method differs from the method in the signed order (%s)",
			o.Method)
	case len(c.Salt) != call.SaltSize:
		return nil, call.Errorf(call.BadOrder, "the order's salt is %d bytes long; expected %d",
			len(c.Salt), call.SaltSize)
	case len(c.Args) > call.MaxArgs:
		return nil, call.Errorf(call.BadOrder, "the arguments are too large: %d bytes (the limit is %d)",
			len(c.Args), call.MaxArgs)
	}
	return o, nil
}

// checkOperator verifies the certificate under the root, with the role
// operator, and its dates against this machine's clock.
func (v *verifier) checkOperator(der []byte, s sessionView, now time.Time) (*operator, error) {
	op, err := v.operator(der)
	if err != nil {
		return nil, call.Errorf(call.BadOrder, "cannot verify the operator's certificate: %v", err)
	}
	// pki backdates the start; the tolerance covers the end.
	if now.Before(op.leaf.NotBefore.Add(-call.Tolerance)) || now.After(op.leaf.NotAfter.Add(call.Tolerance)) {
		if skewed(s.skew) {
			return nil, skewError(s)
		}
		return nil, call.Errorf(call.BadOrder, "the certificate of operator/%s is valid from %s until %s, but this "+
			"machine's clock shows %s",
			op.name, stamp(op.leaf.NotBefore), stamp(op.leaf.NotAfter), stamp(now))
	}
	return op, nil
}

// operator returns a verified certificate, from the cache when it was seen before.
func (v *verifier) operator(der []byte) (*operator, error) {
	v.mu.RLock()
	op := v.operators[string(der)]
	revoked := v.revoked
	v.mu.RUnlock()
	if op != nil {
		return op, nil
	}
	// Dates are checked by the caller at each use: the cache outlives them.
	ver, err := v.trust.VerifyRaw([][]byte{der}, time.Time{})
	if err != nil {
		return nil, err
	}
	if ver.Identity.Role != pki.Operator {
		return nil, call.Errorf(call.BadOrder, "%s is not an operator", ver.Identity)
	}
	key, ok := ver.Leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return nil, call.Errorf(call.BadOrder, "the certificate has an unsupported key type (%T)", ver.Leaf.PublicKey)
	}
	op = &operator{name: ver.Identity.Name, leaf: ver.Leaf, key: key}
	if revoked != nil {
		op.reason, op.revoked = revoked.Revoked(ver.Leaf)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.revoked != revoked { // the list changed meanwhile: check against the new one
		if op.reason, op.revoked = v.revoked.Revoked(ver.Leaf); op.revoked {
			return op, nil
		}
	}
	if v.operators == nil {
		v.operators = make(map[string]*operator)
	}
	if len(v.operators) >= maxOperators { // evict any entry: a fleet has fewer operators
		for der := range maps.Keys(v.operators) {
			delete(v.operators, der)
			break
		}
	}
	v.operators[string(der)] = op
	return op, nil
}

// setRevoked adopts a newer list and clears the cache of operators.
func (v *verifier) setRevoked(l *pki.RevocationList) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.revoked = l
	v.operators = nil
}

// revocations returns the list in use; nil when there is none yet.
func (v *verifier) revocations() *pki.RevocationList {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.revoked
}

func (v *verifier) setPolicy(p *policy.Policy) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.policy = p
}

func (v *verifier) setTable(t *module.Table) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.methods = t
}

func (v *verifier) table() *module.Table {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.methods
}

func (v *verifier) currentPolicy() *policy.Policy {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.policy
}

// checkTime checks the order's times against this machine's clock. If they cannot tell a wrong clock from
// a late call, the overlord's clock from HELLO decides. That clock can only make an order fail.
func checkTime(o *call.Order, s sessionView, now time.Time) error {
	err := o.CheckTime(now)
	if call.CodeOf(err) == call.ClockSkew {
		return err
	}
	fresh := now.Sub(o.IssuedAt).Abs() <= call.Tolerance // the operator's clock agrees with ours
	if !fresh && skewed(s.skew) {
		return skewError(s)
	}
	return err
}

func skewed(d time.Duration) bool { return d.Abs() > call.Tolerance }

func skewError(s sessionView) error {
	way := "ahead of"
	if s.skew < 0 {
		way = "behind"
	}
	return call.Errorf(call.ClockSkew, "this machine's clock is %s %s that of overlord/%s; at most %s is allowed",
		s.skew.Abs().Round(time.Second), way, s.peer, call.Tolerance)
}

// leafIndex converts i to an int, or to -1 if it is too large for any tree.
func leafIndex(i uint64) int {
	if i > call.MaxMachines {
		return -1
	}
	return int(i)
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
