package overlord

import (
	"context"
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
)

func TestSettlingWaitsForMachinesTasksAndTime(t *testing.T) {
	var s settling
	task := core.Every(time.Hour, "nothing", nil)
	s.watchTasks([]*core.Task{task})
	now := time.Now()
	for _, step := range []struct {
		name                  string
		after                 time.Duration
		hasRun, isReady, want bool
	}{
		{"machines are missing", time.Hour, true, false, false},
		{"they are back", time.Second, false, true, false},
		{"the task has not run since", time.Hour, false, true, false},
		{"it has", 0, true, true, true},
		{"a hold", time.Hour, true, false, false},
		{"its end", time.Hour, true, true, false},
		{"a problem may not have lasted yet", time.Minute, true, true, false},
		{"it would have", settleTime - time.Minute, false, true, true},
	} {
		now = now.Add(step.after)
		if step.hasRun {
			s.noteRun(task, now)
		}
		if got := s.isOver(step.isReady, now); got != step.want {
			t.Errorf("%s: isOver = %v; want %v", step.name, got, step.want)
		}
	}

	ended, stop := context.WithCancel(t.Context())
	stop()
	if task.CatchUp(ended) == nil {
		t.Error("the task with a long pause was not woken")
	}
}
