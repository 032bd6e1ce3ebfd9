package jobview

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/printed"
	"dominion/internal/work/steps"
	"dominion/rollout"
	"dominion/target"
)

// View shows a job while it runs, and asks the user's questions on the terminal. It is the [order.Face] of the
// command line, and has no connection of its own.
type View struct {
	App  *cli.App
	Name string // It names the command, as in "dominion run".
	Bar  *ui.Progress

	method string
	Flags  ViewFlags
	Body   func([]byte) []string // It renders a result as text.
	// tabular allows answers that are lists of objects to be shown as tables.
	tabular bool
	Live    *LiveWriter // If it is nil, results are folded at the end.
	Aside   *LiveWriter // It shows live output beside the results, and may be nil.
	Raw     bool        // Live output is passed on unchanged, without names.
	// Watching means that another command ordered the job, so Ctrl-C only stops watching.
	Watching bool
	// TakesLimit means that the command has --max-machines.
	TakesLimit bool
	// isFollowing means that --follow was given, so the job ends with its reader.
	isFollowing bool

	// These hooks may be nil.
	Taker    func(*client.Output) error // It receives live output, which is then not shown.
	Answered func(names []string)       // It is called with the machines that have answered.
	Reshape  func(*client.Group)        // It changes each group before it is shown.
	// Resume replaces the advice to watch the job again, for a job that is of no use without this reader.
	Resume string
	// Discard gets all results before one is shown. If it returns true, none is, because another order follows.
	Discard func(results []*client.Group) bool
	held    []*client.Group // held has the results that wait for Discard.
	// decideStage passes on the answer to a rollout's question. Without it, the view does not ask.
	decideStage func(ctx context.Context, job *client.Job, stage int, begin bool) error

	Folder     client.Folder
	Results    order.Results
	steps      stepProgress
	notes      notes
	recent     map[string]*document.Recent // It has the output of awaited machines, or is nil if none is wanted.
	Seen       LiveBytes                   // It counts the bytes that Aside has shown.
	rolling    *rollout.Progress           // It is the last state of a rollout that was shown.
	question   func()                      // It cancels the open prompt, and is nil if there is none.
	notKept    []string                    // The successes of these machines have come without their answers.
	negative   []string                    // A probe has said no on these machines.
	problem    string                      // It is the last problem of the overlord's disk that was shown.
	outputLost bool                        // Live output has ended with a broken connection.
	raw        [2]rawStream                // raw has stdout and stderr.
	losses     outputLosses
	expander   *expander // expander is nil before the first long output.
}

// Read shows a job until its events end.
func (v *View) Read(ctx context.Context, job *client.Job) error {
	for _, name := range slices.Sorted(maps.Keys(v.Results.Late)) {
		v.fetchOutput(job, v.Results.Late[name])
	}
	v.Bar.Show(job.Counts(), phrase.ReadableNames(job.Awaited()))
	defer func() {
		if v.question != nil {
			v.question()
		}
	}()
	if v.Live != nil && printed.IsCommand(v.method) {
		v.Live.openOutput = job.OpenOutput
		v.Live.losses = &v.losses
	}
	guard, stopMeters := v.showMeters()
	closed, err := order.Follow(job, func(e client.Event) error {
		err := guard(func() error { return v.event(job, e) })
		if p, ok := e.(*client.Progress); ok && err == nil {
			v.stage(ctx, job, p.Rolling)
		}
		return err
	})
	stopMeters()
	isDiscarded, err := v.releaseResults(job, err)
	switch {
	case isDiscarded && err == nil:
		return nil
	case isDiscarded:
		return v.explainBreak(ctx, job, err)
	case err != nil:
		_ = v.end(job, "", false) // show the results so far; err is the more useful error
		return v.explainBreak(ctx, job, err)
	case closed == nil:
		return v.open(job) // the caller asked only for the results so far
	}

	reasons := []string{closed.Reason}
	if closed.Reason != "" { // A failed check always gives one.
		info, _ := job.Info(ctx) // Without it, the reason still names the machines.
		reasons = append(reasons, info.DescribeFailedChecks()...)
	}
	err = v.end(job, strings.Join(reasons[:min(len(reasons), 1+maxReasons)], "; "), false)
	if err == nil && len(reasons) > 1 {
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return err
}

// explainBreak explains the error that ended a job's events: the user quit, or the connection was lost.
func (v *View) explainBreak(ctx context.Context, job *client.Job, err error) error {
	switch je, ok := errors.AsType[*client.JobError](err); {
	case ctx.Err() != nil && v.Watching:
		return cli.ExitWith(cli.ExitInterrupted,
			"stopped watching; the job is still running; cancel it with: dominion job cancel "+job.ID.String())
	case ctx.Err() != nil && !job.Accepted():
		return cli.InterruptedOr(ctx, &client.JobError{ID: job.ID, What: client.Ordering, Err: err})
	case ctx.Err() != nil && v.Resume != "":
		return cli.ExitWith(cli.ExitInterrupted, "interrupted; "+v.Resume)
	case ok && je.Lost && v.Resume != "":
		return fmt.Errorf("%w; %s", err, v.Resume)
	case ctx.Err() != nil:
		return cli.ExitWith(cli.ExitInterrupted,
			"interrupted; the job may still be running; follow it with: dominion job watch "+job.ID.String())
	case ok && je.Lost:
		return fmt.Errorf("%w; follow the job with: dominion job watch %s", err, je.ID)
	}
	return err
}

// Tell prints a note on standard error.
func (v *View) Tell(format string, args ...any) {
	v.Bar.Clear()
	text := v.App.AddressHints(fmt.Sprintf(format, args...))
	v.App.Note("%s: %s", v.Name, ui.EscapeLine(text)) // a machine's text must not begin a line
}

// ShowStep shows a step of an order's preparation on the progress line.
func (v *View) ShowStep(text string) { v.Bar.ShowText(text) }

// BeginUpload sets the options that show an upload and its speed on the progress line.
func (v *View) BeginUpload(opt *client.SendOptions) {
	meter := NewMeter()
	var done, files int
	opt.Retrying = func(err error) { v.Tell("the upload was interrupted: %s; trying again", call.DetailOf(err)) }
	opt.FileProgress = func(n, all int) { done, files = n, all }
	opt.Progress = func(sent, all int64) {
		v.Bar.ShowText("sending to the overlord: " + DescribeFiles(done, files, files) + meter.Line(sent, all))
	}
}

func (v *View) event(job *client.Job, e client.Event) error {
	if v.trackSteps(e) {
		return nil
	}
	switch e := e.(type) {
	case *client.Output:
		return v.output(e)
	case *client.Recent:
		return v.takeRecent(e)
	case *client.NoRecent:
		v.Tell("cannot show the recent output of %s: %s", target.Readable(e.Machines), e.Reason)
	case *client.Group:
		if v.Discard != nil {
			v.held = append(v.held, e)
			v.Bar.Show(job.Counts(), "")
			return nil
		}
		if err := v.completeOutput(job, e); err != nil {
			return err
		}
		v.fetchOutput(job, e)
		if v.Answered != nil && e.Status == call.Answered {
			v.Answered(e.Names)
		}
		v.tellFailure(job, e)
		if err := v.group(e); err != nil {
			return err
		}
		v.Bar.Show(job.Counts(), "")
	case *client.Progress:
		if e.Problem != v.problem && e.Problem != "" {
			v.Tell("the overlord has not saved the results to disk yet: %s", e.Problem)
		}
		v.problem = e.Problem
		v.tellWaits(e.Notes.GetWaits())
		v.Bar.SetSuffix(describeOffline(document.ListOffline(e.Notes)))
		if v.question == nil {
			v.Bar.Show(e.Counts, target.Readable(e.Waiting))
		}
	case *client.Reconnecting:
		return v.reconnecting(job, e)
	}
	return nil
}

// reconnecting reports a broken connection and redraws the progress line.
func (v *View) reconnecting(job *client.Job, e *client.Reconnecting) error {
	v.outputLost = v.outputLost || e.OutputLost
	switch {
	case v.Raw && e.OutputLost:
		v.Tell("connection to the overlord lost; the rest of the output follows when the command has finished; " +
			"trying again …")
	case !job.Accepted():
		v.Tell("connection to the overlord lost before it accepted the order; trying again …")
	case e.OutputLost && v.isFollowing && isLogMethod(v.method): // Only a command's output can be resumed.
		return fmt.Errorf("connection to the overlord lost (%s); run the command again", call.DetailOf(e.Err))
	case e.OutputLost && v.Live != nil:
		v.Tell("connection to the overlord lost; the job continues, but some output may be missing; trying again …")
	case e.OutputLost && v.Aside != nil:
		v.Tell("connection to the overlord lost; the job continues, but further live output will not be shown; " +
			"trying again …")
	default:
		v.Tell("connection to the overlord lost; the job continues; trying again …")
	}
	v.Bar.Show(job.Counts(), phrase.ReadableNames(job.Awaited()))
	return nil
}

func (v *View) output(o *client.Output) error {
	if v.Taker != nil {
		return v.Taker(o)
	}
	v.Bar.Clear()
	switch {
	case v.Raw:
		return v.writeRaw(o)
	case v.Live != nil:
		if err := v.Live.write(o.Machine, o.Stream, o.Data, o.Dropped); err != nil {
			return err
		}
		return v.App.Flush()
	case v.Aside != nil:
		v.Seen[o.Machine] += uint64(len(o.Data))
		return v.Aside.write(o.Machine, o.Stream, o.Data, o.Dropped)
	}
	return nil
}

func (v *View) group(g *client.Group) error {
	if g.IsAnswerMissing() {
		v.notKept = append(v.notKept, g.Names...)
	}
	if g.Status == call.Answered && steps.IsNegative(v.method, g.Output) {
		v.negative = append(v.negative, g.Names...)
	}
	if v.Reshape != nil {
		v.Reshape(g)
	}
	v.keepWarning(g)
	if v.method == "agent.log" {
		g.Output = withEntries(g.Output, v.App.Output == cli.OutText || v.App.CSV)
	}
	switch {
	case v.Live != nil:
		g.Output = nil // already shown live
		fallthrough
	case v.App.Output == cli.OutText:
		v.Folder.Add(g)
		return v.App.Flush()
	}
	if err := v.writeDocuments(g); err != nil {
		return err
	}
	if g.Status != call.Answered {
		g.Output = nil // the final message needs only names and reasons
		v.Folder.Add(g)
	}
	return v.App.Flush()
}

// writeDocuments writes the results of a group, or keeps them for the end.
func (v *View) writeDocuments(g *client.Group) error {
	for doc := range v.Results.Split(g) {
		if v.App.CSV {
			doc.Warning = "" // Its column would move those of the result, and standard error has it too.
		}
		if v.App.Output == cli.OutJSON || v.Flags.byName() {
			v.Results.Keep(doc)
			continue
		}
		if err := v.App.JSONLine(doc); err != nil {
			return err
		}
	}
	return nil
}

// end shows the buffered results. It returns an error unless the answer of every machine is here.
func (v *View) end(job *client.Job, why string, isOpen bool) error {
	v.Bar.Clear()
	if v.Aside != nil {
		if err := v.Aside.end(); err != nil {
			return err
		}
	}
	if v.App.Output != cli.OutText {
		if err := v.writeDocuments(order.GroupUnexpected(job, v.Results.Late)); err != nil {
			return err
		}
	}

	groups := v.Folder.Groups()
	switch v.App.Output {
	case cli.OutJSON:
		doc := v.Results.Document(job, v.method)
		doc.Reason, doc.Open = why, isOpen
		if err := v.App.Document(doc); err != nil {
			return err
		}
	case cli.OutJSONL:
		docs := v.Results.Sorted()
		if v.Flags.sort == "-name" {
			slices.Reverse(docs)
		}
		for _, doc := range docs {
			if err := v.App.JSONLine(doc); err != nil {
				return err
			}
		}
		v.Tell("%s", phrase.Counts(job.Counts()))
	default:
		if err := v.show(job, groups); err != nil {
			return err
		}
	}
	v.tellWarnings()
	if why != "" {
		v.Tell("%s", why)
	}
	if err := v.App.Flush(); err != nil {
		return err
	}

	incomplete := ExplainIncomplete(job.Counts(), groups)
	if text := v.explainLosses(); text != "" {
		if incomplete != nil {
			v.App.Note("%s: %s", v.Name, ui.EscapeText(incomplete.Error()))
		}
		return cli.ExitWith(cli.ExitFailed, text)
	}
	var texts []string
	if len(v.notKept) > 0 {
		texts = append(texts, "the call succeeded on "+phrase.ReadableNames(nameset.Sort(v.notKept))+", but the "+
			"overlord has not kept the answer; to keep more, raise retention.outputs or free some space there")
	}
	if len(v.negative) > 0 {
		texts = append(texts, v.method+" says no on "+phrase.ReadableNames(nameset.Sort(v.negative)))
	}
	if len(texts) == 0 {
		return incomplete
	}
	if incomplete == nil {
		return cli.ExitWith(cli.ExitIncomplete, strings.Join(texts, "; "))
	}
	v.Tell("%s", strings.Join(texts, "; "))
	return incomplete
}

func (v *View) show(job *client.Job, groups []*client.Group) error {
	switch {
	case v.Live != nil:
		return v.Live.end()
	case v.Raw:
		for _, g := range groups {
			if err := v.completeRaw(job, g); err != nil {
				return err
			}
		}
		return nil
	}
	if err := v.folded(v.Seen.trim(v.method, groups)); err != nil || len(v.Results.Late) == 0 {
		return err
	}
	var late client.Folder
	for _, g := range v.Results.Late {
		late.Add(g)
	}
	text := "late results, after the job had stopped waiting:\n"
	for _, g := range late.Groups() {
		text += RenderGroup(g, v.Body, v.App.Painter(), v.App.Wording())
	}
	return v.App.Write([]byte(text))
}

// open ends the view of a job that is not closed yet.
func (v *View) open(job *client.Job) error {
	awaited := job.Awaited()
	for _, n := range awaited {
		doc := document.Result{
			Machine: n, Status: "awaited", Reason: "the job is still running",
			Result: document.Raw(nil),
		}
		doc.Recent = v.recent[n]
		switch v.App.Output {
		case cli.OutText:
			if doc.Recent == nil {
				continue
			}
			text := renderRecent(doc.Recent, n, v.App.Painter(), v.App.Wording())
			if err := v.App.Write([]byte(text)); err != nil {
				return err
			}
		case cli.OutJSON:
			v.Results.Keep(doc)
		case cli.OutJSONL:
			if err := v.App.JSONLine(doc); err != nil {
				return err
			}
		}
	}
	if err := v.end(job, "", true); err != nil {
		if _, ok := errors.AsType[*cli.ExitError](err); !ok {
			return err
		}
		v.Tell("%v", err)
	}
	const text = "the job is still running, and is waiting for %d of %s: %s; follow it with: dominion job watch %s"
	return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf(text,
		len(awaited), phrase.Plural(job.Targeted(), "machine"), phrase.ReadableNames(awaited), job.ID))
}

// SetMethod sets the view up for the results of a method.
func (v *View) SetMethod(method string) {
	v.method = method
	v.tabular = !printed.IsCommand(method)
	v.Body = ui.BareRunLines
	if v.tabular {
		v.Body = ui.LinesOf(method)
	}
}
