package former

import (
	"time"

	"dominion/api/apipb"
)

// describeControls adds the pause and the redaction.
func (e *entry) describeControls(out *apipb.Schedule) {
	if e.Pause != nil && e.State != stopped {
		out.PausedBy, out.PausedMs, out.PauseReason = e.Pause.By, apipb.Millis(e.Pause.At), e.Pause.Reason
		out.PausedOn = fold(e.pausedOn)
	}

	out.Redacted = e.Redacted
	if e.Redacted && len(out.Unable) > 0 { // A refusal may quote an argument.
		var unable []string
		for _, machines := range out.Unable {
			unable = append(unable, unfold(machines)...)
		}
		out.Unable = map[string]string{redactedText: fold(unable)}
	}
}

// describeAlwaysLocked adds the numbers of the steps with always.
func (k *Keeper) describeAlwaysLocked(e *entry, out *apipb.Schedule) {
	plan, _ := k.findPlan(e)
	if plan == nil {
		return
	}
	for i, step := range plan.Steps {
		if step.Always {
			out.Always = append(out.Always, uint32(i+1))
		}
	}
}

// describeGapsLocked adds the machines on which an operator cannot rely.
func (k *Keeper) describeGapsLocked(e *entry, out *apipb.Schedule) {
	out.Unprotected = k.findUnprotectedLocked(e)
	if unasked := k.listUnaskedLocked(e); unasked != "" {
		out.Unprotected["offline or too old to tell whether it had a newer version, from after the backup"] = unasked
	}
}

// describeTargetLocked adds how the signed machines differ from those that were meant.
func (k *Keeper) describeTargetLocked(e *entry, out *apipb.Schedule) {
	if e.signed.Args == nil { // Nobody can sign it again.
		return
	}

	c := e.comparison
	out.Gains, out.Loses, out.Undecided, out.TargetProblem = fold(c.gains), fold(c.loses), fold(c.undecided), c.problem
	out.RenamedOut = fold(k.listRenamedOutLocked(e, k.collectRenamesLocked()))
}

// listRunningLocked returns the reachable machines that may be in a run of any version of a schedule.
func (k *Keeper) listRunningLocked(newest *entry) (running []string) {
	until := time.Now()
	if newest.Pause != nil {
		until = newest.Pause.At
	}

	for _, e := range k.entries {
		if e.Name != newest.Name {
			continue
		}
		for _, r := range e.Open {
			running = append(running, filter(r.awaited, func(name string) bool {
				return r.Slot.Add(e.DelayOf(name)).Before(until) && k.Fleet.Session(k.via[name]) != nil
			})...)
		}
	}
	return running
}
