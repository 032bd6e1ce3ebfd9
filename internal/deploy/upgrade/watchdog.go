package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"dominion/internal/deploy/fapolicyd"
	"dominion/internal/sys/await"
)

// TrialTime is how long a new program may go without a session while an overlord is active.
const TrialTime = 2 * time.Minute

// FinishTime is how long a program on trial waits for running jobs after its first session.
const FinishTime = 30 * time.Minute

const (
	maxCrashes = 3
	crashPause = 500 * time.Millisecond
	stopTime   = 45 * time.Second // an agent gives its calls 30 s, and 10 s more after it has cancelled them
)

// Ways in which one run of the new program ends, besides a crash.
var (
	errNoSession = errors.New("the new program did not connect for 2 minutes, although an overlord was active")
	errStuck     = errors.New("the new program stopped responding after it first connected")
	errNoProbe   = errors.New("no overlord was reachable, but one may still connect to this machine")
)

// WatchOptions configure Watch. All are required.
type WatchOptions struct {
	Log    func(format string) *slog.Logger // makes the log, in the format of Settings.LogFormat
	Stderr io.Writer                        // receives the log of the program on trial
	Reload <-chan os.Signal                 // passed on to the program on trial
}

// Pending reports whether Watch has a trial to run.
func Pending(agent Process) bool {
	_, err := os.Lstat(agent.trialDir())
	return err == nil
}

type watchdog struct {
	*Trial
	opt     WatchOptions
	log     *slog.Logger
	dialled bool // an overlord dialled during the last pause of the trial
}

// Watch runs the pending trial of agent, which is this process. If the new program passes,
// Watch executes it. If ctx ends, the trial stays pending. The only error is ErrBusy: whatever else
// happens, the caller must start the agent.
func Watch(ctx context.Context, agent Process, opt WatchOptions) error {
	t, err := lock(agent)
	if errors.Is(err, ErrBusy) {
		return err
	}
	if err == nil {
		if t.plan, err = readPlan(agent); err != nil {
			t.Discard()
		}
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) { // a download was interrupted
			opt.Log("").Error("ignoring a pending upgrade that cannot be loaded", "error", err)
		}
		return nil
	}
	w := &watchdog{Trial: t, opt: opt, log: opt.Log(t.plan.Settings.LogFormat).With("from", t.plan.From, "to", t.plan.To)}
	err = w.decide(ctx)
	if ctx.Err() != nil {
		t.dir.Close()
		return nil
	}
	w.finish(err)
	if err != nil {
		return nil //nolint:nilerr // The outcome has the failure, and this program goes on as the agent.
	}
	if err := fapolicyd.RefreshTrust(context.WithoutCancel(ctx), agent.Program); err != nil {
		w.log.Warn("cannot update fapolicyd's trust for the installed program", "error", err)
	}
	if ctx.Err() == nil {
		err = syscall.Exec(agent.Program, agent.Args, agent.Env) //nolint:gosec // the agent's own program and arguments
		w.log.Error("cannot start the installed program", "error", err)
	}
	return nil
}

// decide returns nil if the new program has passed and is installed.
func (w *watchdog) decide(ctx context.Context) error {
	if w.plan.Failure != "" {
		return errors.New(w.plan.Failure)
	}
	installed, err := w.installedIsNew()
	if _, missing := os.Stat(w.path(fileNew)); err != nil || installed && missing != nil {
		return err // if nil, an earlier watchdog ended just after the installation
	}
	w.log.Info("upgrade: trying the new program", "job", w.plan.Job)
	if err := w.tryNew(ctx); err != nil {
		return err
	}
	if _, err := w.installedIsNew(); err != nil {
		return err
	}
	return w.installNew()
}

var errReplaced = errors.New("somebody installed another program during the upgrade")

// installedIsNew compares the installed file with the programs of the plan.
func (w *watchdog) installedIsNew() (bool, error) {
	d, err := digestOf(w.agent.Program)
	if err == nil && d != w.plan.New && d != w.plan.Old && d != w.plan.Installed {
		err = errReplaced
	}
	return d == w.plan.New, err
}

// keep saves the plan. On a full disk the trial goes on, and a reboot would begin it again.
func (w *watchdog) keep() {
	if err := w.save(); err != nil {
		w.log.Warn("cannot save the state of the upgrade", "error", err)
	}
}

// tryNew runs the new program until it has passed or failed.
func (w *watchdog) tryNew(ctx context.Context) error {
	for crashes := 0; ; {
		err := w.runOnce(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil, errors.Is(err, errNoSession), errors.Is(err, errStuck):
			return err
		case errors.Is(err, errNoProbe):
			// Only a dial before and after a run shows that an overlord was active during it.
			before := w.dialled
			if w.dialled = awaitDial(ctx, w.plan.Settings.Listen); before && w.dialled {
				return errNoSession
			}
			continue
		}
		w.log.Warn("upgrade: the new program exited", "error", err)
		if crashes++; crashes == maxCrashes {
			return fmt.Errorf("the new program exited %d times: %w", crashes, err)
		}
		if err := await.Sleep(ctx, crashPause); err != nil {
			return err
		}
	}
}

// runOnce starts the new program and waits for its end. It returns nil if the program had a session.
func (w *watchdog) runOnce(ctx context.Context) error {
	runtime.LockOSThread() // the child gets its death signal when the thread that started it ends
	defer runtime.UnlockOSThread()
	c, err := w.startChild()
	if err != nil {
		return err
	}
	defer c.stop()
	counting, stopCounting := context.WithCancel(ctx)
	var counter sync.WaitGroup
	defer counter.Wait()
	defer stopCounting()
	expired := make(chan error, 1) // the counter never waits
	counter.Go(func() { expired <- w.count(counting) })
	var stuck <-chan time.Time
	for connected, timeout := c.connected, expired; ; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case sig := <-w.opt.Reload:
			_ = c.cmd.Process.Signal(sig) // it may have ended
		case <-connected:
			connected, timeout, stuck = nil, nil, time.After(FinishTime+TrialTime)
			stopCounting()
		case err := <-timeout:
			return err
		case <-stuck:
			return errStuck
		case <-c.ended:
			return c.err
		}
	}
}

// finish records the outcome, and removes the trial.
func (w *watchdog) finish(failure error) {
	state := w.plan.Settings.State
	o := Outcome{Job: w.plan.Job, From: w.plan.From, To: w.plan.To, Installed: w.plan.Job}
	if failure == nil {
		w.log.Info("upgrade: the new program is installed")
	} else {
		w.log.Error("upgrade failed: rolling back to the old program", "error", failure)
		o.Error, o.Installed = failure.Error(), LastOutcome(state).Installed
		w.plan.Failure = o.Error
		w.keep()
	}
	if err := o.save(state); err != nil {
		w.log.Error("cannot save the result of the upgrade", "error", err)
	}
	w.Discard()
}
