package terminals

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/auditindex"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

// enrolment proves that a certificate of the job's machine is on the audit log of that machine's overlord.
// The operator's program checks the proof, so overlords on the way pass it on unread.
func (sv *Service) enrolment(ctx context.Context, rt route, in stream.EnrolmentArgs) (out stream.EnrolmentResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, hopTime)
	defer cancel()
	if rt.next.Peer().Name == rt.machine {
		return sv.prove(ctx, rt.machine, in)
	}
	in.Job = rt.job.Run.Plan.Order.Job.String()
	var b []byte
	err = rt.next.Ask(ctx, session.MethodEnrolment, in, &b)
	if err == nil && json.Unmarshal(b, &out) != nil {
		err = call.Errorf(call.Unavailable, "cannot read the response from %s", rt.next.Peer())
	}
	return out, err
}

// prove finds the record of a certificate on this overlord's own log.
func (sv *Service) prove(ctx context.Context, machine string, in stream.EnrolmentArgs) (out stream.EnrolmentResult, err error) {
	head, err := sv.Storage.Head(ctx, "", in.Checkpoints)
	if err != nil {
		return out, err
	}
	at, err := audit.PeekCheckpoint(head.Checkpoint)
	if err != nil {
		return out, err
	}
	if out.Head, err = proto.Marshal(head); err != nil {
		return out, err
	}
	search := &auditindex.Search{Machines: func(folded string) bool { return folded == machine }, Since: time.UnixMilli(in.SinceMs)}
	for row, err := range sv.Storage.DB.Search(ctx, search, 0, at.Size, false) {
		if err != nil {
			return out, err
		}
		if rec, err := audit.Decode(row.Leaf); err == nil && bytes.Equal(rec.Digest, in.Digest) {
			out.Index, out.Leaf = row.Index, row.Leaf
			out.Proof, err = sv.Storage.DB.ProveInclusion(ctx, row.Index, at.Size)
			return out, err
		}
	}
	return out, call.Errorf(call.Denied, "the audit log of overlord/%s has no record of this certificate", sv.Config.Name)
}
