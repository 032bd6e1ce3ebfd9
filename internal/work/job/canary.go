package job

import (
	"fmt"
	"slices"
)

// lacksCanary reports whether the latest stage ends a group of canaries, of which none has succeeded and is healthy.
func (r *Run) lacksCanary() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	ro := r.rolling
	at, endsCanaries := slices.BinarySearch(ro.canaryEnds, ro.state.Begun)
	if !endsCanaries {
		return false
	}

	first := 0
	if at > 0 {
		first = ro.canaryEnds[at-1]
	}
	isHealthy := func(machine string) bool { return !ro.health.hasFailed(machine) }
	for stage := first; stage < ro.state.Begun; stage++ {
		if slices.ContainsFunc(ro.succeeded[stage], isHealthy) {
			return false
		}
	}
	return true
}

// explainNoCanary returns the detail for the machines that are left out if lacksCanary reports true.
func (r *Run) explainNoCanary() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.rolling.hasTested:
		return fmt.Sprintf("stopped after stage %d, because no canary has succeeded in it", r.rolling.state.Begun)
	case r.Plan.Rollout.Rules.OnePer == "":
		return "stopped after stage 1, because no canary was reachable; to choose among the connected machines, use " +
			"--connected"
	}
	return "stopped after stage 1, because no canary was reachable and had all its partners up; exclude the canaries " +
		"and their partners with -x"
}
