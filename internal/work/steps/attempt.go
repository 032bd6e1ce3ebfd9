package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/turn"
	"dominion/internal/text/phrase"
	"dominion/module"
)

const (
	retryEvery = time.Second
	unplanTime = 10 * time.Second // It limits taking a planned reboot back.
)

// errPaused ends a retry that the next process begins again.
var errPaused = errors.New("the agent is stopping")

// attempt runs the body of a step so that Stop can interrupt it.
func (r *Run) attempt(whole context.Context, i int, body func(context.Context) ([]byte, error)) (Outcome, error) {
	ctx, cancel := context.WithCancelCause(whole)
	defer cancel(nil)
	r.setInterrupt(func(s *Stop) {
		switch {
		case !s.interrupts(r.Steps[i], r.calls[i].effect):
		case s.Code == call.Cancelled && !s.Final: // Only the overlord knows whether its timeout is the cause.
			cancel(call.Errorf(s.Code, "the step was stopped with the job"))
		default:
			cancel(&call.Error{Code: s.Code, Detail: s.Detail})
		}
	})
	defer r.setInterrupt(nil)
	output, err := body(ctx)
	if errors.Is(err, module.ErrLater) && r.Steps[i].Call == MethodReboot {
		err = r.awaitReboot(ctx, i)
	}
	switch {
	case err == nil:
		return Outcome{Status: OK, Result: output}, nil
	case errors.Is(err, module.ErrLater), errors.Is(err, errPaused) && r.save(Mark{}) == nil:
		return Outcome{}, module.ErrLater
	}
	return r.describeFailure(i, output, cmp.Or(turn.Cause(ctx), err)), nil
}

func (r *Run) setInterrupt(interrupt func(*Stop)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interrupt = interrupt; interrupt != nil && r.stop != nil {
		interrupt(r.stop)
	}
}

// FailReboot fails the step that waits for a restart, because another job has replaced or cancelled that restart.
func (r *Run) FailReboot(why error) {
	select {
	case r.restartLost <- why:
	default:
	}
}

// awaitReboot returns module.ErrLater when the agent stops. The next step must not run just before a reboot, so the
// wait ends early only if the reboot can be taken back.
func (r *Run) awaitReboot(ctx context.Context, i int) error {
	unplan := func() bool {
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), unplanTime)
		defer stop()
		output, _ := r.host.Call(ctx, "reboot.cancel", nil, nil) // After an error the reboot may still come.
		return Outcome{Result: output}.Changed()
	}
	const shutdownTime = 5 * time.Minute // A machine that is going down stops its agent within this time.
	limit := r.calls[i].timeout
	for interrupted, late := ctx.Done(), time.After(limit); ; {
		select {
		case <-r.host.Leaving:
			return module.ErrLater
		case why := <-r.restartLost:
			// The other job's restart is not ours to take back. If it is due, the cleanup follows the boot.
			for !turn.FindCall(ctx).FindDueRestart().IsZero() && !await.Closed(r.host.Leaving) {
				time.Sleep(retryEvery)
			}
			return why
		case <-interrupted:
			if interrupted, late = nil, time.After(min(limit, shutdownTime)); unplan() {
				return context.Cause(ctx)
			}
		case <-late:
			unplan()
			return fmt.Errorf("the machine has not restarted within %s", phrase.Duration(limit))
		}
	}
}

// callUntil calls a step's method, and repeats that while its retry lasts. A dry run has changed nothing to wait for.
func (r *Run) callUntil(ctx context.Context, i int, args []byte) ([]byte, error) {
	retry := time.Duration(r.Steps[i].RetryMs) * time.Millisecond
	for began := time.Now(); ; {
		output, err := r.callOnce(ctx, i, args)
		left := retry - time.Since(began)
		switch stop := r.stopped(); {
		case err == nil, retry == 0, r.DryRun, stop != nil && stop.Final:
			return output, err
		case left <= 0:
			return output, fmt.Errorf("after %s: %s", phrase.Duration(retry), call.DetailOf(err))
		case await.Closed(r.host.Leaving):
			return output, errPaused
		case await.Sleep(ctx, min(left, retryEvery)) != nil:
			return output, err
		}
	}
}

func (r *Run) callOnce(whole context.Context, i int, args []byte) ([]byte, error) {
	c := r.calls[i]
	late := call.Errorf(call.Timeout, "not done within %s; to allow more time, set the step's timeout key",
		phrase.Duration(c.timeout))
	ctx, stop := turn.WithTimeout(whole, c.timeout, c.timeout, late)
	defer stop()
	keep := func(note []byte) error {
		if r.Steps[i].Call == MethodReboot {
			if err := r.announceReboot(ctx, i, note); err != nil {
				return err
			}
		}
		return r.save(Mark{Running: true, Note: note})
	}
	output, err := r.host.Call(ctx, r.Steps[i].Call, args, keep)
	if errors.Is(err, module.ErrLater) || err == nil && c.until == nil {
		return output, err
	} else if err != nil {
		return output, cmp.Or(turn.Cause(ctx), err)
	}
	switch holds, err := r.judge(whole, c.until, output); {
	case holds, errors.Is(err, errUndecidedDry):
		return output, nil
	case err != nil:
		return output, fmt.Errorf("cannot evaluate the step's condition: %w", err)
	}
	return output, fmt.Errorf("%s is false", c.until)
}
