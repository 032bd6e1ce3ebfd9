// Package approval opens the requests that wait for a second person, and describes them from their signed bytes alone.
package approval

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/target"
)

// Request is a request whose parts fit its statement. The caller asks the roster about its author.
type Request struct {
	*roster.Evidence
	Comment  string
	Order    *call.Order       // It is nil for other kinds.
	Names    []string          // These are the order's machines.
	Schedule *schedules.Opened // It is nil for other kinds.
	Method   string            // It is empty for a right.
	Args     []byte
}

// Open recomputes all digests. The error has the code Invalid.
func Open(m *apipb.ApprovalRequest, trust *pki.Trust) (*Request, error) {
	e, err := roster.OpenEvidence(m.GetEvidence())
	r := &Request{Evidence: e, Comment: m.GetComment()}
	var salt []byte
	switch {
	case err != nil:
	case e.Kind == roster.Order && m.Call != nil && m.Schedule == nil:
		salt, err = m.Call.Salt, r.openOrder(m.Call, trust)
	case e.Kind == roster.Schedule && m.Call == nil:
		salt, err = r.openSchedule(m.Schedule, trust)
	case e.Kind != roster.Right || m.Call != nil || m.Schedule != nil:
		err = errors.New("it contains no order, schedule or right")
	}
	if err == nil && (len(r.Comment) > call.MaxComment || e.Comment != roster.HideComment(salt, r.Comment)) {
		err = errors.New("its comment does not match the signature")
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the request does not verify: %v", err)
	}
	return r, nil
}

func (r *Request) openOrder(c *apipb.CallRequest, trust *pki.Trust) error {
	signer, badSigner := trust.VerifyRaw([][]byte{c.OperatorCert}, time.Time{})
	order, badOrder := call.ParseOrder(c.Order)
	names, badNames := target.Unfold(c.Names)
	if err := cmp.Or(badSigner, badOrder, badNames); err != nil {
		return err
	}
	slices.Sort(names)
	if tree, err := call.NewNames(names); err != nil || tree.Root() != order.Root || tree.Len() != order.Count {
		return errors.New("its list of machines does not match the signature")
	}
	if len(c.Salt) != call.SaltSize || len(c.Args) > call.MaxArgs || call.Digest(c.Salt, c.Args) != order.ArgsDigest {
		return errors.New("its arguments do not match the signature")
	}
	r.Order, r.Names, r.Method, r.Args = order, names, order.Method, c.Args
	return roster.Bind(r.Encoded, roster.Order, c.Order, signer.Leaf).Invalid
}

func (r *Request) openSchedule(document []byte, trust *pki.Trust) (salt []byte, err error) {
	var signed schedules.Signed
	if json.Unmarshal(document, &signed) != nil || signed.Args == nil {
		return nil, errors.New("its schedule has no steps")
	}
	signed.Evidence, r.Method, r.Args = r.Encoded, steps.Method, signed.Args
	if r.Schedule, err = signed.Open(trust); err != nil {
		return nil, err
	}
	return signed.Salt, r.Schedule.Claim.Invalid
}

// DescribeWork returns an order or a schedule as machines will judge it. known has the sorted machines of the fleet.
func (r *Request) DescribeWork(schemas steps.Catalogue, known []string) roster.Work {
	w := roster.Work{Machines: r.Names, Schemas: schemas}
	w.Calls, w.At = policy.ListCalls(r.Method, r.Args), time.Now()
	if list := r.parseSteps(); list != nil {
		w.Calls = steps.NewPlan(list, schemas).Calls()
	}
	if r.Schedule != nil {
		w.Machines, w.At = r.Schedule.Among(known), r.Schedule.Next(w.At)
	} else if w.Count = r.Order.Count; r.Order.Early(w.At) {
		w.At = r.Order.NotBefore
	}
	return w
}

// parseSteps returns nil for other methods, and for a list that machines would refuse.
func (r *Request) parseSteps() *steps.List {
	if r.Method == steps.Method {
		if list, err := steps.Parse(r.Args); err == nil {
			return list
		}
	}
	return nil
}
