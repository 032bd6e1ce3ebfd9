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
	Options        client.Options // The sender sets Confirm and Reconnect.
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
	// SkipsMaintained reports whether machines get no order because they are in maintenance.
	SkipsMaintained bool
	// SkipsUninventoried reports whether machines get no order because their inventory is unknown.
	SkipsUninventoried bool
}

// NoMachineError says that no machine would get an order. Its text is complete, with the next step if there is one.
type NoMachineError string

func (e NoMachineError) Error() string { return string(e) }

// Prepared is a request that is checked and resolved, and not yet signed.
type Prepared struct {
	*client.Plan
	Request Request // It is the request as it will be carried out.
	// IsDryRun reports whether the arguments ask for a dry run.
	IsDryRun bool

	client *client.Client
}

// Prepare resolves a request's target, checks the order, and tells of the machines that it will miss. A mistake in the
// request, such as an unknown method, is an error with the code Invalid. The result is never nil.
func (s *Sender) Prepare(ctx context.Context, r Request) (*Prepared, error) {
	p := &Prepared{Request: r}
	opt := &p.Request.Options
	opt.Confirm, opt.Reconnect = s.confirmer(r.DryRun), s.Reconnect
	c, err := NewClient(ctx, s.Conn, r.Target, r.Method, opt)
	if err != nil {
		return p, err
	}
	args, err := s.readArguments(ctx, p)
	if err != nil {
		return p, err
	}
	if opt.IsOtherWork {
		if c, err = s.Conn.Target(r.Target, *opt); err != nil {
			return p, err
		}
	}

	p.client = c
	if p.Plan, err = c.Prepare(ctx, r.Method, json.RawMessage(args)); err != nil {
		return p, p.Request.explainNoMatch(err)
	}
	found := p.Resolved
	if r.SkipHints {
		found.Hints = nil
	}
	s.TellMissed(found, opt)
	return p, nil
}

// readArguments returns the arguments of a request, with those of its dry run.
func (s *Sender) readArguments(ctx context.Context, p *Prepared) ([]byte, error) {
	r := &p.Request
	schema, err := s.Conn.Schema(ctx, r.Method)
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NotFound {
		return nil, call.Errorf(call.Invalid, "%s", e.Detail)
	}
	if err != nil {
		return nil, err
	}
	args, err := r.Arguments(schema)
	if err != nil {
		return nil, err
	}
	if err := s.checkRerunFilter(ctx, r, schema, args); err != nil {
		return nil, err
	}

	if r.DryRun && HasDryRun(schema) {
		args, err = withDryRun(args)
	}
	p.IsDryRun = HasDryRun(schema) && asksDryRun(args)
	return args, err
}

// Send prepares a request, and sends it.
func (s *Sender) Send(ctx context.Context, r Request) (Outcome, error) {
	p, err := s.Prepare(ctx, r)
	if err != nil {
		return Outcome{Request: p.Request, IsDryRun: p.IsDryRun}, err
	}
	return s.SendPrepared(ctx, p)
}

// SendPrepared has an order confirmed if the guard demands that, and signs and sends it. The dry run of a method that
// has none gives a preview instead.
func (s *Sender) SendPrepared(ctx context.Context, p *Prepared) (out Outcome, err error) {
	out = Outcome{Request: p.Request, IsDryRun: p.IsDryRun, SkipsUninventoried: len(p.Uninventoried) > 0}
	if p.Request.DryRun && !p.IsDryRun {
		out.Preview, err = s.Preview(ctx, p)
		return out, err
	}
	if p.IsDryRun {
		for _, stage := range document.StagesOf(p.Rollout) {
			s.Face.Tell("%s", stage.Describe())
		}
	}
	out.Undecided = ListUndecided(p.Resolved)
	out.SkipsMaintained = len(p.Maintenance) > 0
	out.Job, err = p.Send(ctx)
	return out, err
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
