package job

import "dominion/call"

// Refuse gives a result to those of the machines that have not been sent their call. It reports
// whether a sub-overlord has, or will get, the order for one of the others: only Cancel stops that.
func (r *Run) Refuse(machines []string, code call.Code, detail string) (carried bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range machines {
		i, ok := r.Plan.index(name)
		switch {
		case !ok:
		case r.Routes.carried(i):
			carried = carried || r.at(i) < call.Finished
		case r.state[i].CompareAndSwap(uint32(call.Planned), uint32(call.Finished)):
			res := call.Result{Machine: name, Code: code, Detail: detail}
			if r.Routes.otherwiseLocked(i) {
				res = honest(res)
			}
			r.addLocked(i, res)
		}
	}
	return carried
}

// Pending reports whether the job lacks the result of a machine.
func (r *Run) Pending(machine string) bool {
	i, ok := r.Plan.index(machine)
	return ok && r.at(i) < call.Finished
}
