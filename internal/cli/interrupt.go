package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dominion/client"
	"dominion/internal/await"
	"dominion/target"
)

// Interrupts gives Ctrl-C its two meanings while a job runs: the first cancels
// what has not started and says what still runs, the second leaves at once.
// Before the job is ordered, and for SIGTERM, the first leaves.
type Interrupts struct {
	signals chan os.Signal
	jobs    chan *client.Job
	stopped chan struct{}
	wait    sync.WaitGroup
	cancel  context.CancelCauseFunc
	tell    func(format string, args ...any)
	asked   atomic.Bool // to withdraw the job
	quiet   atomic.Bool // the user watches live output, and Ctrl-C is its usual end
}

// WatchInterrupts begins to watch; the context ends with errInterrupted when
// the user leaves. tell is called by another goroutine.
func WatchInterrupts(ctx context.Context, tell func(string, ...any)) (context.Context, *Interrupts) {
	ctx, cancel := context.WithCancelCause(ctx)
	in := &Interrupts{
		signals: make(chan os.Signal, 2), jobs: make(chan *client.Job), stopped: make(chan struct{}), cancel: cancel, tell: tell,
	}
	signal.Notify(in.signals, os.Interrupt, syscall.SIGTERM)
	in.wait.Go(func() { in.run(ctx) })
	return ctx, in
}

func (in *Interrupts) run(ctx context.Context) {
	var job *client.Job
	for {
		select {
		case <-in.stopped:
			return
		case job = <-in.jobs:
		case s := <-in.signals:
			if job == nil || in.asked.Load() || s == syscall.SIGTERM {
				in.cancel(errInterrupted)
				continue
			}
			in.asked.Store(true)
			in.wait.Go(func() { in.withdraw(ctx, job) })
		}
	}
}

func (in *Interrupts) withdraw(ctx context.Context, job *client.Job) {
	const patience = 3 * time.Second // before the user is told why live output has not ended
	speak := make(chan struct{})
	in.wait.Go(func() {
		defer close(speak)
		if in.quiet.Load() {
			if await.Sleep(ctx, patience) != nil {
				return
			}
		}
		in.tell("interrupted: cancelling what has not started; press Ctrl-C again to leave at once")
	})
	left, err := job.Cancel(ctx)
	<-speak
	switch {
	case ctx.Err() != nil:
	case err != nil:
		in.tell("%v", err)
	case len(left.Running) > 0:
		in.tell("still running on %s; waiting for the end", target.Fold(left.Running))
	}
}

// Verdict gives a job that is incomplete because the user withdrew it the exit
// code of that. One that every machine answered all the same is done.
func (in *Interrupts) Verdict(err error, onlyStopped bool) error {
	if e, ok := errors.AsType[*ExitError](err); ok && e.Code == ExitIncomplete && in.asked.Load() {
		if onlyStopped && in.quiet.Load() {
			return QuietExit(exitInterrupted)
		}
		return ExitWith(exitInterrupted, e.text)
	}
	return err
}

// Follow says which job the next Ctrl-C is about.
func (in *Interrupts) Follow(job *client.Job) { in.jobs <- job }

// Stop ends watching and waits until nothing of it runs any more.
func (in *Interrupts) Stop() {
	signal.Stop(in.signals)
	close(in.stopped)
	in.cancel(nil)
	in.wait.Wait()
}

// Teller writes notes of another goroutine beside the progress line.
func (a *App) Teller(cmd string, bar *Progress) func(string, ...any) {
	return func(format string, args ...any) {
		bar.Clear()
		fmt.Fprintf(a.Stderr, "%s: %s\n", cmd, EscapeText(fmt.Sprintf(format, args...)))
	}
}
