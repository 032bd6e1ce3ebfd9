package jobview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/printed"
	"dominion/module"
)

// Ordering joins a command's order with the view of its job.
type Ordering struct {
	Request order.Request
	Sender  order.Sender // It has no connection before Connect.
	View    *View
	Async   bool // Only the job's id is printed.
	// isEndless says that the user expects the job to run until she stops it.
	isEndless bool
	// InputFlag is how to send standard input to the job's command. It is empty if there is no way.
	InputFlag string
	input     PipedInput
	// Feed sends what the job's machines still need, while the job runs. It may be nil.
	Feed func(context.Context) error
}

// NewOrdering prepares the order of the command with this name.
func NewOrdering(a *cli.App, name string, how *OrderFlags, r order.Request) *Ordering {
	r.DryRun, r.PreviewAt = how.DryRun, how.askedAt
	v := &View{App: a, Name: name, Bar: a.Bar(), Body: ui.ResultLines, TakesLimit: how.takesLimit}
	o := &Ordering{Request: r, Sender: order.Sender{Face: v, Reconnect: a.Reconnect}, View: v, Async: how.Async}
	v.decideStage = o.Sender.DecideStage
	return o
}

// Connect gives the sender a new connection, which the caller closes.
func (o *Ordering) Connect(ctx context.Context) (err error) {
	if o.Sender.Conn, err = o.View.App.Dial(ctx); err != nil {
		return err
	}
	o.Sender.Conn.OnNotice(func(text string) { o.View.Tell("%s", ui.EscapeLine(text)) })
	if login := o.Sender.Conn.Login(); login.SignOn && o.Request.Options.Rollout.On() && !o.View.App.Quiet {
		o.View.App.Note("%s: no stage can begin after %s, when your login expires",
			o.View.Name, phrase.StampOf(&login.Until))
	}
	if limit := o.Request.Options.Rollout.NotAfter; !limit.IsZero() && o.View.App.ErrTerm && !o.View.App.Quiet {
		o.View.App.Note("%s: no stage begins after %s", o.View.Name, phrase.LocalStamp(limit))
	}
	return nil
}

// Send sends the request as it stands.
func (o *Ordering) Send(ctx context.Context) (order.Outcome, error) {
	return o.Sender.Send(ctx, o.CompleteRequest(ctx))
}

// CompleteRequest returns the request with what a command takes from the user's surroundings: its standard input, and
// no timeout while a person can press Ctrl-C.
func (o *Ordering) CompleteRequest(ctx context.Context) order.Request {
	a, r := o.View.App, o.Request
	isAtTerminal := a.InTerm || a.OutTerm || a.ErrTerm
	if isAtTerminal && printed.IsCommand(r.Method) && r.Options.Timeout == 0 {
		r.Options.Timeout = -1
	}
	if o.InputFlag == "" {
		return r
	}

	read := r.Arguments
	r.Arguments = func(schema module.Schema) ([]byte, error) {
		args, err := read(schema)
		if err != nil {
			return nil, err
		}
		return o.input.Add(ctx, a, schema.Name, args, o.InputFlag)
	}
	return r
}

// Follow connects, gives the order with start, and shows its job until it closes. Ctrl-C cancels the job.
func (o *Ordering) Follow(ctx context.Context, start func(context.Context) (order.Outcome, error)) error {
	v := o.View
	ctx, in := WatchInterrupts(ctx, Teller(v.App, v.Name, v.Bar))
	defer in.Stop()
	defer v.Bar.Clear()
	if err := o.Connect(ctx); err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	defer o.Sender.Conn.Close()
	out, err := start(ctx)
	v.App.SentDryRun = out.IsDryRun
	switch waiting, _ := errors.AsType[*client.WaitingError](err); {
	case waiting != nil && waiting.IsNew && v.App.Output == cli.OutText:
		return v.App.Text("%s\n", waiting.Job)
	case waiting != nil && waiting.IsNew:
		return v.App.Document(map[string]string{"job": waiting.Job, "request": waiting.ID})
	case err != nil:
		return cli.InterruptedOr(ctx, err)
	case out.Preview != nil:
		err := v.showPreview(out.Preview)
		if err == nil && out.SkipsUninventoried {
			return cli.QuietExit(cli.ExitIncomplete)
		}
		return cli.InterruptedOr(ctx, err)
	case out.Job == nil:
		return nil
	}
	job := out.Job
	defer job.Close()
	o.Request, v.method = out.Request, out.Request.Method
	in.quiet.Store(v.Live != nil || v.Aside != nil || v.Raw)
	in.Follow(job)
	o.tellStart(ctx, job, out.Undecided)
	if job.UsesGroups && v.App.ErrTerm && v.App.Output == cli.OutText && !v.App.Quiet {
		v.Tell("%q matches %s", o.Request.Target, phrase.Plural(job.Targeted(), "machine"))
	}
	if o.Async && !job.ID.IsZero() {
		return cmp.Or(o.detach(ctx, job, out.Undecided), checkNoneSkipped(out))
	}
	if v.Live != nil || v.Raw {
		defer SurviveBrokenPipes()()
	}
	if v.isFollowing {
		defer watchReader(ctx, v.App, in.cancel)()
	}
	err = o.readAndFeed(ctx, job, in)
	if v.isFollowing && !in.asked.Load() {
		err = o.endFollow(ctx, job, err)
	}
	if isClosedPipe(err) {
		return o.View.explainClosedPipe(job)
	}
	other := func(g *client.Group) bool {
		return g.Code != call.OK && (g.Code != call.Cancelled || g.Status != call.DidFail)
	}
	err = in.Verdict(err, !slices.ContainsFunc(v.Folder.Groups(), other))
	if e, ok := errors.AsType[*cli.ExitError](err); ok && e.Code == cli.ExitInterrupted && e.Error() == "" && v.Live != nil {
		return cli.ExitWith(cli.ExitInterrupted, fmt.Sprintf("interrupted; cancelled job %s and stopped its commands", job.ID))
	}
	return cmp.Or(err, checkNoneSkipped(out))
}

// checkNoneSkipped fails an order that may have missed a machine: --where could not judge it, or the order was to wait
// for every machine, and a maintenance has left it out for good.
func checkNoneSkipped(out order.Outcome) error {
	if out.SkipsUninventoried { // A note has named them.
		return cli.QuietExit(cli.ExitIncomplete)
	}
	if out.Request.Options.Wait == 0 || !out.SkipsMaintained {
		return nil
	}
	return cli.ExitWith(cli.ExitIncomplete, "--wait-for does not wait for the machines in maintenance; give them "+
		"the order afterwards, or now with --during-maintenance")
}

// readAndFeed shows a job while feed runs. If feed fails, it cancels the job. If the job ends first, feed goes on
// only if machines have failed, because "job rerun" needs the same files.
func (o *Ordering) readAndFeed(ctx context.Context, job *client.Job, in *Interrupts) error {
	if o.Feed == nil {
		return o.View.Read(ctx, job)
	}
	feeding, stop := context.WithCancel(ctx)
	defer stop()
	fed := make(chan error, 1)
	go func() {
		err := o.Feed(feeding)
		if feeding.Err() != nil {
			err = nil
		} else if err != nil {
			_, _ = job.Cancel(feeding) // Without this the machines give up by themselves.
		}
		fed <- err
	}()
	err := o.View.Read(ctx, job)
	_, judged := errors.AsType[*cli.ExitError](err)
	cancelled := slices.ContainsFunc(o.View.Folder.Groups(), func(g *client.Group) bool { return g.Code == call.Cancelled })
	if in.asked.Load() || cancelled || err != nil && !judged {
		stop()
		return cmp.Or(<-fed, err)
	}
	in.Follow(nil) // Ctrl-C has no job to cancel now, and leaves at once.
	select {
	case failure := <-fed:
		fed <- failure
	case <-time.After(time.Second): // An upload whose bytes have all arrived ends sooner.
		if err == nil {
			stop()
		} else {
			o.View.Tell("finishing the upload, so that a retry can reuse it; press Ctrl-C to skip")
		}
	}
	if failure := <-fed; err != nil {
		return cmp.Or(failure, err)
	}
	return nil // Every machine has the file.
}

func isClosedPipe(err error) bool {
	_, ofFile := errors.AsType[*fs.PathError](err)
	return ofFile && errors.Is(err, syscall.EPIPE)
}

// explainClosedPipe ends a command whose reader has left, as head does.
func (v *View) explainClosedPipe(job *client.Job) error {
	if job.Counts().Done() == job.Targeted() {
		return cli.QuietExit(cli.ExitClosedPipe)
	}
	const text = "the output was closed, but the job may still be running; stop it with: dominion job cancel %s"
	return cli.ExitWith(cli.ExitClosedPipe, fmt.Sprintf(text, job.ID))
}

// detach prints the job's id as soon as the overlord has the job. It fails if some machines are undecided, because
// they will never get the order.
func (o *Ordering) detach(ctx context.Context, job *client.Job, undecided []string) error {
	v := o.View
	if err := order.AwaitAccepted(job, func(e client.Event) error { return v.event(job, e) }); err != nil {
		return v.explainBreak(ctx, job, err)
	}

	doc := map[string]any{"job": job.ID.String()}
	var incomplete error
	if len(undecided) > 0 {
		doc["unreachable"] = undecided
		incomplete = cli.QuietExit(cli.ExitIncomplete)
	}
	if v.App.Output == cli.OutText {
		return cmp.Or(v.App.Text("%s\n", job.ID), incomplete)
	}
	return cmp.Or(v.App.Document(doc), incomplete)
}

// tellStart prints when a timed order starts, and which machines need the overlord at that time.
func (o *Ordering) tellStart(ctx context.Context, job *client.Job, undecided []string) {
	v, at := o.View, o.Request.Options.At
	if at.IsZero() || !job.Accepted() {
		return
	}
	if !v.App.Quiet {
		v.Tell("starts at %s on %s; cancel it with: dominion job cancel %s",
			phrase.LocalStamp(at), phrase.Plural(len(job.Names), "machine"), job.ID)
	}
	if missing := nameset.Subtract(job.Unknown, undecided); len(missing) > 0 {
		v.Tell("no machine is named %s", phrase.ReadableNames(missing))
	}
	if held := o.Sender.HeldMachines(ctx, job); held != "" {
		v.Tell("the overlord holds the order for %s until the start time, so the overlord must be running then; "+
			"this is necessary with stages or live output",
			held)
	}
}
