package core

import (
	"context"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

const (
	// IdlePause is the time between two rounds of the tasks that follow changes. A round finds what nobody announces:
	// an edited file, a jump of the clock, or an expired certificate.
	IdlePause = 20 * time.Second
	// Tick is the grid on which short pauses end. Waking the process costs more than most tasks do.
	Tick = time.Second / 2
)

// A trigger is what makes a task run, apart from Wake and its options.
type trigger int

const (
	byChange trigger = iota
	byDemand
	byClock
)

// Task is background work on a goroutine of its own, which Core.RunTasks starts. A task that fails runs again after its
// pause.
type Task struct {
	What string // What names the work in the log, which gets the first of a series of failures.
	Do   func(context.Context) error

	trigger     trigger
	pause       time.Duration
	findDue     func() time.Time
	findSignal  func() <-chan struct{}
	awaitRest   func(context.Context) error
	readsOthers bool

	wake chan struct{} // wake has room for one signal that isWanted or isUrgent has become true.

	mu              sync.Mutex
	isWanted        bool
	isUrgent        bool // isUrgent cuts the pause short.
	hasStopped      bool
	begun, finished uint64 // These count the runs.
	handled         uint64 // handled is the version at the start of the last run that has finished.
	progress        signal
}

func newTask(by trigger, pause time.Duration, what string, do func(context.Context) error) *Task {
	return &Task{What: what, Do: do, trigger: by, pause: pause, wake: make(chan struct{}, 1)}
}

// OnChange returns a task that runs after the version has risen, at most once a second, and in each idle round.
func OnChange(what string, do func(context.Context) error) *Task {
	return newTask(byChange, time.Second, what, do)
}

// OnDemand returns a task that runs only when it is woken.
func OnDemand(what string, do func(context.Context) error) *Task {
	return newTask(byDemand, time.Second, what, do)
}

// Every returns a task that runs only by the clock.
func Every(pause time.Duration, what string, do func(context.Context) error) *Task {
	return newTask(byClock, pause, what, do)
}

// NeverFails adapts work that reports its own failures.
func NeverFails(do func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error {
		do(ctx)
		return nil
	}
}

// AtMostEvery changes the least pause between two runs.
func (t *Task) AtMostEvery(pause time.Duration) *Task {
	t.pause = pause
	return t
}

// AlsoAt adds a deadline. findDue is called after each run, and returns zero if nothing is due.
func (t *Task) AlsoAt(findDue func() time.Time) *Task {
	t.findDue = findDue
	return t
}

// AlsoWhile is AlsoAt for work that must watch the clock. The task runs after each pause while isBusy reports true.
func (t *Task) AlsoWhile(isBusy func() bool) *Task {
	return t.AlsoAt(func() time.Time {
		if isBusy() {
			return time.Now()
		}
		return time.Time{}
	})
}

// AlsoOn lets a signal start a run at once. findSignal is called after each run.
func (t *Task) AlsoOn(findSignal func() <-chan struct{}) *Task {
	t.findSignal = findSignal
	return t
}

// LeavesRunning declares that a run only starts its work. TaskList.Settle waits for the rest with awaitRest.
func (t *Task) LeavesRunning(awaitRest func(context.Context) error) *Task {
	t.awaitRest = awaitRest
	return t
}

// AfterOthers makes a task also run after the others, because it reads what they have left in memory.
func (t *Task) AfterOthers() *Task {
	t.readsOthers = true
	return t
}

// Wake makes the task run at once.
func (t *Task) Wake() { t.request(true) }

// WakeAfterPause makes the task run as after a change.
func (t *Task) WakeAfterPause() { t.request(false) }

// request asks for a run. It returns the number of that run.
func (t *Task) request(isUrgent bool) (run uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	becomesUrgent := isUrgent && !t.isUrgent
	if !t.isWanted || becomesUrgent {
		await.Notify(t.wake)
	}
	t.isWanted = true
	t.isUrgent = t.isUrgent || isUrgent
	return t.begun + 1
}

// RunNow returns when a run has finished that began after the call, even if it has failed. Concurrent callers share
// that run. The only error is the end of ctx.
func (t *Task) RunNow(ctx context.Context) error { return t.awaitRun(ctx, t.request(true)) }

// CatchUp is RunNow for a task that has something left to handle. Otherwise it only waits for a run in progress.
func (t *Task) CatchUp(ctx context.Context) error {
	t.mu.Lock()
	isWanted := t.isWanted
	running := t.begun
	t.mu.Unlock()
	if isWanted {
		return t.RunNow(ctx)
	}
	return t.awaitRun(ctx, running)
}

func (t *Task) awaitRun(ctx context.Context, run uint64) error {
	for {
		t.mu.Lock()
		isOver := t.finished >= run || t.hasStopped
		progress := t.progress.await()
		t.mu.Unlock()
		if isOver {
			return nil
		}

		select {
		case <-progress:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (t *Task) hasHandled(version uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.trigger != byChange || t.handled >= version
}

// pastRun is what the next run of a task depends on.
type pastRun struct {
	ended     time.Time
	took      time.Duration
	hasFailed bool
}

// runOnce runs the work. readVersion is called after the requests are cleared, so that no change is missed.
func (t *Task) runOnce(ctx context.Context, readVersion func() uint64) error {
	t.mu.Lock()
	t.isWanted = false
	t.isUrgent = false
	select {
	case <-t.wake: // This run answers it.
	default:
	}
	t.begun++
	t.mu.Unlock()

	version := readVersion()
	err := t.Do(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.finished++
	t.handled = version
	t.progress.send()
	return err
}

// stop releases those who wait for a run.
func (t *Task) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hasStopped = true
	t.progress.send()
}

// awaitTurn waits until the next run is due, or ctx ends. It reports whether only the regular timer has ended the wait.
func (t *Task) awaitTurn(ctx context.Context, last pastRun) (isRoutine bool) {
	if _, isUrgent := t.readRequests(); isUrgent { // A wave of requests must not take a whole core.
		_ = await.Sleep(ctx, min(last.took, Tick))
	}

	var signal <-chan struct{}
	if t.findSignal != nil {
		signal = t.findSignal()
	}
	now := time.Now()
	regular := t.findRegularTime(now)
	due := earlier(regular, t.findOwnTime(last))
	for {
		isWanted, isUrgent := t.readRequests()
		if isUrgent {
			return false
		}
		if isWanted {
			due = earlier(due, t.findTimeAfterPause(last, now))
		}

		var timer <-chan time.Time
		if !due.IsZero() {
			timer = time.After(due.Sub(now))
		}
		select {
		case <-t.wake:
			now = time.Now()
		case <-timer:
			return !isWanted && due.Equal(regular)
		case <-signal:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

func (t *Task) readRequests() (isWanted, isUrgent bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isWanted, t.isUrgent
}

// findRegularTime returns when the task runs although nothing has happened, or zero. All tasks share the idle round.
func (t *Task) findRegularTime(now time.Time) time.Time {
	switch t.trigger {
	case byChange:
		return now.Add(IdlePause - time.Duration(now.UnixNano())%IdlePause)
	case byClock:
		return now.Add(t.pause)
	}
	return time.Time{}
}

// findOwnTime returns when the task is to repeat a failed run or to meet its deadline, or zero.
func (t *Task) findOwnTime(last pastRun) time.Time {
	var due time.Time
	if last.hasFailed {
		due = last.ended
	} else if t.findDue != nil {
		due = t.findDue()
	}
	if due.IsZero() {
		return due
	}
	return t.findTimeAfterPause(last, due)
}

// findTimeAfterPause returns the first tick that is after the task's pause, and not before some time. It leaves the
// processor to the request that has woken the task.
func (t *Task) findTimeAfterPause(last pastRun, notBefore time.Time) time.Time {
	now := time.Now()
	wait := max(last.ended.Add(t.pause).Sub(now), Tick) - Tick/2
	at := now.Add(max(wait, notBefore.Sub(now)))
	return at.Add((Tick - time.Duration(at.UnixNano())%Tick) % Tick)
}

// earlier takes zero for never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// A signal reaches those who have asked for it since it was last sent. Its owner's mutex guards it.
type signal struct{ c chan struct{} }

func (s *signal) await() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) send() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
