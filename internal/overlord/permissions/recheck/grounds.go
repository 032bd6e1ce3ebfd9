package recheck

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
)

// Ground is a reason for which work may no longer run.
type Ground string

// The grounds.
const (
	MachineRetired  Ground = "machine retired"
	NameReused      Ground = "name reused" // An ephemeral machine has taken the name after the work was signed.
	MachineRevoked  Ground = "machine revoked"
	OverlordRevoked Ground = "sub-overlord revoked"
	Cancellation    Ground = "cancellation"
	OperatorRevoked Ground = "operator revoked"
	RightWithdrawn  Ground = "right withdrawn" // The policy, one of its groups or a label has changed.
	Freeze          Ground = "freeze"          // Only the time makes a condition of the policy false.
	Maintenance     Ground = "maintenance"
	RosterChanged   Ground = "roster changed"
)

// grounds is in the order of precedence. A cancellation also ends running commands, so only the grounds that leave
// no way to the machine come before it. Those that allow cleanup come last, so that any other overrules them.
// Whatever a ground reads must lead to a new access.View when it changes.
var grounds = []struct {
	name   Ground
	refuse func(j Moment, w *Work, machines []string) Refusal
}{
	{MachineRetired, Moment.refuseRetired},
	{NameReused, Moment.refuseSuccessors},
	{MachineRevoked, Moment.refuseRevokedMachines},
	{OverlordRevoked, Moment.refuseBehindRevoked},
	{Cancellation, Moment.refuseCancelled},
	{OperatorRevoked, Moment.refuseRevokedOperator},
	{RightWithdrawn, Moment.refuseWithdrawn},
	{RosterChanged, Moment.refuseByRoster},
	{Freeze, Moment.refuseFrozen},
	{Maintenance, Moment.refuseMaintained},
}

// Grounds lists all grounds. TestFleetWaitingWork needs a column for each.
func Grounds() (out []Ground) {
	for _, g := range grounds {
		out = append(out, g.name)
	}
	return out
}

// The reasons that do not depend on the work.
var (
	ErrMachineRevoked  = call.Errorf(call.Revoked, "the machine was revoked")
	ErrOverlordRevoked = call.Errorf(call.Revoked, "the sub-overlord that leads to this machine was revoked")
	ErrCancelled       = call.Errorf(call.Cancelled, "the job was cancelled")
	ErrHalted          = call.Errorf(call.Cancelled, errtext.Halted)
	ErrMaintenance     = call.Errorf(call.Denied, errtext.InMaintenance)
)

func (j Moment) refuseRevokedMachines(w *Work, machines []string) Refusal {
	return Refusal{Machines: j.findCutOff(w, machines, true), Why: ErrMachineRevoked, Unreachable: true}
}

func (j Moment) refuseBehindRevoked(w *Work, machines []string) Refusal {
	return Refusal{Machines: j.findCutOff(w, machines, false), Why: ErrOverlordRevoked, Unreachable: true}
}

// findCutOff returns the machines whose peer has left the fleet: those that are their own peer, or the others.
func (j Moment) findCutOff(w *Work, machines []string, direct bool) []string {
	d := w.departed.Load()
	if d == nil || d.members != j.MemberVersion {
		hasLeft := func(peer string) bool { return !nameset.Contains(j.Members, peer) }
		d = &departure{j.MemberVersion, filter(w.Peers, hasLeft)}
		slices.Sort(d.peers)
		w.departed.Store(d)
	}
	if len(d.peers) == 0 {
		return nil
	}
	return filter(machines, func(m string) bool {
		peer := w.PeerOf(m)
		return (peer == m) == direct && nameset.Contains(d.peers, peer)
	})
}

func (j Moment) refuseCancelled(w *Work, machines []string) Refusal {
	if w.Cancelled == nil || !w.Cancelled() {
		return Refusal{}
	}
	return Refusal{Machines: machines, Why: ErrCancelled}
}

func (j Moment) refuseRevokedOperator(w *Work, machines []string) Refusal {
	if w.Signer != nil {
		if reason, revoked := j.access.IsRevoked(w.Signer); revoked {
			return Refusal{Machines: machines, Why: access.ErrRevoked(w.Operator, reason)}
		}
	}
	return Refusal{}
}

// lookAhead ends work so long before a condition on the time does, so that the machines hear of it in time.
const lookAhead = 5 * time.Second

func (j Moment) refuseWithdrawn(w *Work, machines []string) Refusal {
	return j.refuseDenied(w, machines, false)
}

func (j Moment) refuseFrozen(w *Work, machines []string) Refusal {
	return j.refuseDenied(w, machines, true)
}

// refuseDenied refuses either the machines that only a freeze denies, or the other denied ones.
func (j Moment) refuseDenied(w *Work, machines []string, isFreeze bool) Refusal {
	d := j.findDenial(w)
	if d == nil || len(d.machines) == 0 {
		return Refusal{}
	}
	denied := filter(machines, func(m string) bool {
		return nameset.Contains(d.machines, m) && nameset.Contains(d.withdrawn, m) != isFreeze
	})
	why := call.Errorf(call.Denied, "the policy no longer lets operator %q call %s on this machine",
		w.Operator, strings.Join(d.rights, " or "))
	if d.unmet != 0 {
		why.Detail += fmt.Sprintf("; see the condition on line %d of the policy", d.unmet)
	}
	return Refusal{Machines: denied, Why: why, AllowsCleanup: isFreeze}
}

// findDenial returns nil if no policy holds for the work.
func (j Moment) findDenial(w *Work) *denial {
	p, now := j.Policy, j.Time
	if p == nil || len(w.Rights) == 0 {
		return nil
	}
	d := w.denied.Load()
	isCurrent := d != nil && d.basis == j.Rights
	if isCurrent && (d.timing == nil || d.second.Load() == now.Unix()) {
		return d
	}
	r := policy.Request{Who: policy.SubjectOf(w.Operator, w.Signer), Count: w.Count, At: now, Timeless: w.Kind == Rule}
	if w.Starts.After(now) {
		r.At = w.Starts
	}
	if r.Until = r.At.Add(lookAhead); isCurrent && d.timing.IsSameAt(r.At, r.Until) {
		d.second.Store(now.Unix())
		return d
	}
	d = &denial{basis: j.Rights}
	d.second.Store(now.Unix())
	machines := w.Machines
	if machines == nil {
		machines = []string{Anywhere}
	}
	for _, right := range w.Rights {
		one := p.Decide(r, right, machines)
		one.Denied = nameset.Subtract(one.Denied, one.Unknown.List()) // A missing record withdraws nothing.
		d.undecided = d.undecided.With(one.Unknown.List()...)
		d.timing, d.machines = append(d.timing, one.Timing...), append(d.machines, one.Denied...)
		d.withdrawn = append(d.withdrawn, listWithdrawn(p, r, right, one)...)
		if one.Denied != nil && !slices.Contains(d.rights, right.Method) {
			d.rights = append(d.rights, right.Method)
		}
		if one.Unmet != nil {
			d.unmet = one.Unmet[0].Line
		}
	}
	slices.Sort(d.machines)
	slices.Sort(d.withdrawn)
	w.denied.Store(d)
	w.reviewed.CompareAndSwap(nil, d)
	return d
}

// ListUndecided returns the machines of some work whose right depends on a missing word of a sub-overlord.
func (j Moment) ListUndecided(w *Work) nameset.Set {
	if d := j.forWork(w).findDenial(w); d != nil {
		return d.undecided
	}
	return nameset.Set{}
}

// listWithdrawn returns the machines that a decision would deny without a freeze too.
func listWithdrawn(p *policy.Policy, r policy.Request, right policy.Call, d policy.Decision) []string {
	if d.Timing == nil {
		return d.Denied
	}
	r.IgnoresFreeze = true
	return p.Decide(r, right, d.Denied).Denied
}

// HasTimeChanged reports whether a condition on the time gives work another answer than at the last call.
func (j Moment) HasTimeChanged(w *Work) bool {
	j = j.forWork(w)
	inPolicy, inRoster := j.hasDenialChanged(w), j.hasRosterVerdictChanged(w) // Each must note its answer.
	return inPolicy || inRoster
}

func (j Moment) hasDenialChanged(w *Work) bool {
	if !j.Policy.ReadsTime() {
		return false
	}
	d := j.findDenial(w)
	if d == nil {
		return false
	}
	old := w.reviewed.Swap(d)
	return old == nil || !slices.Equal(old.machines, d.machines)
}

// refuseMaintained spares an order that starts only after the maintenance, or before a planned one.
func (j Moment) refuseMaintained(w *Work, machines []string) Refusal {
	periods := j.Maintenance
	if !w.Yields || periods.IsEmpty() {
		return Refusal{}
	}
	at := j.Time
	if w.Starts.After(at) {
		at = w.Starts
	}
	covered := filter(machines, func(m string) bool { return periods.Covers(m, at) })
	return Refusal{Machines: covered, Why: ErrMaintenance, AllowsCleanup: true}
}
