package job

import "time"

// noteOffline records that the machines at some positions, or their sub-overlord, have no session during their calls.
// They are awaited until end or the deadline, of which one may be zero.
func (r *Run) noteOffline(end, deadline time.Time, at ...int32) {
	for _, i := range at {
		r.offline.Store(i, pickSooner(end, deadline))
	}
}

func (r *Run) forgetOffline(at ...int32) {
	for _, i := range at {
		r.offline.Delete(i)
	}
}

// ListOffline returns until when each machine is awaited that has gone offline during its call, or whose sub-overlord
// has. Only a sub-overlord knows which of its own machines are offline.
func (r *Run) ListOffline() map[string]time.Time {
	offline := make(map[string]time.Time)
	for i, until := range r.offline.Range {
		if machine := r.name(int(i.(int32))); r.Awaits(machine) {
			offline[machine] = r.postpone(until.(time.Time))
		}
	}
	return offline
}
