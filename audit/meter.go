package audit

import (
	"sync"
	"time"
)

const refusalsPerMinute = 60

// Meter is a rate limiter that passes 60 records a minute and counts the rest, so that repeated refusals
// cannot fill a disk.
type Meter struct {
	now func() time.Time

	mu     sync.Mutex
	minute time.Time
	passed int
	kept   int // records suppressed since the last one that passed
}

// NewMeter returns a Meter that uses now as its clock.
func NewMeter(now func() time.Time) *Meter { return &Meter{now: now} }

// Take reports whether a record may pass, and how many were suppressed since the last one did.
func (m *Meter) Take() (suppressed int, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if minute := m.now().Truncate(time.Minute); !minute.Equal(m.minute) {
		m.minute, m.passed = minute, 0
	}
	if m.passed >= refusalsPerMinute {
		m.kept++
		return 0, false
	}
	m.passed++
	suppressed, m.kept = m.kept, 0
	return suppressed, true
}
