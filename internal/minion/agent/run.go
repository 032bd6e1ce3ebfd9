package agent

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/modules/logs"
	"dominion/internal/modules/metric"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/tail"
	"dominion/internal/sys/turn"
	"dominion/internal/text/private"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/backlog"
	"dominion/module"
)

// Defaults of the bounds on running calls.
const (
	DefaultRunning = 64
	DefaultQueued  = 1024
)

// maxDetail is the maximum length of a result's detail in bytes.
const maxDetail = 4 << 10

// Work is one accepted call.
type Work struct {
	link     *Link  // nil: an earlier process took the call
	overlord string // the sender
	timed    bool   // it went through the schedule
	id       uint64 // of the call on its session
	verdict  verdict
	states   workStates
	args     []byte
	hint     []byte        // hint is Call.files.
	timeout  time.Duration // zero: none
	stream   bool
	recent   [2]tail.Buffer // of a command's stdout and stderr

	// extendsDeadline reports whether every overlord on the way adds one timeout to its deadline if the call waits.
	extendsDeadline bool
	age             time.Duration // age is Call.age_us.
	kind            workKind
	// isLimitedByTimeout reports whether place.Until comes from the timeout, and not from the order's expiry.
	isLimitedByTimeout bool
	// allowance is how long the timeout may stand still after the start.
	allowance time.Duration

	turn     turn.Call
	waitsFor waitNote // See setWaitsFor.

	// workerPool.mu guards these until the call runs. See turns.go, latework.go and dispatch.go.
	place      backlog.Place
	waitsSince time.Time // waitsSince is zero unless the call has waited in the pool.
	waitedFor  string    // waitedFor names the last thing of the queue for which the call has waited.
	stopLookup func()    // stopLookup is nil unless backlog.FindRelations runs for the call.
	note       string    // note is the detail of a successful result.
	expired    error     // expired is set if the call has waited in vain.

	start   func()                  // start is called with workerPool.mu held, when the call leaves the queue.
	lookUp  func([]*backlog.Place)  // lookUp is findRelationsLocked for this call.
	cancel  context.CancelCauseFunc // set when it runs
	started bool                    // its method has begun; guarded by workerPool.mu
}

// Order returns the call's order, which the caller must not change.
func (w *Work) Order() *call.Order { return w.verdict.order }

// Operator returns the name of the order's signer.
func (w *Work) Operator() string { return w.verdict.operator }

// Overlord returns the name of the overlord that has brought the call.
func (w *Work) Overlord() string { return w.overlord }

// ListCalls returns the calls that wait for a worker or their turn, and then the running ones.
func (a *Agent) ListCalls() []*Work { return slices.Concat(a.workers.all()) }

// ErrNoDaemon is the error of methods that need the agent's state directory.
var ErrNoDaemon = errors.New("this agent runs inside another program, and has no state of its own")

// FindSender returns the overlord that has brought a running call.
func (a *Agent) FindSender(job call.JobID) (string, error) {
	if w := a.workers.find(job); w != nil {
		return w.overlord, nil
	}
	return "", errors.New("this method needs a signed order")
}

// perform runs one method and returns its result, or nil if the result comes after a restart. The method
// limits its own output; the frame's limits apply on top of that.
func (a *Agent) perform(ctx context.Context, w *Work) *fleetpb.Result {
	ctx = textdiff.WithOrder(ctx, w.verdict.salt)
	ctx = a.withParts(a.withBootCheck(ctx, w))
	if w.verdict.steps != nil {
		return a.performSteps(ctx, w)
	}
	o := w.verdict.order
	if w.timeout > 0 {
		var stop context.CancelFunc
		// No detail: the remaining timeout differs on each machine and means nothing to the operator. The
		// overlord knows the original one.
		ctx, stop = turn.WithTimeout(ctx, w.timeout, w.allowance, &call.Error{Code: call.Timeout})
		defer stop()
		timed := ctx // ctx changes below, while the function may already run.
		defer context.AfterFunc(timed, func() {
			if w.link != nil && call.CodeOf(context.Cause(timed)) == call.Timeout {
				_ = w.link.session.Ack(w.id, &fleetpb.Ack{State: fleetpb.Ack_ENDING}) // fails only if the session is over
			}
		})()
	}
	env := &module.Env{
		Machine: a.name, Job: o.Job, Operator: w.verdict.operator, Version: a.version,
		Keep: a.keepAndAnnounce(ctx, w),
		Blob: func(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
			return a.blob(ctx, w, digest, offset)
		},
	}
	var out, errs *liveWriter
	if w.stream {
		out, errs = &liveWriter{ctx: ctx, w: w, name: "stdout"}, &liveWriter{ctx: ctx, w: w, name: "stderr"}
		env.Stdout, env.Stderr = out, errs
		if logs.IsEndless(o.Method, w.args) { // Its reader would take the silence for a quiet log.
			ctx, out.stopCall = context.WithCancelCause(ctx)
			defer out.stopCall(nil)
			go a.stopOnDrain(ctx, out.stopCall, "following the log")
		} else if o.Method == metric.WatchMethod {
			var stop context.CancelCauseFunc
			ctx, stop = context.WithCancelCause(ctx)
			defer stop(nil)
			go a.stopOnDrain(ctx, stop, "sampling")
		}
	}
	ctx = a.keepOutput(ctx, w, env)
	begun := time.Now()
	output, err := closedfile.RunMarked(a.withDownloads(ctx, w), func(ctx context.Context) ([]byte, error) {
		return w.verdict.method.Run(ctx, env, w.args)
	})
	took := time.Since(begun)
	if w.stream {
		out.close()
		errs.close()
	}
	if errors.Is(err, module.ErrLater) {
		return nil
	}
	r := &fleetpb.Result{Output: output, TookUs: uint64(max(took.Microseconds(), 1))}
	if err != nil {
		f := Failure(reason(ctx, hideArguments(w.verdict.method, w.verdict.salt, w.args, err)))
		r.Code, r.Detail = f.Code, f.Detail
	}
	return r
}

// hideArguments keeps a call's secrets out of its error, which logs keep for good.
func hideArguments(m module.Method, salt, args []byte, err error) error {
	if err == nil {
		return nil
	}
	e, ok := errors.AsType[*call.Error](private.Error(salt, err))
	if !ok {
		e = call.Errorf(call.Internal, "%v", err)
	}
	return &call.Error{Code: e.Code, Node: e.Node, Detail: m.ErrorMask(args)(e.Detail)}
}

// reason returns the cause of an ended ctx if that is a *call.Error, and the method's err otherwise.
func reason(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	if e, ok := errors.AsType[*call.Error](turn.Cause(ctx)); ok {
		return e
	}
	return err
}

// Failure makes the result of a call that did not succeed.
func Failure(err error) *fleetpb.Result {
	e, ok := errors.AsType[*call.Error](err)
	if !ok {
		e = call.Errorf(call.Internal, "%v", err)
	}
	return &fleetpb.Result{Code: uint32(e.Code), Detail: truncate.Marked(e.Detail, maxDetail)}
}

// liveWriter sends output to the overlord while the method runs. It opens the stream at the first write. If the
// stream is lost, the method continues and further live output is discarded.
type liveWriter struct {
	ctx  context.Context //nolint:containedctx // io.Writer has no parameter for it; live ends with the call
	w    *Work
	name string
	// stopCall ends a call that is of no use without its live output. It is nil for other calls.
	stopCall context.CancelCauseFunc

	mu       sync.Mutex
	st       io.WriteCloser
	lost     bool
	isClosed bool
}

// Write implements io.Writer. It waits for credit, which slows the method to its reader's speed.
func (l *liveWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost {
		return len(p), nil
	}
	if l.st == nil {
		st, err := l.w.link.session.Open(l.ctx, l.w.id, l.name)
		if err != nil {
			l.markLostLocked()
			return len(p), nil
		}
		l.st = st
		if l.stopCall != nil {
			go l.stopOnLoss(st)
		}
	}
	if _, err := l.st.Write(p); err != nil {
		l.markLostLocked()
	}
	return len(p), nil
}

func (l *liveWriter) markLostLocked() {
	l.lost = true
	if l.stopCall != nil {
		l.stopCall(call.Errorf(call.Failed, "stopped following the log because a connection was lost; "+
			"run the command again"))
	}
}

// stopOnLoss ends a followed log when its stream ends. A write would find that out too, but a log may be quiet for
// hours. If the call has ended first, its cause stands.
func (l *liveWriter) stopOnLoss(st *session.Stream) {
	<-st.Done()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isClosed && l.ctx.Err() == nil {
		l.markLostLocked()
	}
}

// stopOnDrain ends a call that only feeds its reader when the agent begins to stop. Otherwise Drain would wait for it
// in vain.
func (a *Agent) stopOnDrain(ctx context.Context, stop context.CancelCauseFunc, activity string) {
	select {
	case <-ctx.Done():
	case <-a.draining:
		stop(call.Errorf(call.Failed, "stopped %s because the agent is stopping; run the command again", activity))
	}
}

func (l *liveWriter) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
	if l.st != nil {
		l.st.Close()
	}
}
