package order

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/module"
)

// Face is the front end through which a person gives orders.
type Face interface {
	// Tell shows a note. The arguments may hold the text of machines, which is not escaped.
	Tell(format string, args ...any)
	// Confirm asks for the number of machines of a guarded order. After an error nothing is sent.
	Confirm(ctx context.Context, g client.Guarded) (int, error)
	// ShowStep names the step of a long preparation that begins now.
	ShowStep(text string)
	// BeginUpload sets the options that show the progress of an upload.
	BeginUpload(opt *client.SendOptions)
}

// Sender gives orders to one overlord.
type Sender struct {
	Conn *client.Conn // It is required, and the caller closes it.
	Face Face         // It is required.
	// Reconnect replaces client.Options.Reconnect, and also applies to uploads.
	Reconnect time.Duration
}

// Request is an order before it is resolved and signed.
type Request struct {
	Target, Method string
	Options        client.Options // The sender sets Confirm, OnResolve and Reconnect.
	// DryRun asks the method to change nothing. If the method has no dry run, nothing is sent.
	DryRun bool
	// PreviewAt is the time for which a preview checks the rights. Zero means now.
	PreviewAt time.Time
	// SkipHints is for an order that is not meant for machines below sub-overlords.
	SkipHints bool
	// Arguments returns the method's arguments as a JSON object, once its schema is known.
	Arguments func(module.Schema) ([]byte, error)
}

// Outcome is what became of a request. With neither Job nor Preview, nothing was ordered.
type Outcome struct {
	Request Request           // It is the request as it was carried out.
	Job     *client.Job       // The caller reads it with Follow, and closes it.
	Preview *document.Preview // It stands for the dry run of a method that has none.
	// IsDryRun reports whether the arguments ask for a dry run. It is also set if sending them has failed.
	IsDryRun bool
	// Undecided has the machines that get no order, because their sub-overlord did not say whether they match.
	Undecided []string
}

// NoMachineError says that no machine would get an order. Its text is complete, with the next step if there is one.
type NoMachineError string

func (e NoMachineError) Error() string { return string(e) }

// Send resolves a request's target, has it confirmed if the guard demands that, and signs and sends the order. A
// mistake in the request, such as an unknown method, is an error with the code Invalid.
func (s *Sender) Send(ctx context.Context, r Request) (Outcome, error) {
	r.Options.Confirm, r.Options.Reconnect = s.confirmer(r.DryRun), s.Reconnect
	var undecided []string
	r.Options.OnResolve = func(found client.Resolved) {
		undecided = ListUndecided(found)
		if r.SkipHints {
			found.Hints = nil
		}
		s.TellMissed(found, &r.Options)
	}
	c, err := NewClient(ctx, s.Conn, r.Target, r.Method, &r.Options)
	if err != nil {
		return Outcome{}, err
	}
	schema, err := s.Conn.Schema(ctx, r.Method)
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NotFound {
		return Outcome{}, call.Errorf(call.Invalid, "%s", e.Detail)
	}
	if err != nil {
		return Outcome{}, err
	}
	args, err := r.Arguments(schema)
	if err != nil {
		return Outcome{}, err
	}
	if err := s.checkRerunFilter(ctx, r, schema, args); err != nil {
		return Outcome{}, err
	}
	out := Outcome{Request: r}
	if r.DryRun {
		if !HasDryRun(schema) {
			out.Preview, err = s.preview(ctx, c, schema, args, r)
			return out, r.explainNoMatch(err)
		}
		if args, err = withDryRun(args); err != nil {
			return Outcome{}, err
		}
	}
	out.IsDryRun = HasDryRun(schema) && asksDryRun(args)
	out.Job, err = c.Call(ctx, r.Method, json.RawMessage(args))
	out.Undecided = undecided
	return out, r.explainNoMatch(err)
}

// confirmer returns the function that confirms a guarded order. A dry run changes nothing, so nobody is asked.
func (s *Sender) confirmer(dryRun bool) func(context.Context, client.Guarded) (int, error) {
	if dryRun {
		return func(_ context.Context, g client.Guarded) (int, error) { return len(g.Names), nil }
	}
	return s.Face.Confirm
}

// Upload sends a file or directory to the overlord, and shows the progress.
func (s *Sender) Upload(ctx context.Context, path string, opt client.SendOptions) (*client.Sent, error) {
	opt.Reconnect = s.Reconnect
	s.Face.BeginUpload(&opt)
	return s.Conn.Send(ctx, path, opt)
}

// HeldMachines returns the folded machines that get a timed order only at its start, so that the overlord must run
// then. It returns "" if there are none, or if the overlord does not say.
func (s *Sender) HeldMachines(ctx context.Context, job *client.Job) string {
	info, err := s.Conn.Job(ctx, job.ID)
	if err != nil {
		return ""
	}
	return info.Held
}

// DecideStage begins the stage of a rollout that waits for confirmation, or else cancels the job.
func (s *Sender) DecideStage(ctx context.Context, job *client.Job, stage int, begin bool) (err error) {
	if begin {
		_, err = s.Conn.ResumeJob(ctx, job.ID, stage)
	} else {
		_, err = job.Cancel(ctx)
	}
	return err
}
