package agent

import (
	"context"
	"slices"
	"sync"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/statefile"
	"dominion/internal/wire/session"
	"dominion/module"
)

// Part is one capability of an agent. Only Open is required.
type Part struct {
	// Features go into HELLO, after session.FeatureProbe.
	Features []string
	// Files declares all that the part keeps in the state directory.
	Files []statefile.Entry
	// IsMachineOnly keeps the part closed in the agent of a sub-overlord.
	IsMachineOnly bool
	// Methods returns the part's methods of the module "agent". a is nil if only their schemas are needed.
	Methods func(a *Agent) []module.Method
	// Open reads the part's files, and starts nothing. The parts before it in the list are open. The agent has no
	// table of methods yet.
	Open func(a *Agent) (Hooks, error)
}

// Hooks are the points at which the core calls an open part, in the order of the list. Each may be zero.
type Hooks struct {
	// Value is what Find returns.
	Value any
	// Routes are the session methods that the part answers.
	Routes []session.Route
	// Reports are sent at the start of each session, and after Agent.Send.
	Reports []*Report

	// Run runs for the agent's life. ctx ends when the agent begins to stop, and work when its calls have ended.
	Run func(ctx, work context.Context)
	// Reload is called when the administrator asks for a reload.
	Reload func()

	// Hello adds to this machine's HELLO.
	Hello func(h *fleetpb.Hello)
	// Opened is called on the reader of a new session, before its first call.
	Opened func()
	// Session runs for the life of each session. Prefer a Report, which needs no goroutine while it has no news.
	Session func(ctx context.Context, l *Link)

	// Review is called when the grounds of Agent.MayRun have changed: policy, roster or revocations.
	Review func()
	// Dismissed is called after Review when an overlord has revoked this machine, or was itself revoked.
	Dismissed func(overlord string)

	// WithCall adds to the context of each method that an order or a schedule runs or resumes.
	WithCall func(ctx context.Context) context.Context
	// Finished is called when the result of a job is stored.
	Finished func(job call.JobID)
	// BeginChange is called before a call that may change the machine, and end before its result is sent.
	BeginChange func(ctx context.Context, w *Work) (end func())
	// EndRead is called after any other call, and must not block.
	EndRead func(ctx context.Context, w *Work)
	// ResumeSteps may claim a list that Agent.StartSteps began in an earlier process, and otherwise returns nil.
	ResumeSteps func(w *Work) Finisher
	// MayBeginSteps may refuse a list just before its first step. It is asked about one list at a time.
	MayBeginSteps func(w *Work) error
	// LoseSteps gets the result for a list of an earlier process that cannot go on. It may have ended already.
	LoseSteps func(job string, r *fleetpb.Result)
}

// Find returns the Hooks.Value that is a *T. It returns nil if no such part is open, or a is nil.
func Find[T any](a *Agent) *T {
	if a == nil {
		return nil
	}

	for i := range a.parts {
		if value, ok := a.parts[i].Value.(*T); ok {
			return value
		}
	}
	return nil
}

// openParts opens the parts, and collects their features and routes.
func (a *Agent) openParts(parts []Part) error {
	var routes []session.Route
	for _, part := range parts {
		a.features = append(a.features, part.Features...)
		if part.IsMachineOnly && a.IsEmbedded() {
			continue
		}

		hooks, err := part.Open(a)
		if err != nil {
			return err
		}
		a.parts = append(a.parts, hooks)
		routes = append(routes, hooks.Routes...)
	}
	if a.IsEmbedded() {
		routes = a.addHostRoutes(routes)
	}

	a.routes = session.NewRoutes(session.Down, append(a.listCoreRoutes(), routes...)...)
	return nil
}

// Resume takes up the timed orders and the steps that an earlier process has left. Call it before the first session,
// once the table has the site's modules. It needs Options.Dir.
func (a *Agent) Resume(ctx context.Context) {
	a.resumeSteps(ctx) // A list that has begun comes before all late work.
	a.schedule.resume(ctx)
}

// Run runs the parts and starts timed orders, and returns when all have ended. See Hooks.Run for the contexts.
func (a *Agent) Run(ctx, work context.Context) {
	var running sync.WaitGroup
	defer running.Wait()

	if a.dir != nil {
		running.Go(func() { a.schedule.run(ctx) })
		running.Go(func() { a.stage.Run(ctx) })
	}
	for _, part := range a.parts {
		if part.Run != nil {
			running.Go(func() { part.Run(ctx, work) })
		}
	}
}

// Reload passes a reload on to the parts.
func (a *Agent) Reload() {
	for _, part := range a.parts {
		if part.Reload != nil {
			part.Reload()
		}
	}
}

// startParts tells the parts of a new session.
func (l *Link) startParts() {
	for _, part := range l.agent.parts {
		for _, report := range part.Reports {
			l.send(report, 0, nil)
		}
		if run := part.Session; run != nil {
			l.wg.Go(func() { run(l.life, l) })
		}
		if part.Opened != nil {
			part.Opened()
		}
	}
}

// beginChange tells the parts of a call that may change the machine.
func (a *Agent) beginChange(ctx context.Context, w *Work) (end func()) {
	s := w.verdict.steps
	onlyReads := s != nil && (s.DryRun || s.Effect == module.Read) // Such steps must excuse no change.
	if onlyReads || w.verdict.method.Effect() == module.Read {
		return func() { a.endRead(ctx, w) }
	}

	var ends []func()
	for _, part := range a.parts {
		if part.BeginChange != nil {
			ends = append(ends, part.BeginChange(ctx, w))
		}
	}
	return func() {
		for _, end := range slices.Backward(ends) {
			end()
		}
	}
}

func (a *Agent) endRead(ctx context.Context, w *Work) {
	for _, part := range a.parts {
		if part.EndRead != nil {
			part.EndRead(ctx, w)
		}
	}
}

// withParts returns the context for a method.
func (a *Agent) withParts(ctx context.Context) context.Context {
	for _, part := range a.parts {
		if part.WithCall != nil {
			ctx = part.WithCall(ctx)
		}
	}
	return ctx
}

// releaseJob frees what was kept for a job until its result is stored.
func (a *Agent) releaseJob(job call.JobID) {
	a.dropNote(job)
	for _, part := range a.parts {
		if part.Finished != nil {
			part.Finished(job)
		}
	}
}
