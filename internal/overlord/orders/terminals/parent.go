package terminals

import (
	"context"
	"encoding/json"

	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

func fromParent(p *job.Plan) bool { return p.Part }

// AttachForParent answers session.attach on a sub-overlord. It calls accept once the next hop has taken
// the stream, and carries the stream in the background.
func (sv *Service) AttachForParent(ctx context.Context, in session.AttachArgs, accept func() (*session.Duplex, error)) error {
	rt, err := sv.awaitRoute(ctx, fromAbove, in.Job, in.First, fromParent)
	if err != nil {
		return err
	}
	below, err := sv.attach(ctx, rt, in.Window)
	if err != nil {
		return err
	}
	above, err := accept()
	if err != nil {
		sv.detach(rt, below, err)
		return err
	}
	sv.Background.Go(func() { //nolint:contextcheck // the stream outlives the call that opens it
		ctx, stop := above.Context(sv.Life)
		defer stop()
		sv.relay(ctx, rt, above, below)
	})
	return nil
}

// EnrolmentForParent answers session.enrolment on a sub-overlord.
func (sv *Service) EnrolmentForParent(ctx context.Context, args []byte) (any, error) {
	var in stream.EnrolmentArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	rt, err := sv.routeOf(in.Job, fromParent)
	if err != nil {
		return nil, err
	}
	return sv.enrolment(ctx, rt, in)
}
