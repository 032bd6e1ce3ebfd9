package core_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/overlord/shared/core"
)

// runLog has the start of each run of a task, as the time since the start of the test.
type runLog struct {
	mu    sync.Mutex
	began time.Time
	runs  []time.Duration
}

func (l *runLog) note(context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs = append(l.runs, time.Since(l.began))
	return nil
}

func (l *runLog) want(t *testing.T, seconds ...float64) {
	t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	var got []float64
	for _, at := range l.runs {
		got = append(got, at.Seconds())
	}
	if !slices.Equal(got, seconds) {
		t.Errorf("runs at %v s; want %v", got, seconds)
	}
}

func startTasks(t *testing.T, tasks ...*core.Task) *core.Core {
	co := &core.Core{Log: slog.New(slog.DiscardHandler)}
	go co.RunTasks(t.Context(), tasks...)
	synctest.Wait()
	return co
}

func TestTaskRunsOnlyWhenItHasAReason(t *testing.T) {
	type work = func(context.Context) error
	onChange := func(do work) *core.Task { return core.OnChange("test", do) }
	onDemand := func(do work) *core.Task { return core.OnDemand("test", do) }
	change := func(co *core.Core, _ *core.Task) { co.Tasks.NoteChange() }
	for name, tt := range map[string]struct {
		make func(work) *core.Task
		act  func(*core.Core, *core.Task) // act is called after 5 s.
		want []float64
	}{
		"the start and the idle rounds": {onChange, func(*core.Core, *core.Task) {}, []float64{1, 20, 40}},
		"a change":                      {onChange, change, []float64{1, 5.5, 20, 40}},
		"a wave of changes": {onChange, func(co *core.Core, _ *core.Task) {
			for range 200 {
				co.Tasks.Wake()
				time.Sleep(9 * time.Millisecond)
			}
		}, []float64{1, 5.5, 6.5, 7.5, 20, 40}},
		"a longer pause": {
			func(do work) *core.Task { return onChange(do).AtMostEvery(4 * time.Second) }, change, []float64{4, 8, 20, 40},
		},
		"a change is no demand": {onDemand, change, nil},
		"a demand":              {onDemand, func(_ *core.Core, task *core.Task) { task.Wake() }, []float64{5}},
		"the clock": {
			func(do work) *core.Task { return core.Every(15*time.Second, "test", do) }, change, []float64{15, 30},
		},
		"a deadline": {func(do work) *core.Task {
			due := time.Now().Add(7100 * time.Millisecond)
			return onDemand(do).AlsoAt(func() time.Time {
				if time.Now().After(due) {
					return time.Time{}
				}
				return due
			})
		}, change, []float64{7.5}},
		"a failure": {func(do work) *core.Task {
			failure := errors.New("not yet")
			return onDemand(func(ctx context.Context) error {
				defer func() { failure = nil }()
				return errors.Join(do(ctx), failure)
			})
		}, func(_ *core.Core, task *core.Task) { task.Wake() }, []float64{5, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := &runLog{began: time.Now()}
				task := tt.make(log.note)
				co := startTasks(t, task)

				time.Sleep(5 * time.Second)
				tt.act(co, task)
				time.Sleep(time.Until(log.began.Add(41 * time.Second)))
				log.want(t, tt.want...)
			})
		})
	}
}

func TestCallersShareTheRunThatBeginsAfterTheirCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &runLog{began: time.Now()}
		task := core.OnDemand("test", func(ctx context.Context) error {
			defer time.Sleep(2 * time.Second)
			return log.note(ctx)
		})
		startTasks(t, task)
		task.Wake()
		time.Sleep(time.Second)

		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				if err := task.RunNow(t.Context()); err != nil || time.Since(log.began) != 4500*time.Millisecond {
					t.Errorf("RunNow = %v after %s; want nil after 4.5 s", err, time.Since(log.began))
				}
			})
		}
		callers.Wait()
		log.want(t, 0, 2.5)
	})
}

func TestSettleRunsWhatIsDueAtOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &runLog{began: time.Now()}
		slow := core.OnChange("slow", core.NeverFails(func(context.Context) { time.Sleep(time.Millisecond) })).
			LeavesRunning(core.NeverFails(func(context.Context) { time.Sleep(time.Millisecond) }))
		co := startTasks(t, core.OnChange("reader", log.note).AfterOthers(), slow)
		co.Tasks.NoteChange()
		if version, _ := co.Tasks.FindLastChange(); version != 0 {
			t.Errorf("the version is %d before the tasks have handled it", version)
		}

		for range 2 {
			if err := co.Tasks.Settle(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		log.want(t, 0.002)

		co.Tasks.Wake()
		version, next := co.Tasks.FindLastChange()
		if version == 0 {
			t.Fatal("a request that has changed nothing hides the version")
		}
		co.Tasks.NoteChange()
		<-next
	})
}

func TestNobodyWaitsForAStoppedTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := core.OnDemand("test", nil)
		ended, stop := context.WithCancel(t.Context())
		stop()
		new(core.Core).RunTasks(ended, task)
		if err := task.RunNow(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
