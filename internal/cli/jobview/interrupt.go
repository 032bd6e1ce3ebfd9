package jobview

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

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

// Interrupts handles Ctrl-C while a job runs. The first cancels the job, which also stops the calls that
// run, and lists these. The second exits at once. Ctrl-C before the job is ordered exits at once too. So
// does SIGTERM, once it has paused a rollout.
type Interrupts struct {
	signals chan os.Signal
	jobs    chan *client.Job
	stopped chan struct{}
	wait    sync.WaitGroup
	cancel  context.CancelCauseFunc
	tell    func(format string, args ...any)
	asked   atomic.Bool // the user asked to cancel the job
	quiet   atomic.Bool // the user watches live output, which Ctrl-C normally ends
}

// WatchInterrupts starts handling signals. The context ends with errInterrupted when the user quits. tell
// is called from another goroutine.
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
			if job != nil && !in.asked.Load() && s == syscall.SIGTERM {
				in.pause(ctx, job)
			}
			if job == nil || in.asked.Load() || s == syscall.SIGTERM {
				in.cancel(cli.ErrInterrupted)
				continue
			}
			in.asked.Store(true)
			in.wait.Go(func() { in.withdraw(ctx, job) })
		}
	}
}

// pause keeps a rollout from going on unwatched. SIGTERM may come from a shutdown, so the running calls may finish.
func (in *Interrupts) pause(ctx context.Context, job *client.Job) {
	const patience = 5 * time.Second // Whoever sends SIGTERM sends SIGKILL soon after.
	ctx, stop := context.WithTimeout(ctx, patience)
	defer stop()

	switch err := job.Pause(ctx); call.CodeOf(err) {
	case call.OK:
		in.tell("paused the rollout; continue it with: dominion job resume %s", job.ID)
	case call.Invalid, call.Conflict, call.NotFound: // No stage is left to hold back.
	default:
		in.tell("the rollout could not be paused, and continues: %v", err)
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
		in.tell("interrupted: cancelling the job and stopping its running calls; press Ctrl-C again to exit " +
			"immediately")
	})
	left, err := job.Cancel(ctx)
	<-speak
	switch {
	case ctx.Err() != nil:
	case call.CodeOf(err) == call.NotFound:
		in.tell("the job had already ended; its results follow")
	case err != nil:
		in.tell("%v", err)
	case len(left.Running) > 0:
		in.tell("sent the cancellation to %s; waiting for the running calls to finish",
			phrase.ReadableNames(left.Running))
	}
}

// Verdict gives exit status 130 to a job that is incomplete because the user cancelled it. A job that
// every machine answered anyway counts as done.
func (in *Interrupts) Verdict(err error, onlyStopped bool) error {
	e, ok := errors.AsType[*cli.ExitError](err)
	isCutShort := ok && (e.Code == cli.ExitIncomplete || e.Code == cli.ExitFailed)
	if isCutShort && in.asked.Load() {
		if onlyStopped && in.quiet.Load() {
			return cli.QuietExit(cli.ExitInterrupted)
		}
		return cli.ExitWith(cli.ExitInterrupted, e.Error())
	}
	return err
}

// Follow sets the job that the next Ctrl-C cancels.
func (in *Interrupts) Follow(job *client.Job) { in.jobs <- job }

// Stop ends the signal handling and waits for its goroutines.
func (in *Interrupts) Stop() {
	signal.Stop(in.signals)
	close(in.stopped)
	in.cancel(nil)
	in.wait.Wait()
}

// Teller returns a function that clears the progress line and prints a note, from any goroutine.
func Teller(a *cli.App, cmd string, bar *ui.Progress) func(string, ...any) {
	return func(format string, args ...any) {
		bar.Clear()
		fmt.Fprintf(a.Stderr, "%s: %s\n", cmd, ui.EscapeText(a.AddressHints(fmt.Sprintf(format, args...))))
	}
}
