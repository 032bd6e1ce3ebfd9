package former

import (
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/directory"
	"dominion/internal/overlord/judge"
	"dominion/internal/overlord/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// whyCloned is the reason why a cloned name does not run a schedule.
const whyCloned = "paused while two machines use its certificate; see: dominion status"

// whyDisputed is the reason for a name that the directory gives to no single machine.
const whyDisputed = "another machine has or had this name; see: dominion status"

// grounds identifies all that a plan depends on beside the Keeper's own state. Each part is replaced when it changes.
type grounds struct {
	policy      *policy.Policy
	groups      uint64
	directory   *directory.Directory
	maintenance *storage.Maintenance
	roster      *roster.Version
	clones      uint64
	isHeld      bool
}

func (k *Keeper) replanLocked() { k.grounds = grounds{isHeld: k.grounds.isHeld} }

// isInUseLocked reports whether a machine may have a schedule. After a restore the store may have lost it.
func (k *Keeper) isInUseLocked() bool {
	return len(k.entries)+k.unreadable > 0 || !k.tree.Offer.Now.IsZero() || k.Storage.Held() ||
		!k.Storage.Restore().Ended.IsZero()
}

// planLocked decides which machines run which schedule, if something has changed.
func (k *Keeper) planLocked() {
	if !k.isInUseLocked() {
		return
	}
	now := grounds{policy: k.Access.Policy(), groups: k.Storage.Groups.Version(), maintenance: k.Storage.Maintenance()}
	now.roster, now.directory = k.Access.Roster.Load(), k.Directory.Now()
	now.clones, now.isHeld = k.Fleet.CloneVersion(), k.isHeldLocked()
	if now == k.grounds {
		return
	}
	k.grounds = now
	k.version++
	k.findMachinesLocked(now.directory)
	k.judged = slices.Sorted(maps.Keys(k.via))
	if k.Parent != nil {
		above := unfold(k.tree.Offer.Machines)
		k.judged = filter(k.judged, func(name string) bool { return nameset.Contains(above, name) })
	}

	lost := make(map[string][]string)
	for _, e := range k.entries {
		k.planEntryLocked(e)
		if !k.isLeftAloneLocked(e) {
			lost[e.Name] = append(lost[e.Name], k.updateMachinesLocked(e)...)
		}
	}
	k.trackWithdrawalsLocked(lost)
	k.trackMaintenanceLocked()
	k.indexRenamesLocked()
}

// planEntryLocked also judges a schedule whose last runs go on, since a withdrawn right must stop those too.
func (k *Keeper) planEntryLocked(e *entry) {
	e.allowed, e.denied, e.cloned, e.pausedOn, e.refusals = nil, nil, nil, nil, nil
	e.unable, e.isBlocked = make(map[string][]string), false
	if e.needsJudging() {
		k.judgeLocked(e, e.Among(k.judged))
	}

	if e.State == paused {
		e.pausedOn = e.allowed
	}
	if e.State != active {
		e.allowed, e.cloned, e.unable, e.isBlocked = nil, nil, nil, false
	}
}

// updateMachinesLocked sets Machines and MayRun by the plan, and returns the machines that have lost the schedule.
func (k *Keeper) updateMachinesLocked(e *entry) (lost []string) {
	var unreached []string
	if e.State != ended && e.State != lapsed || k.grounds.isHeld { // Machines know both by themselves.
		lost = nameset.Subtract(unfold(e.Machines), e.allowed)
		for sub, below := range k.below { // It may have withdrawn the schedule first, as from a clone.
			unreached = append(unreached, intersect(unfold(k.tree.Receipts[sub].MayRun[e.ID]), below)...)
		}
	}

	before := unfold(e.MayRun)
	unreached = nameset.Subtract(nameset.Subtract(unreached, e.allowed), before)
	if len(lost)+len(unreached) > 0 {
		e.MayRunUntil, e.strayedAt = slices.MinFunc([]time.Time{e.lease.End(), e.Until}, time.Time.Compare), time.Now()
		if k.grounds.isHeld { // Machines may have a newer lease or version than the backup.
			e.MayRunUntil = time.Now().Add(schedules.LeaseLife)
		}
	}

	running := nameset.Subtract(e.allowed, nameset.Sort(slices.Concat(slices.Collect(maps.Values(e.unable))...)))
	machines, mayRun := target.Fold(running), fold(slices.Concat(lost, unreached, nameset.Subtract(before, e.allowed)))
	e.dirty = e.dirty || machines != e.Machines || mayRun != e.MayRun
	e.Machines, e.MayRun = machines, mayRun
	return lost
}

// findMachinesLocked gives each machine one peer: the sub-overlord that asks for its schedules, if the directory agrees.
func (k *Keeper) findMachinesLocked(d *directory.Directory) {
	names, subs := k.Fleet.Names(), k.Fleet.Subs()
	k.via, k.below = make(map[string]string, len(names)), make(map[string][]string)
	for _, name := range nameset.Subtract(names, subs) {
		k.via[name] = name
	}
	maps.DeleteFunc(k.tree.Receipts, func(name string, _ schedules.Receipt) bool {
		return !nameset.Contains(names, name)
	})
	maps.DeleteFunc(k.accepted, func(name string, _ int) bool { return !nameset.Contains(names, name) })
	maps.DeleteFunc(k.outdated, func(name string, _ bool) bool { return !nameset.Contains(names, name) })
	for _, sub := range subs {
		for _, name := range unfold(k.tree.Receipts[sub].Machines) {
			if k.via[name] == "" && (name == sub || d.LeadsTo(sub, name)) {
				k.via[name], k.below[sub] = sub, append(k.below[sub], name)
			}
		}
	}
}

// judgeLocked sorts the machines of a schedule's target into allowed, denied and unable ones.
func (k *Keeper) judgeLocked(e *entry, machines []string) {
	if at := slices.IndexFunc(k.tree.Offer.Grants, func(g schedules.Grant) bool { return g.ID == e.ID }); at >= 0 {
		e.denied = unfold(k.tree.Offer.Grants[at].Denied)
	}
	machines = nameset.Subtract(machines, e.denied)
	w := &judge.Work{Kind: judge.Schedule, Operator: e.Operator(), Signer: e.Signer.Leaf, Machines: machines}
	w.Claim, w.Signed, w.Listed = e.Claim, e.signedAt(), k.listLiteralNames(e)
	if e.Operator() != caller.Root || k.Parent != nil {
		// A pattern leaves out what its signer cannot see, as in an order. The loss of all machines is still reported.
		seen, hidden := k.Access.Policy().ViewOf(policy.SubjectOf(w.Operator, w.Signer)).Split(policy.Names, machines)
		if len(seen) > 0 && strings.ContainsAny(e.Target, "*?") && !k.grounds.isHeld {
			machines, w.Machines, e.denied = seen, seen, append(e.denied, hidden...)
		}
		w.Rights, w.Count = k.listCalls(e), len(seen)
	}
	e.work = w
	e.refusals = k.judge.Now().Refusals(w, machines)
	k.dropRefusalsOfBackupLocked(e, machines)
	for _, r := range e.refusals {
		e.unable[r.Why.Detail] = append(e.unable[r.Why.Detail], r.Machines...)
		e.denied = append(e.denied, r.Machines...)
	}

	slices.Sort(e.denied)
	e.cloned = nameset.Subtract(intersect(k.Fleet.ClonedNames(), machines), e.denied)
	if len(e.cloned) > 0 {
		e.unable[whyCloned], e.denied = slices.Clone(e.cloned), append(e.denied, e.cloned...)
	}
	slices.Sort(e.denied)
	e.allowed = nameset.Subtract(machines, e.denied)
	for peer, receipt := range k.tree.Receipts {
		for _, x := range receipt.Unable {
			if x.ID != "" && x.ID != e.ID {
				continue
			}
			isIts := func(name string) bool { return k.via[name] == peer && nameset.Contains(e.allowed, name) }
			if names := filter(unfold(x.Machines), isIts); len(names) > 0 {
				e.unable[x.Why] = append(e.unable[x.Why], names...)
			}
		}
	}
	d := k.Directory.Last()
	disputed := e.Among(d.ListRefused().With(d.Conflicts.List()...).List())
	if disputed = filter(disputed, func(name string) bool { return k.via[name] == "" }); len(disputed) > 0 {
		e.unable[whyDisputed] = disputed
	}
	k.markStoppedLocked(e, machines)
}

// confirmLocked takes the machines out of MayRun whose peer has accepted the present plan. A machine that has left the
// fleet never confirms.
func (k *Keeper) confirmLocked() {
	now, sure := k.TrustedTime()
	for _, e := range k.entries {
		isLeftAlone := k.isLeftAloneLocked(e)
		left := target.Fold(filter(unfold(e.MayRun), func(name string) bool {
			return k.via[name] != "" && (!sure || now.Before(e.MayRunUntil)) &&
				(isLeftAlone || !k.hasConfirmedLocked(e, name))
		}))
		e.MayRun, e.dirty = left, e.dirty || left != e.MayRun
	}
}

// hasConfirmedLocked reports whether a machine is known to have dropped a schedule.
func (k *Keeper) hasConfirmedLocked(e *entry, machine string) bool {
	peer := k.via[machine]
	if k.accepted[peer] != k.version {
		return false
	}

	receipt := k.tree.Receipts[peer] // Of a cloned sub-overlord, it speaks only for one.
	return peer == machine || k.Fleet.CloneText(peer) == "" &&
		!target.Contains(receipt.MayRun[e.ID], machine) && !target.Contains(receipt.Unconfirmed, machine)
}

// isRestingLocked reports whether a machine is in maintenance, here or at its sub-overlord.
func (k *Keeper) isRestingLocked(machine string) bool {
	return k.Storage.Maintenance().Covers(machine, time.Now()) ||
		k.via[machine] != machine && target.Contains(k.tree.Receipts[k.via[machine]].Resting, machine)
}
