package journal

import (
	"math"
	"time"

	"dominion/call"
	"dominion/internal/wallclock"
)

// forget drops the jobs whose time is over, at most once in a minute; mu is held. By a
// clock that is ahead for a moment all would be over: results that no overlord has stored
// would be lost, and orders refused that expire before one that is forgotten.
func (j *Journal) forget(now int64) {
	if now < j.first {
		return
	}
	if _, sure := j.clock.Look(); !sure {
		return
	}
	j.first = math.MaxInt64
	for job, e := range j.entries {
		if at := e.until(); at > now {
			j.first = min(j.first, at)
			continue
		}
		j.remove(job, e)
	}
	j.first = max(j.first, now+time.Minute.Milliseconds())
}

// watch begins to watch the clock. When the newest end of a job is not of the last day, the
// clock may be one that a time server still has to set: all is kept for an hour then, and not
// for a day, since a machine may run for few hours at a time.
func (j *Journal) watch() {
	var last int64
	for _, e := range j.entries {
		last = max(last, e.ended)
	}
	var mark wallclock.Mark
	if away := j.opt.Now().Sub(time.UnixMilli(last)); last > 0 && (away > wallclock.Rest || away < -wallclock.Jump) {
		mark.Left = time.Hour
	}
	j.clock = wallclock.New(wallclock.Of(j.opt.Now), mark)
}

// remove forgets one job for good; mu is held.
func (j *Journal) remove(job call.JobID, e entry) {
	if r := j.held[job]; r != nil && !e.is(heard) {
		j.unheard -= weight(r)
	}
	j.drop(job)
	if e.is(written) {
		j.live -= j.startSize(e)
		if !e.is(heard) {
			j.live -= int64(e.size)
			j.unheard -= int64(e.size)
		}
	}
	delete(j.entries, job)
	j.floor = max(j.floor, e.expiry)
}

func (j *Journal) startSize(e entry) int64 {
	return record{kind: kindStarted, overlord: j.names[e.overlord], method: j.names[e.method]}.size()
}
