package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/private"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/module"
	"dominion/target"
)

const (
	maxShownLine = 160 // It counts bytes. A heading then fits into the least recent output that an overlord fetches.
	maxReason    = 1 << 10
)

// Host is the machine of a run. All fields are required.
type Host struct {
	Name string
	Room int // The outputs of all steps together keep so many bytes.
	// Call runs a method. keep is module.Env.Keep, and may be nil.
	Call func(ctx context.Context, method string, args []byte, keep func([]byte) error) ([]byte, error)
	// Resume is module.Method.Resume.
	Resume func(ctx context.Context, method string, note []byte) ([]byte, error)
	// AnnounceRestart calls session.MethodRestart, and adds the job to arguments that have steps.
	AnnounceRestart func(ctx context.Context, args Restart) (isDiskless bool, err error)
	// Allow returns why no further step may run, or nil.
	Allow func() error
	// AllowFirst is asked after Allow, before the first step that runs. It may be nil.
	AllowFirst func() error
	// Save returns when a mark is durable. After an error, no later process may go on with the run.
	Save func(Mark) error
	// Record puts a step that has run on the machine's log.
	Record   func(heading string, o Outcome)
	Progress io.Writer       // It gets the heading of each step that starts.
	Leaving  <-chan struct{} // It is closed when the agent begins to stop.
}

// Mark is one durable change of a run: a stop, or else its progress.
type Mark struct {
	Stop    *Stop     `json:"stop,omitempty"`
	Ended   []Outcome `json:"ended,omitempty"`   // These follow those of earlier marks.
	Running bool      `json:"running,omitempty"` // The next step has started.
	Note    []byte    `json:"note,omitempty"`    // That step ends after a reboot.
	// Spent is the part of CleanupTime that is used up.
	Spent time.Duration `json:"spent_ns,omitempty"`
	// Paused is how long the order's timeout has stood still since the list began. Host.Save sets it.
	Paused time.Duration `json:"paused_ns,omitempty"`
}

// Stop ends a list early.
type Stop struct {
	Code   call.Code `json:"code"`
	Detail string    `json:"detail"`
	// Final says that not even the steps with Always follow.
	Final bool `json:"final,omitempty"`
	// Limited says that the steps with Always that start from now on have CleanupTime in all.
	Limited bool `json:"limited,omitempty"`
}

// merge returns the stop that is in force after a further one. s may be nil.
func (s *Stop) merge(next Stop) Stop {
	switch {
	case s == nil, next.Final && !s.Final:
		return next
	case s.Final:
		return *s
	}

	merged := *s
	if s.Code == call.Denied && next.Code != call.Denied { // The new reason interrupts a step, also after a restart.
		merged = next
	}
	merged.Limited = s.Limited || next.Limited
	return merged
}

// interrupts reports whether the stop also ends a step that runs. As with an order, a refusal ends only a read.
func (s *Stop) interrupts(step Step, effect module.Effect) bool {
	if s.Final && effect == module.Read {
		return true
	}
	return (s.Code == call.Cancelled || s.Code == call.Timeout) && (s.Final || !step.Always)
}

// Run carries out one list on one machine. Only Stop and FailReboot may be called beside Do.
type Run struct {
	*Plan
	salt  []byte
	lines []string // Masking is costly, so each step is described once.

	restartLost chan error // restartLost has room for the one reason that a step can get. See FailReboot.

	outcomes []Outcome
	saved    int  // So many of the outcomes are durable.
	last     Mark // An earlier process has left this progress.

	mu        sync.Mutex
	host      Host
	stop      *Stop
	cleanup   cleanupClock
	interrupt func(*Stop) // It is nil unless a step runs.
}

// NewRun prepares the run of a plan that has passed Check.
func NewRun(p *Plan, salt []byte) *Run {
	return &Run{Plan: p, salt: salt, lines: make([]string, len(p.Steps)), restartLost: make(chan error, 1)}
}

// Attach gives the run its machine, and the marks of earlier processes.
func (r *Run) Attach(h Host, marks []Mark) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.host = h
	for _, m := range marks {
		if m.Stop != nil {
			r.stop = m.Stop
		} else {
			r.outcomes, r.last = append(r.outcomes, m.Ended...), m
		}
	}
	r.saved = len(r.outcomes)
	r.cleanup.before = r.last.Spent
	for i, o := range r.outcomes { // A watcher keeps its offset across the restart.
		if hasRun(o) {
			r.showProgress(i)
		}
	}
	at := slices.IndexFunc(r.Starts, func(s Start) bool { return target.Contains(s.Machines, h.Name) })
	if at >= 0 && r.saved == 0 {
		for _, o := range r.Starts[at].Before {
			o.Earlier = true
			r.add(o)
		}
	}
}

func hasRun(o Outcome) bool {
	return !o.Earlier && (o.Status == OK || o.Status == Failed || o.Status == Unknown)
}

// Stop ends the list early. It can be called at any time, and again.
func (r *Run) Stop(s Stop) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if merged := r.stop.merge(s); r.stop == nil || merged != *r.stop {
		r.stop = &merged
		if r.host.Save != nil {
			_ = r.host.Save(Mark{Stop: &merged}) // No later process goes on then.
		}
	}
	if r.interrupt != nil {
		r.interrupt(&Stop{Code: s.Code, Detail: s.Detail, Final: r.stop.Final})
	}
}

func (r *Run) stopped() *Stop {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stop
}

// Do runs the remaining steps, and returns a Result as JSON, also with an error. If the agent stops first, the error is
// module.ErrLater, and the next process goes on. The end of ctx interrupts any step.
func (r *Run) Do(ctx context.Context) ([]byte, error) {
	if err := r.refuseIfDiskless(ctx); err != nil {
		return nil, err
	}
	for i := len(r.outcomes); i < len(r.Steps); i++ {
		o, err := r.doStep(ctx, i)
		if err != nil {
			return nil, err
		}
		if r.add(o); hasRun(o) {
			r.host.Record(Heading(i, len(r.Steps), r.lineOf(i)), r.outcomes[i])
		}
	}
	changed := slices.ContainsFunc(r.outcomes, func(o Outcome) bool { return !o.Earlier && o.Changed() })
	return encode(Result{Changed: changed, DryRun: r.DryRun, Steps: r.outcomes}), r.explainEnd()
}

// add completes the next step's outcome. It may take half of the room that is left, or all of it in the last step.
func (r *Run) add(o Outcome) {
	i, room := len(r.outcomes), r.host.Room
	for _, before := range r.outcomes {
		room -= len(before.Result)
	}
	later := len(r.Steps) - 1 - i
	o.trim(max(room/(later+1), (room-later*r.host.Room/MaxSteps/2)/2))
	o.ID, o.Method, o.Line, o.Sum = r.Steps[i].ID, r.Steps[i].Call, r.shownLine(i), r.sumOf(r.lineOf(i), r.salt)
	o.CleanupMissing = r.isCleanupMissing(r.outcomes, o)
	r.outcomes = append(r.outcomes, o)
}

func (r *Run) lineOf(i int) string {
	if r.lines[i] == "" {
		r.lines[i] = r.StepLine(i, r.salt)
	}
	return r.lines[i]
}

// digests matches the arguments that the reader of a file has added for a copy or a script.
var digests = lazyregexp.New(` (manifest|digest)=sha256:[0-9a-f]{64} (manifest_)?size=\d+( checksum=true)?`)

func (r *Run) shownLine(i int) string {
	return truncate.Marked(digests().ReplaceAllString(r.lineOf(i), ""), maxShownLine)
}

func (r *Run) showProgress(i int) {
	fmt.Fprintln(r.host.Progress, Heading(i, len(r.Steps), r.shownLine(i)))
}

// firstFailure returns the index of the step that has ended the list, or -1.
func (r *Run) firstFailure() int {
	for i, o := range r.outcomes {
		if r.Steps[i].fails(o) {
			return i
		}
	}
	return -1
}

// isFailing reports whether the list will end with an error. A stop that comes too late to leave anything out is none.
func (r *Run) isFailing() bool {
	return r.explainEnd() != nil || slices.ContainsFunc(r.Steps[len(r.outcomes):], r.isLeftOut)
}

func (r *Run) explainEnd() error {
	stop, failed := r.stopped(), r.firstFailure()
	left := slices.IndexFunc(r.outcomes, func(o Outcome) bool { return o.Status == NotRun })
	switch {
	case stop != nil && failed >= 0:
		return call.Errorf(stop.Code, "in step %d: %s", failed+1, stop.Detail)
	case stop != nil && left >= 0:
		return call.Errorf(stop.Code, "before step %d: %s", left+1, stop.Detail)
	case failed < 0:
		return nil
	}
	o, code := r.outcomes[failed], call.Failed
	if o.Status == Unknown {
		code = call.Unknown
	}
	return call.Errorf(code, "step %d (%s): %s", failed+1, cmp.Or(o.ID, o.Method), o.Reason)
}

// isLeftOut reports whether a failure or a stop keeps a step from running. A dry run goes on after a failure, which
// may only come from an earlier change that was not made.
func (r *Run) isLeftOut(s Step) bool {
	if stop := r.stopped(); stop != nil {
		return stop.Final || !s.Always || !slices.ContainsFunc(r.outcomes, hasRun)
	}
	return r.firstFailure() >= 0 && !s.Always && !r.DryRun
}

// askHost returns why the next step must not start, or nil.
func (r *Run) askHost() error {
	err := r.host.Allow()
	if err == nil && r.host.AllowFirst != nil && !HasRunAny(r.outcomes) {
		return r.host.AllowFirst()
	}
	return err
}

// doStep's only error is module.ErrLater.
func (r *Run) doStep(ctx context.Context, i int) (Outcome, error) {
	s, left := r.Steps[i], r.last
	if r.last = (Mark{}); left.Running {
		if r.showProgress(i); left.Note == nil {
			const reason = "the machine, or its agent, went down while it ran"
			return Outcome{Status: Unknown, Reason: reason, Code: call.Unknown.String()}, nil
		}
		return r.attempt(ctx, i, func(ctx context.Context) ([]byte, error) { return r.host.Resume(ctx, s.Call, left.Note) })
	}
	if r.isLeftOut(s) {
		return Outcome{Status: NotRun}, nil
	}
	if await.Closed(r.host.Leaving) && r.save(Mark{}) == nil {
		return Outcome{}, module.ErrLater
	}
	if when := r.calls[i].when; when != nil {
		switch holds, err := r.judge(ctx, when, nil); {
		case errors.Is(err, errUndecidedDry):
			return Outcome{Status: NoDryRun, Reason: err.Error()}, nil
		case err != nil:
			r.showProgress(i)
			return r.describeFailure(i, nil, fmt.Errorf("cannot evaluate the step's condition: %w", err)), nil
		case !holds:
			return Outcome{Status: Skipped}, nil
		}
	}
	args, can := r.argumentsOf(i)
	if !can {
		return Outcome{Status: NoDryRun}, nil
	}
	unsaved := r.save(Mark{Running: true})
	if err := r.askHost(); err != nil {
		r.Stop(Stop{Code: call.CodeOf(err), Detail: call.DetailOf(err), Final: true})
	}
	if r.isLeftOut(s) {
		return Outcome{Status: NotRun}, nil
	}

	ctx, release := r.limitCleanup(ctx, s)
	defer release()
	if errors.Is(context.Cause(ctx), errCleanupTime) {
		return Outcome{Status: NotRun, Reason: errCleanupTime.Error()}, nil
	}

	if r.showProgress(i); unsaved != nil && !s.Always { // A full disk must not leave the machine drained.
		return r.describeFailure(i, nil, fmt.Errorf("the step was not started: %w", unsaved)), nil
	}
	return r.attempt(ctx, i, func(ctx context.Context) ([]byte, error) { return r.callUntil(ctx, i, args) })
}

// argumentsOf reports false for a step that a dry run must leave out.
func (p *Plan) argumentsOf(i int) ([]byte, bool) {
	c := p.calls[i]
	if !p.DryRun || c.effect == module.Read {
		return p.Steps[i].With, true
	}
	args := membersOf(p.Steps[i].With)
	args["dry_run"] = []byte("true")
	return encode(args), p.HasDryRun(p.Steps[i].Call)
}

// Calls returns the steps as a policy sees them, with the arguments that their methods would get.
func (p *Plan) Calls() (calls []policy.Call) {
	for i, s := range p.Steps {
		args, runs := p.argumentsOf(i)
		if !runs {
			args = s.With
		}
		calls = append(calls, policy.ListCalls(s.Call, args)...)
	}
	return calls
}

// ListCalls returns one call for each step, with the arguments that its method would get.
func (p *Plan) ListCalls() []policy.Call {
	calls := make([]policy.Call, len(p.Steps))
	for i, s := range p.Steps {
		calls[i].Method = s.Call
		calls[i].Args, _ = p.argumentsOf(i) // A step that a dry run leaves out still asks for one.
	}
	return calls
}

// HasDryRun reports whether a dry run can try a method.
func (p *Plan) HasDryRun(method string) bool {
	return slices.ContainsFunc(p.find(method), func(s module.Schema) bool {
		f, _ := s.Field("dry_run")
		return s.Effect == module.Read || f.Type == "bool"
	})
}

// save makes the outcomes so far durable in the same write as m.
func (r *Run) save(m Mark) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	m.Ended, r.saved = r.outcomes[r.saved:], len(r.outcomes)
	m.Spent = r.cleanup.sumSpent()
	return r.host.Save(m)
}

func (r *Run) describeFailure(i int, output []byte, err error) Outcome {
	reason := r.maskError(i, call.DetailOf(private.Error(r.salt, err)))
	code := call.Failed
	if e, ok := errors.AsType[*call.Error](err); ok {
		code = e.Code
	}
	return Outcome{Status: Failed, Reason: truncate.Marked(reason, maxReason), Result: output, Code: code.String()}
}
