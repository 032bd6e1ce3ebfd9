package job

import "dominion/call"

// Refuse ends the unsent calls of machines with code and detail. It reports whether any of them is pending
// behind a sub-overlord, where only Cancel can stop the call.
func (r *Run) Refuse(machines []string, code call.Code, detail string) (carried bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range machines {
		i, ok := r.Plan.index(name)
		switch {
		case !ok:
		case r.Routes.isDelegated(i):
			carried = carried || r.callState(i) < call.Finished
		case r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)):
			res := call.Result{Machine: name, Code: code, Detail: detail}
			if r.Routes.mayHaveBegunLocked(i) {
				res = asMaybeBegun(res)
			}
			r.addLocked(i, res)
		}
	}
	return carried
}

// Pending reports whether a machine of the job has no result yet.
func (r *Run) Pending(machine string) bool {
	i, ok := r.Plan.index(machine)
	return ok && r.callState(i) < call.Finished
}
