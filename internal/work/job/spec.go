package job

import (
	"math"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/roster"
	"dominion/target"
)

// Spec describes a job: the signed order, and all that the operator sent with it except the machines.
//
// This file holds every conversion between a Spec and a message. The store keeps a field that has no column in the
// message of ToDelegate, so a field that reaches a sub-overlord also outlasts a restart.
type Spec struct {
	// Signed is the order with its signature and the operator's certificate.
	Signed call.Signed
	// Salt and Args, a JSON object, give the order's digest.
	Salt, Args []byte
	// Target is the expression as the operator wrote it. It is only shown.
	Target string
	// Comment is the operator's comment, with secrets masked. It is only shown.
	Comment string
	// Timeout limits each call once it runs. Zero means no limit. Each sub-overlord gets a little less.
	Timeout time.Duration
	// Nominal is the timeout as the operator gave it, for messages. Zero means Timeout.
	Nominal time.Duration
	// Stream asks for live output.
	Stream bool
	// Wait gives disconnected machines the call when they return, until the order expires.
	Wait bool
	// AcceptedUs is when the first overlord took an order that waits for machines, in Unix microseconds, or zero. A
	// machine sorts late work by it.
	AcceptedUs int64
	// DueUs is an order's own time, or else when the first overlord got it or its request for an approval, in Unix
	// microseconds. It is zero if the order has no Settings.
	DueUs int64
	// LeftOut has the folded machines that the operator has left out for their maintenance. A rerun includes them.
	LeftOut string
	// ExtendsDeadline reports whether this overlord and all above it give a call that waits one more timeout.
	ExtendsDeadline bool
	// GuardJudged reports whether this overlord and all above it judge the further rights of a guarded change.
	GuardJudged bool
	// DuringMaintenance gives machines in maintenance the call too.
	DuringMaintenance bool
	// Evidence has the personal signature and the approvals, for machines with a roster.
	Evidence []byte
}

const (
	maxMillis = uint64(math.MaxInt64 / time.Millisecond) // A time.Duration holds no more.
	maxTarget = 64 << 10                                 // A parent's target is cut to so many bytes.
)

// SpecFromClient reads an operator's request. Errors have the code Invalid.
func SpecFromClient(req *apipb.CallRequest) (Spec, error) {
	if req.TimeoutMs > maxMillis {
		return Spec{}, call.Errorf(call.Invalid, "a timeout of %d ms is too long", req.TimeoutMs)
	}
	if len(req.Evidence) > roster.MaxEvidence {
		return Spec{}, call.Errorf(call.Invalid, "the order's roster signatures are larger than %d bytes",
			roster.MaxEvidence)
	}
	if _, err := target.Unfold(req.LeftOut); err != nil {
		return Spec{}, call.Errorf(call.Invalid, "left_out: %v", err)
	}
	return Spec{
		LeftOut: req.LeftOut,
		Signed:  call.Signed{Order: req.Order, Signature: req.Signature, Cert: req.OperatorCert},
		Salt:    req.Salt,
		Args:    req.Args,
		Target:  req.Target,
		Comment: cleanComment(req.Comment),
		Timeout: fromMillis(req.TimeoutMs),
		Stream:  req.Stream,
		Wait:    req.Wait,

		DuringMaintenance: req.DuringMaintenance,
		Evidence:          req.Evidence,
		ExtendsDeadline:   true,
		GuardJudged:       true,
	}, nil
}

// ToDelegate returns the description for a sub-overlord or the store. The caller adds the machines.
func (s *Spec) ToDelegate() *fleetpb.Delegate {
	return &fleetpb.Delegate{
		Order:        s.Signed.Order,
		Signature:    s.Signed.Signature,
		OperatorCert: s.Signed.Cert,
		Salt:         s.Salt,
		Args:         s.Args,
		Target:       s.Target,
		Comment:      s.Comment,
		TimeoutMs:    uint64(s.Timeout.Milliseconds()),
		NominalMs:    uint64(s.Nominal.Milliseconds()),
		Stream:       s.Stream,
		Wait:         s.Wait,

		DuringMaintenance: s.DuringMaintenance,
		Evidence:          s.Evidence,
		AcceptedUs:        s.AcceptedUs,
		DueUs:             s.DueUs,
		LeftOut:           s.LeftOut,
		ExtendsDeadline:   s.ExtendsDeadline,
		GuardJudged:       s.GuardJudged,
	}
}

// SpecFromDelegate reverses ToDelegate. It trusts the message; see SpecFromParent.
func SpecFromDelegate(d *fleetpb.Delegate) Spec {
	return Spec{
		Signed:  call.Signed{Order: d.Order, Signature: d.Signature, Cert: d.OperatorCert},
		Salt:    d.Salt,
		Args:    d.Args,
		Target:  d.Target,
		Comment: d.Comment,
		Timeout: fromMillis(d.TimeoutMs),
		Nominal: fromMillis(d.NominalMs),
		Stream:  d.Stream,
		Wait:    d.Wait,

		DuringMaintenance: d.DuringMaintenance,
		Evidence:          d.Evidence,
		AcceptedUs:        d.AcceptedUs,
		DueUs:             d.DueUs,
		LeftOut:           d.LeftOut,
		ExtendsDeadline:   d.ExtendsDeadline,
		GuardJudged:       d.GuardJudged,
	}
}

// SpecFromParent reads a parent's order, and bounds the fields that no signature covers.
func SpecFromParent(d *fleetpb.Delegate) Spec {
	s := SpecFromDelegate(d)
	s.LeftOut = ""
	s.Target, s.Comment = truncate.Bytes(s.Target, maxTarget), cleanComment(s.Comment)
	s.Evidence = s.Evidence[:min(len(s.Evidence), roster.MaxEvidence)]
	s.Timeout, s.Nominal = min(s.Timeout, call.MaxLife), min(s.Nominal, call.MaxLife)
	return s
}

// toCall returns the part of a call that is the same for all machines.
func (s *Spec) toCall(method string) *fleetpb.Call {
	return &fleetpb.Call{
		Method:       method,
		Order:        s.Signed.Order,
		Signature:    s.Signed.Signature,
		OperatorCert: s.Signed.Cert,
		Salt:         s.Salt,
		Args:         s.Args,
		Comment:      []byte(s.Comment),
		Evidence:     s.Evidence,
		Stream:       s.Stream,
		AcceptedUs:   s.AcceptedUs,

		ExtendsDeadline: s.ExtendsDeadline,
		GuardJudged:     s.GuardJudged,
	}
}

// ToSummary returns the description that operators are shown. The caller adds the job's state.
func (s *Spec) ToSummary() *apipb.Job {
	out := &apipb.Job{
		Target:    s.Target,
		Comment:   s.Comment,
		TimeoutMs: uint64(s.Timeout.Milliseconds()),
		Wait:      s.Wait,
		LeftOut:   s.LeftOut,

		DuringMaintenance: s.DuringMaintenance,
	}
	if order, err := call.ParseOrder(s.Signed.Order); err == nil {
		if out.ArgsDigest = order.ArgsDigest[:]; order.Timed() {
			out.StartsMs = apipb.Millis(order.NotBefore)
		}
	}
	return out
}

func cleanComment(text string) string { return truncate.Line(mask.Text(text), call.MaxComment) }

func fromMillis(ms uint64) time.Duration { return time.Duration(min(ms, maxMillis)) * time.Millisecond }
