package job

import (
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/internal/machine/probe"
	"dominion/rollout"
)

// blameTable remembers the services that have failed a check of health. Otherwise a repeated order would take the
// damage of its first attempt for an old failure, and pass the canary. The zero value is empty.
type blameTable struct {
	mu       sync.Mutex
	machines map[string]blame
}

type blame struct {
	services []string
	at       time.Time
}

// note takes the verdicts of a stage. A machine that passes has been repaired.
func (t *blameTable) note(verdicts map[string]probe.Verdict) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.machines == nil {
		t.machines = make(map[string]blame)
	}
	for machine, v := range verdicts {
		switch {
		case len(v.Blamed) > 0:
			t.machines[machine] = blame{services: v.Blamed, at: time.Now()}
		case v.IsFinal() && v.Failure == "" && v.Warning == "":
			delete(t.machines, machine)
		}
	}
}

// dropExcuses takes the services that were blamed within a day out of the reports from before a stage.
func (t *blameTable) dropExcuses(before map[string]probe.Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.machines, func(_ string, b blame) bool { return time.Since(b.at) > rollout.Life })
	for machine, report := range before {
		isBlamed := func(s probe.Service) bool { return slices.Contains(t.machines[machine].services, s.Name) }
		before[machine] = report.Without(isBlamed)
	}
}
