package backlog

import (
	"time"

	"dominion/call"
)

// NoticeTime is how long an agent waits for the next call that a Notice names. The overlord may have gone down, or the
// job may have been cancelled.
const NoticeTime = 15 * time.Second

// Notice says which late work is still to come from one source. Nobody can sort what has not arrived.
type Notice struct {
	jobs      map[call.JobID]bool
	isPartial bool
	until     time.Time
}

// NewNotice announces jobs. isPartial says that the source may have further ones, which it cannot name yet.
func NewNotice(jobs []call.JobID, isPartial bool, now time.Time) *Notice {
	n := &Notice{jobs: make(map[call.JobID]bool, len(jobs)), isPartial: isPartial, until: now.Add(NoticeTime)}
	for _, job := range jobs {
		n.jobs[job] = true
	}
	return n
}

// NewStallNotice is for a late call that nobody has announced. Others that were held up with it follow at once.
func NewStallNotice(now time.Time) *Notice {
	return &Notice{isPartial: true, until: now.Add(time.Second)}
}

// IsOpen reports whether work may still come.
func (n *Notice) IsOpen(now time.Time) bool {
	return (n.isPartial || n.HasJobs()) && now.Before(n.until)
}

// HasJobs reports whether a job that the notice names has not arrived.
func (n *Notice) HasJobs() bool { return len(n.jobs) > 0 }

// Names reports whether a job is announced, and has not arrived.
func (n *Notice) Names(job call.JobID) bool { return n.jobs[job] }

// NoteArrival takes a job off the notice, and gives the others more time.
func (n *Notice) NoteArrival(job call.JobID, now time.Time) {
	if n.jobs[job] {
		delete(n.jobs, job)
		n.until = now.Add(NoticeTime)
	}
}
