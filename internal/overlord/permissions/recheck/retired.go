package recheck

import (
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/nameset"
)

// The reasons that concern ephemeral machines.
var (
	ErrRetired   = call.Errorf(call.Denied, "the machine was retired")
	ErrStopped   = call.Errorf(call.Denied, "the ephemeral machine has shut down")
	ErrSuccessor = call.Errorf(call.Denied, "the order was created before this machine took over the name")
	ErrListed    = call.Errorf(call.Denied,
		"the schedule lists this name, but was signed before this ephemeral machine enrolled; use a pattern, or "+
			"sign the schedule again")
)

// refuseRetired gives up on an own machine. A sub-overlord knows better what has become of the calls of its machines.
func (j Moment) refuseRetired(w *Work, machines []string) Refusal {
	if w.PeerOf == nil { // Schedules and rules follow the fleet's members by themselves.
		return Refusal{}
	}
	leaving := j.access.Storage.Ephemeral.SelectLeaving(machines)
	isBelow := slices.ContainsFunc(leaving, func(m string) bool { return w.PeerOf(m) != m })
	return Refusal{Machines: leaving, Why: ErrRetired, Unreachable: !isBelow}
}

// refuseSuccessors keeps work that was signed for a name from an ephemeral machine that came later.
func (j Moment) refuseSuccessors(w *Work, machines []string) Refusal {
	if w.Signed.IsZero() || !j.access.Directory.HasEphemeral() {
		return Refusal{}
	}

	latest := j.Time.Add(call.Tolerance) // A later enrolment is from a wrong clock.
	isYounger := func(name string) bool {
		m := j.access.Directory.FindEphemeral(name)
		since := time.UnixMilli(m.SinceMs)
		return since.After(w.Signed) && since.Before(latest) && (m.IsSuccessor || w.Kind == Schedule)
	}
	if w.Kind == Schedule {
		isListed := func(name string) bool { return nameset.Contains(w.Listed, name) && isYounger(name) }
		return Refusal{Machines: filter(machines, isListed), Why: ErrListed}
	}
	return Refusal{Machines: filter(machines, isYounger), Why: ErrSuccessor}
}

// RefuseStopped returns those of some machines that are ephemeral, and have said goodbye. That is no Ground, because
// it holds only for calls that have not been sent: a reboot says goodbye too.
func (j *Judge) RefuseStopped(machines []string) Refusal {
	hasStopped := func(name string) bool { return j.access.Directory.FindEphemeral(name).HasStopped }
	return Refusal{Machines: nameset.Sort(filter(machines, hasStopped)), Why: ErrStopped}
}
