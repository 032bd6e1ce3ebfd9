package agent

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/closedfile"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
	"dominion/module"
)

const (
	roomOfSteps = 640 << 10       // The outputs of an order's steps keep so many bytes.
	roomOfRun   = 64 << 10        // The outputs of a scheduled run keep so many bytes.
	newsTime    = 2 * time.Second // An overlord tells of stops within this time after a session has begun.
)

// stepList is the state of a call with steps.
type stepList struct {
	*steps.Run
	call  *fleetpb.Call // It is kept for the next process.
	slot  *SlotRun      // It is nil unless a schedule has started the list.
	trail *trail        // It is nil before the start.
	began time.Time
	// waitOffset turns turn.Call.Waited into the waits since the list began, in all processes.
	waitOffset time.Duration
	// resumed says that an earlier process began the list.
	resumed bool
	// attached says that only Run.Stop may end the call, since steps may have to follow.
	attached atomic.Bool
	// hasBegun reports whether a step has started, in this process or an earlier one.
	hasBegun atomic.Bool
}

// planSteps reads a list by this machine's methods.
func (v *verifier) planSteps(c *fleetpb.Call) (*stepList, error) {
	list, err := steps.Parse(c.Args)
	if err != nil {
		return nil, err
	}
	plan := steps.NewPlan(list, v.versionsOf)
	return &stepList{Run: steps.NewRun(plan, c.Salt), call: c}, nil
}

// isResumed reports whether an earlier process has started the call.
func (w *Work) isResumed() bool { return w.verdict.steps != nil && w.verdict.steps.resumed }

// StopSteps tells a list to end, and reports whether that is all to do. w may have no steps.
func (a *Agent) StopSteps(w *Work, why error, final bool) bool {
	return a.stopList(w, why, steps.Stop{Final: final})
}

// stopList is StopSteps for any kind of stop. It takes the code and the detail from why.
func (a *Agent) stopList(w *Work, why error, stop steps.Stop) bool {
	s := w.verdict.steps
	if s == nil {
		return false
	}

	stop.Code, stop.Detail = call.CodeOf(why), job.ReasonOf(call.DetailOf(why))
	s.Stop(stop)
	a.logOrder("steps told to stop", w, "why", why.Error(), "final", stop.Final)
	return s.attached.Load()
}

// performSteps is perform for a list.
func (a *Agent) performSteps(ctx context.Context, w *Work) *fleetpb.Result {
	s := w.verdict.steps
	var output []byte
	err := a.prepareSteps(ctx, w)
	if err == nil {
		defer a.limitSteps(ctx, w)()
		output, err = s.Do(ctx)
	}
	if errors.Is(err, module.ErrLater) {
		s.trail.close()
		return nil
	}
	r := new(fleetpb.Result)
	if err != nil {
		r = Failure(err)
	}
	r.Output, r.TookUs = output, uint64(max(a.now().Sub(s.began).Microseconds(), 1))
	s.slot.dropSameOutput(r)
	return r
}

// prepareSteps does what must come before the next step: fetching the files, or hearing the overlord after a restart.
func (a *Agent) prepareSteps(ctx context.Context, w *Work) (err error) {
	s := w.verdict.steps
	if s.resumed {
		a.awaitNews(ctx, w.overlord)
		return nil
	}
	if s.began = a.now(); a.schedule == nil {
		return call.Errorf(call.Failed, "%v", ErrNoDaemon)
	}
	if s.trail, err = a.schedule.beginTrail(w); err == nil {
		err = a.fetchRemotes(ctx, w)
	}
	if err != nil {
		return reason(ctx, call.Errorf(call.Failed, "%s; no step has run", call.DetailOf(err)))
	}
	a.attachSteps(w, nil)
	return nil
}

// awaitNews gives an overlord the time to tell what was revoked or cancelled while the machine was down.
func (a *Agent) awaitNews(ctx context.Context, overlord string) {
	for began := time.Now(); !await.Closed(a.draining) && await.Sleep(ctx, timedLook/10) == nil; {
		l := a.FindLink(overlord)
		if l != nil && time.Since(l.since) > newsTime || l == nil && time.Since(began) > SettleTime && !a.listLost.Load() {
			return
		}
	}
}

// limitSteps ends the list when the order's timeout is over. That counts across a reboot.
func (a *Agent) limitSteps(ctx context.Context, w *Work) (release func()) {
	if w.timeout == 0 {
		return func() {}
	}
	end := func() {
		a.StopSteps(w, call.Errorf(call.Timeout, "the job's timeout has expired"), false)
		if w.link != nil {
			_ = w.link.session.Ack(w.id, &fleetpb.Ack{State: fleetpb.Ack_ENDING}) // It fails only if the session is over.
		}
	}
	deadline := time.Now().Add(w.timeout - max(a.now().Sub(w.verdict.steps.began), 0))
	findLeft := func() time.Duration { return time.Until(deadline) + w.sumPauses() }
	if findLeft() <= 0 { // The next step must not overtake the timer.
		end()
		return func() {}
	}

	ctx, release = context.WithCancel(ctx)
	go func() {
		for await.Sleep(ctx, findLeft()) == nil {
			if findLeft() < time.Millisecond {
				end()
				return
			}
		}
	}()
	return release
}

// sumPauses returns how long a list's timeout has stood still while its steps waited.
func (w *Work) sumPauses() time.Duration {
	return min(w.turn.Waited()+w.verdict.steps.waitOffset, w.allowance)
}

func (a *Agent) attachSteps(w *Work, marks []steps.Mark) {
	s, table := w.verdict.steps, a.verifier.table()
	newEnv := func(keep func([]byte) error) *module.Env {
		return &module.Env{
			Machine: a.name, Job: w.verdict.order.Job, Operator: w.verdict.operator, Version: a.version, Log: a.log,
			Keep: keep, Blob: func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
				return a.openStepFile(ctx, w, digest, offset)
			},
		}
	}
	h := steps.Host{
		Name: a.name, Room: roomOfSteps, Leaving: a.draining,
		Save: func(m steps.Mark) error {
			m.Paused = w.sumPauses()
			return s.trail.add(m)
		},
		Progress:   w.recent[0].Tee(session.MaxRecent, nil),
		Allow:      func() error { return a.mayStart(w) },
		AllowFirst: func() error { return a.allowFirstStep(w) },
		Record:     func(heading string, o steps.Outcome) { a.recordStep(w, heading, o) },
		Call: func(ctx context.Context, method string, args []byte, keep func([]byte) error) ([]byte, error) {
			m, ok := table.Lookup(method)
			if !ok {
				return nil, call.Errorf(call.NotFound, "method %s is no longer available on this machine", method)
			}
			return closedfile.RunMarked(ctx, func(ctx context.Context) ([]byte, error) {
				return m.Run(ctx, newEnv(keep), args)
			})
		},
		AnnounceRestart: func(ctx context.Context, args steps.Restart) (bool, error) {
			if args.Steps != nil {
				args.Job = w.Order().Job.String()
			}
			next, err := a.announceRestart(ctx, w, args)
			return next.Diskless, err
		},
		Resume: func(ctx context.Context, method string, note []byte) ([]byte, error) {
			m, _ := table.Lookup(method) // Only built-in methods leave a note.
			return m.Resume(ctx, newEnv(nil), note)
		},
	}
	if s.slot != nil {
		h.Room = roomOfRun
	}
	s.waitOffset = -w.turn.Waited()
	if len(marks) > 0 {
		s.waitOffset = marks[len(marks)-1].Paused
	}
	s.hasBegun.Store(slices.ContainsFunc(marks, func(m steps.Mark) bool { return m.Running }))
	s.Attach(h, marks)
	s.attached.Store(true)
}

// recordStep names no overlord, so that audit verify compares only the record of the whole list with its order.
func (a *Agent) recordStep(w *Work, heading string, o steps.Outcome) {
	d := w.verdict
	a.log.Info("step ended", "job", d.order.Job, "line", heading, "status", o.Status)
	err := a.own.ran(&auditpb.MinionRecord{
		TimeMs: a.now().UnixMilli(), Job: d.order.Job[:], Operator: d.operator, Method: o.Method,
		Code:   uint32(map[steps.Status]call.Code{steps.Failed: call.Failed, steps.Unknown: call.Unknown}[o.Status]),
		Detail: audit.MinionDetail(heading, d.comment, o.Reason),
	})
	if err != nil {
		a.log.Error("cannot record the step in the audit log", "job", d.order.Job, "error", err)
	}
}
