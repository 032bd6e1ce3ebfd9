package ephemeral

import (
	"maps"
	"sync"
	"time"

	"dominion/internal/wire/session"
)

const (
	// returnTime is how long machines get to connect before their absence counts: after the overlord has begun to
	// listen, and after their enrolment. An agent may need session.DeadAfter to notice, and then waits up to 30 s.
	returnTime = session.DeadAfter + 45*time.Second
	// deafTime is the pause between two looks after which the overlord may have missed its machines' heartbeats.
	deafTime = 30 * time.Second
	// mostPerLook is the most that one look counts. For the rest of a longer pause the overlord may not have run.
	mostPerLook = 2 * time.Second
)

// clocks count how long each ephemeral machine has been offline while the overlord was listening. They use only the
// monotonic clock, and start at zero with each process.
type clocks struct {
	mu        sync.Mutex
	lastLook  time.Time
	listening time.Duration // listening is the time since the overlord was last deaf.
	offline   map[string]*absence
	arriving  map[string]time.Time // arriving has the machines whose session is about to begin.
}

// absence is one time in which a machine is offline.
type absence struct {
	left    time.Time // left tells absences apart. It is zero before the machine's first session.
	counted time.Duration
	isOver  bool // isOver reports whether the machine is being retired.
}

// sighting is what one look finds of an offline machine.
type sighting struct {
	name      string
	left      time.Time
	isExcused bool
}

// advance counts the time since the last look for the machines that are offline, and returns the sum for each. It
// returns nil while machines may still be on their way back.
func (c *clocks) advance(now time.Time, isListening bool, offline []sighting) map[string]time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	pause := now.Sub(c.lastLook)
	if c.listening += min(pause, deafTime); !isListening || pause > deafTime {
		c.listening = 0
	}
	c.lastLook = now
	maps.DeleteFunc(c.arriving, func(_ string, at time.Time) bool { return now.Sub(at) > returnTime })

	last, counted := c.offline, make(map[string]time.Duration, len(offline))
	c.offline = make(map[string]*absence, len(offline))
	for _, s := range offline {
		a := last[s.name]
		switch {
		case a == nil || !a.left.Equal(s.left) || s.isExcused:
			a = &absence{left: s.left}
		case c.listening > 0:
			a.counted += min(pause, mostPerLook)
		}
		c.offline[s.name], counted[s.name] = a, a.counted
	}
	if !c.isSettledLocked() {
		return nil
	}
	return counted
}

// isCounting reports whether a machine was offline at the last look.
func (c *clocks) isCounting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.offline) > 0
}

func (c *clocks) isSettledLocked() bool { return c.listening >= returnTime }

// A phase says how much the overlord can know of its machines.
type phase int

const (
	deaf      phase = iota // It has just started, or may have missed heartbeats.
	returning              // Living machines may still be on their way back.
	settled
)

func (c *clocks) findPhase() phase {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.listening == 0:
		return deaf
	case c.isSettledLocked():
		return settled
	}
	return returning
}

// hasArrived reports whether a session of a machine has begun after some recent time.
func (c *clocks) hasArrived(name string, after time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arriving[name].After(after)
}

// claim reports whether a machine has been offline for some time. If so, noteArrival fails until release.
func (c *clocks) claim(name string, left time.Time, least time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.offline[name]
	if a == nil || !a.left.Equal(left) || !c.isSettledLocked() || c.arriving[name].After(left) {
		return false
	}
	if left.IsZero() {
		least = max(least, returnTime)
	}
	a.isOver = a.counted >= least
	return a.isOver
}

// release ends the claims on some machines.
func (c *clocks) release(names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		if a := c.offline[name]; a != nil {
			a.isOver = false
		}
	}
}

// noteArrival keeps a machine from being retired while its session begins. It returns false if that is too late.
func (c *clocks) noteArrival(name string, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.arriving == nil {
		c.arriving = make(map[string]time.Time)
	}
	c.arriving[name] = now
	a := c.offline[name]
	return a == nil || !a.isOver
}
