package overlord

import (
	"sync"
	"time"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/sys/await"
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
	readyAt time.Time       // readyAt is when the machines were back and no hold was in force, or zero.
	runs    []time.Time     // runs has the start of each task's last finished run.
	wakers  []chan struct{} // wakers have room for one signal to each task.
}

// addTask returns the function that a task calls after each run, and a channel that cuts its pause short.
func (s *settling) addTask() (noteRun func(began time.Time), wake <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := len(s.runs)
	s.runs = append(s.runs, time.Time{})
	s.wakers = append(s.wakers, make(chan struct{}, 1))

	return func(began time.Time) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.runs[i] = began
	}, s.wakers[i]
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
	for i, began := range s.runs {
		if began.Before(s.readyAt) {
			await.Notify(s.wakers[i])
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
