package core

import (
	"context"
	"slices"
	"sync"
	"time"

	"dominion/internal/sys/await"
)

// TaskList has the running tasks of an overlord, and the version that they follow. The zero value is ready.
type TaskList struct {
	mu         sync.Mutex
	tasks      []*Task // tasks is replaced, and never changed.
	version    uint64
	lastChange uint64 // lastChange is the version of the last NoteChange.
	changed    signal
}

// Wake raises the version, because a task may have work. It is quick, and may be called under any lock.
func (l *TaskList) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raiseLocked()
}

// NoteChange is Wake after something that may change an answer of the API.
func (l *TaskList) NoteChange() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.raiseLocked()
	l.lastChange = l.version
	l.changed.send()
}

func (l *TaskList) raiseLocked() {
	l.version++
	for _, t := range l.tasks {
		if t.trigger == byChange {
			t.WakeAfterPause()
		}
	}
}

// Version returns a number that rises with each Wake and NoteChange.
func (l *TaskList) Version() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.version
}

// FindLastChange returns the version of the last change, and a channel that is closed at the next one. The version is
// 0 until all tasks have handled it.
func (l *TaskList) FindLastChange() (version uint64, next <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(l.tasks, func(t *Task) bool { return !t.hasHandled(l.lastChange) }) {
		return 0, nil
	}
	return l.lastChange, l.changed.await()
}

// Settle has all tasks handle the present version now, and waits for them. Their work may raise the version again.
func (l *TaskList) Settle(ctx context.Context) error {
	var first, last []*Task
	for _, t := range l.list() {
		switch {
		case t.trigger == byClock:
		case t.readsOthers:
			last = append(last, t)
		default:
			first = append(first, t)
		}
	}

	for _, tasks := range [][]*Task{first, last} {
		var waiting sync.WaitGroup
		for _, t := range tasks {
			waiting.Go(func() { // Any failure but the end of ctx is the task's own to repeat.
				if t.CatchUp(ctx) == nil && t.awaitRest != nil {
					_ = t.awaitRest(ctx)
				}
			})
		}
		waiting.Wait()
	}
	return context.Cause(ctx)
}

func (l *TaskList) list() []*Task {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tasks
}

func (l *TaskList) add(tasks []*Task) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks = slices.Concat(l.tasks, tasks)
	l.raiseLocked()
}

func (l *TaskList) remove(tasks []*Task) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks = slices.DeleteFunc(slices.Clone(l.tasks), func(t *Task) bool { return slices.Contains(tasks, t) })
}

// notifyReaders asks for a run of the tasks that have AfterOthers.
func (l *TaskList) notifyReaders() {
	for _, t := range l.list() {
		if t.readsOthers {
			t.WakeAfterPause()
		}
	}
}

// RunTasks runs some tasks until ctx ends.
func (co *Core) RunTasks(ctx context.Context, tasks ...*Task) {
	co.Tasks.add(tasks)
	defer co.Tasks.remove(tasks)

	var running sync.WaitGroup
	for _, t := range tasks {
		running.Go(func() { co.repeatTask(ctx, t) })
	}
	running.Wait()
}

func (co *Core) repeatTask(ctx context.Context, t *Task) {
	defer t.stop()
	for last := (pastRun{ended: time.Now()}); ; {
		isRoutine := t.awaitTurn(ctx, last)
		if ctx.Err() != nil {
			return
		}

		began := time.Now()
		err := t.runOnce(ctx, co.Tasks.Version)
		if err != nil && !last.hasFailed && ctx.Err() == nil {
			co.Log.Warn("a background task failed; retrying", "what", t.What, "error", err)
		}
		if !isRoutine && !t.readsOthers {
			co.Tasks.notifyReaders()
		}
		last = pastRun{ended: time.Now(), took: time.Since(began), hasFailed: err != nil}
	}
}

// FollowChanges is OnChange for a loop that has other timers too. The channel gets a value for each run, until ctx ends.
func (co *Core) FollowChanges(ctx context.Context, pause time.Duration) <-chan struct{} {
	due := make(chan struct{}, 1)
	notify := NeverFails(func(context.Context) { await.Notify(due) })
	co.Background.Go(func() { co.RunTasks(ctx, OnChange("signal a change", notify).AtMostEvery(pause)) })
	return due
}
