package job

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/work/callargs"
	"dominion/internal/work/setting"
	"dominion/internal/work/steps"
)

// Request is a job as one overlord has it: the description, the machines, and the job's identity there.
type Request struct {
	Spec
	Whom
	// Scope is the one that NewScope has built from Whom. If it is nil, NewPlan builds it.
	Scope *Scope
	// Unknown holds the operator's names that match no machine. They are reported, and get no call.
	Unknown []string
	// Clashing lists the names in Unknown that several machines with different keys share.
	Clashing []string
	// Undecided has the names in Unknown that belong to machines, whose sub-overlord has not said whether they match.
	Undecided nameset.Set
	// Continues is the job whose call this one repeats, or zero.
	Continues call.JobID
	// Refused holds the machines that the parent no longer allows to run the order.
	Refused []*fleetpb.Refusal
	// Rollout divides the machines into stages; nil sends the order to all at once. It cannot be combined
	// with Wait, because a disconnected machine would hold up its stage.
	Rollout *Rollout

	// ID identifies the job on this overlord; zero means the id in the order.
	ID call.JobID
	// Operator is the name of the order's signer.
	Operator string
	// Created is when this overlord accepted the job; zero means now.
	Created time.Time
}

// Traits are the facts about an order's method that change how its job runs.
type Traits struct {
	// Read is set if the method only reads, so that it is safe to run twice.
	Read bool
	// Restarts is set if the method may take the agent down. The job then waits until Timeout, however long that is.
	Restarts bool
	// Steps is nil unless the order has a list of steps.
	Steps *steps.Plan
	// Settings has what the built-in changes of the order set.
	Settings []setting.Setting
	// MaskError removes secrets from the detail of a result. It may be nil.
	MaskError func(string) string
}

// Plan is a checked request. It determines the call that each machine is sent.
type Plan struct {
	Request
	*Scope
	Traits
	Order  *call.Order
	shared []byte // encoded fleetpb.Call without leaf index, proof and timeout

	undoTime time.Duration // undoTime is zero unless the call is a guarded change.

	// Set with Rollout: each machine's stage, from 0, and each stage's positions in Machines, ascending.
	stageOf []int32
	stages  [][]int32

	setsOf map[string][][]string // setsOf has the sets of Rollout.Partners that contain a machine.
}

// NewPlan checks that the arguments and salt match the order's digest, and that the names match its root
// and count. The caller checks the signature and sets Traits. Errors are *call.Error.
func NewPlan(r Request) (*Plan, error) {
	o, err := call.ParseOrder(r.Signed.Order)
	if err != nil {
		return nil, call.Errorf(call.BadOrder, "%v", err)
	}
	if len(r.Salt) != call.SaltSize || len(r.Args) > call.MaxArgs {
		return nil, call.Errorf(call.Invalid, "the salt is %d bytes and the arguments are %d bytes; expected %d and "+
			"at most %d",
			len(r.Salt), len(r.Args), call.SaltSize, call.MaxArgs)
	}
	if call.Digest(r.Salt, r.Args) != o.ArgsDigest {
		return nil, call.Errorf(call.BadOrder, "the arguments do not match the signed order")
	}
	scope := r.Scope
	if scope == nil {
		if scope, err = NewScope(r.Whom); err != nil {
			return nil, err
		}
	}
	if scope.Tree.Len() != o.Count || scope.Tree.Root() != o.Root {
		return nil, call.Errorf(call.BadOrder, "the %d machines in the request do not match the %d in the signed "+
			"order", scope.Tree.Len(), o.Count)
	}
	for _, n := range r.Unknown {
		if _, dup := scope.Tree.Index(n); dup {
			return nil, call.Errorf(call.Invalid, "%q is listed both as a machine of the order and as an "+
				"unknown name", n)
		}
	}
	if r.Created.IsZero() {
		r.Created = time.Now()
	}
	if o.Timed() && r.Rollout == nil && !r.Part { // A parent has decided that already.
		r.Wait = true
	}
	if r.Wait && r.AcceptedUs == 0 {
		r.AcceptedUs = r.Created.UnixMicro()
	}
	if r.ID.IsZero() {
		r.ID = o.Job
	}
	r.Nominal = cmp.Or(r.Nominal, r.Timeout)
	slices.Sort(r.Unknown)
	r.Unknown = slices.Compact(r.Unknown)
	shared, err := proto.Marshal(r.toCall(o.Method))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "encode the call: %v", err)
	}
	p := &Plan{Request: r, Scope: scope, Order: o, shared: shared}
	p.undoTime = callargs.ReadGuard(o.Method, r.Args).LimitUndo()
	if r.Rollout != nil {
		if r.Wait {
			return nil, call.Errorf(call.Invalid, "a rollout cannot wait for machines that are offline")
		}
		if err := p.divide(); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Rights returns the methods that the operator must be allowed to call.
func (p *Plan) Rights() []string { return policy.ListMethods(p.PolicyRequest().Calls) }

// PolicyRequest returns the order as a policy sees it, without its operator.
func (p *Plan) PolicyRequest() policy.Request {
	r := policy.Request{Calls: policy.ListCalls(p.Order.Method, p.Args), Count: p.Order.Count, At: time.Now()}
	if p.Steps != nil {
		r.Calls = p.Steps.Calls()
	}
	if p.Order.Early(r.At) {
		r.At = p.Order.NotBefore
	}
	return r
}

// cleanupTime returns how long steps or an undo may still run after a cancellation or the timeout.
func (p *Plan) cleanupTime() time.Duration {
	if p.Steps == nil {
		return p.undoTime
	}
	return p.Steps.Cleanup + p.Steps.Undo
}

// explainUnknown returns the result for a name in Unknown.
func (p *Plan) explainUnknown(name string) call.Result {
	res := call.Result{Machine: name, Code: call.UnknownName, Detail: detailNoMap}
	switch {
	case p.ways == nil:
		res.Detail = detailNoName
	case slices.Contains(p.Clashing, name):
		res.Detail = detailClash
	case p.Undecided.Has(name):
		res.Cause = call.Undecided
		res.Detail = errtext.Undecided
	}
	return res
}

// FindSettings sets Settings, and DueUs unless that is known. The caller has set Steps.
func (p *Plan) FindSettings() {
	calls := []policy.Call{{Method: p.Order.Method, Args: p.Args}}
	if p.Steps != nil {
		calls = p.Steps.ListCalls()
	}
	for i, c := range calls {
		for _, s := range setting.List(c.Method, c.Args) {
			s.Step = i
			p.Settings = append(p.Settings, s)
		}
	}

	if call.Private(p.Salt) {
		setting.HideDigests(p.Settings, p.ID.String())
	}
	if p.Steps != nil { // A list carries the manifests of its small copies.
		setting.AttachManifests(p.Settings, func(put *callargs.PutIn) []byte { return p.Steps.Files[put.Manifest] })
	}

	switch {
	case len(p.Settings) == 0:
	case p.Order.Timed(), p.Part && p.DueUs == 0:
		p.DueUs = p.Order.NotBefore.UnixMicro()
	case p.DueUs == 0:
		p.DueUs = p.Created.UnixMicro()
	}
}

// Call returns the body of the CALL frame for machine i of Machines. Its two parts concatenate to one
// fleetpb.Call: shared is the same for all machines, and part is appended to own[:0]. remaining is the
// call's timeout; zero means no limit.
func (p *Plan) Call(i int, remaining time.Duration, own []byte) (shared, part []byte) {
	var room [24][]byte // more hashes than a proof for call.MaxMachines needs
	own = own[:0]
	if p.leaf != nil {
		i = int(p.leaf[i])
	}
	if remaining > 0 {
		own = protowire.AppendTag(own, 3, protowire.VarintType)
		own = protowire.AppendVarint(own, uint64(max(remaining.Milliseconds(), 1)))
	}
	own = protowire.AppendTag(own, 8, protowire.VarintType)
	own = protowire.AppendVarint(own, uint64(i))
	for _, h := range p.Tree.Proof(room[:0], i) {
		own = protowire.AppendTag(own, 9, protowire.BytesType)
		own = protowire.AppendBytes(own, h)
	}
	return p.shared, own
}
