package overlord

import (
	"context"
	"sync"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/sessiontable"
)

const (
	// returnTime limits the wait for the machines that were connected to the previous process.
	returnTime = 5 * time.Minute
	// settleTime is longer than any problem must last before a part reports it.
	settleTime = 75 * time.Second
)

// settling decides Core.IsSettled. Parts do nothing for it, so a new part cannot forget it.
type settling struct {
	mu      sync.Mutex
	readyAt time.Time                // readyAt is when the machines were back and no hold was in force, or zero.
	runs    map[*core.Task]time.Time // runs has the start of each task's last finished run.
}

// watchTasks makes some tasks note their runs. Call it before they start.
func (s *settling) watchTasks(tasks []*core.Task) {
	for _, task := range tasks {
		s.noteRun(task, time.Time{})
		do := task.Do
		task.Do = func(ctx context.Context) error {
			defer s.noteRun(task, time.Now())
			return do(ctx)
		}
	}
}

func (s *settling) noteRun(task *core.Task, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.runs == nil {
		s.runs = make(map[*core.Task]time.Time)
	}
	s.runs[task] = began
}

// isOver reports whether the overlord has been ready for settleTime, and every task has run in that state. It wakes
// the tasks that have not.
func (s *settling) isOver(isReady bool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isReady {
		s.readyAt = time.Time{}
		return false
	}
	if s.readyAt.IsZero() {
		s.readyAt = now
	}

	if now.Sub(s.readyAt) < settleTime {
		return false
	}

	haveAllRun := true
	for task, began := range s.runs {
		if began.Before(s.readyAt) {
			task.Wake()
			haveAllRun = false
		}
	}
	return haveAllRun
}

// awaitsMachines reports whether machines that lost their session with the previous process may still connect.
func (o *Overlord) awaitsMachines() bool {
	if known, up := o.Fleet.Count(); known == up || time.Since(o.activeSince) >= returnTime {
		return false
	}

	for _, m := range o.Fleet.Absent {
		if m.Reason == sessiontable.NotBackYet {
			return true
		}
	}
	return false
}
