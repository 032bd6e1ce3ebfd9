package store

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/work/job"
	"dominion/target"
)

// NewJob returns the row of a planned job. The caller sets Record, and keeps the comment in that record's note.
func NewJob(p *job.Plan) (Job, error) {
	j := Job{
		ID: p.ID, Operator: p.Operator, Method: p.Order.Method, Created: p.Created, Expires: p.Order.Expiry,
		Order: p.Signed.Order, Signature: p.Signed.Signature, OperatorCert: p.Signed.Cert, Args: p.Args, Salt: p.Salt,
		Target: p.Target, Timeout: p.Timeout, Wait: p.Wait,
		Names: p.FoldedMachines(), Unknown: target.Fold(p.Unknown),
		Counts: call.Counts{Targeted: len(p.Machines()) + len(p.Unknown)},
	}
	// The fields that are not cleared here stay in the row as long as the job, and are not encrypted.
	rest := p.Spec
	rest.Signed, rest.Args, rest.Salt = call.Signed{}, nil, nil
	rest.Target, rest.Comment, rest.Timeout, rest.Wait = "", "", 0, false
	rest.Stream = false // Live output goes to the order's sender, whose connection no restart outlasts.
	if p.Reach == nil {
		rest.Nominal = 0 // It differs from the timeout only on a sub-overlord.
	}
	d := rest.ToDelegate()
	if d.Reach, d.Via = p.Reach, p.Via; p.Part {
		d.Names = p.Folded()
	}
	if rights := p.Rights(); p.Steps != nil || len(rights) > 1 {
		d.Rights = rights
	}
	if proto.Size(d) == 0 {
		return j, nil
	}
	var err error
	if j.Delegated, err = proto.Marshal(d); err != nil {
		return Job{}, fmt.Errorf("encode the routes of job %s: %w", p.ID, err)
	}
	return j, nil
}

// Routes decodes Delegated. Its Reach is nil if no sub-overlord is involved, and its Names are empty unless the job
// came from a parent. After an error the message is empty.
func (j *Job) Routes() (*fleetpb.Delegate, error) {
	d := new(fleetpb.Delegate)
	if err := proto.Unmarshal(j.Delegated, d); err != nil {
		return new(fleetpb.Delegate), call.Errorf(call.Internal, "the routes of the job cannot be read: %v", err)
	}
	return d, nil
}

// Spec returns the job's description, as far as the row has it: a closed job has no arguments, and the rows of
// Jobs lack more. routes is the result of Routes.
func (j *Job) Spec(routes *fleetpb.Delegate) job.Spec {
	s := job.SpecFromDelegate(routes)
	s.Signed = call.Signed{Order: j.Order, Signature: j.Signature, Cert: j.OperatorCert}
	s.Args, s.Salt, s.Target, s.Timeout, s.Wait = j.Args, j.Salt, j.Target, j.Timeout, j.Wait
	_, s.Comment = j.Note.Text()
	return s
}

// Request reverses NewJob for a job of OpenJobs. The caller adds the rollout, which has a table of its own.
func (j *Job) Request() (job.Request, error) {
	routes, err := j.Routes()
	if err != nil {
		return job.Request{}, err
	}
	req := job.Request{
		Spec: j.Spec(routes), ID: j.ID, Operator: j.Operator, Created: j.Created,
		Whom: job.Whom{Reach: routes.Reach, Via: routes.Via, Part: routes.Names != ""},
	}
	names := j.Names
	if req.Part {
		names = routes.Names
	}
	if req.Names, err = target.Unfold(names); err != nil {
		return job.Request{}, err
	}
	req.Unknown, err = target.Unfold(j.Unknown)
	return req, err
}
