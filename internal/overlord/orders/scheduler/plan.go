package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/errtext"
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

// view is all that a plan depends on beside the versions: what is in force, the time, and what the peers have said.
type view struct {
	recheck.Moment
	hearsay
	claims     directory.Claims
	isTop      bool
	ownRenames []storage.Rename
}

// plan says which machines run which version. It never changes, and may be used long after its view's time, so
// a method that asks about the present gets the time from its caller.
type plan struct {
	versions
	view
	number       int  // number grows with each plan that peers have to confirm.
	isFromBackup bool // isFromBackup is the result of hasBackupSchedules.

	via   map[string]string   // via has the peer of each machine.
	below map[string][]string // below has the sorted machines of each sub-overlord.
	// judged has the sorted machines that may have schedules: the parent has judged them, if there is one.
	judged []string

	usedAbove   usedTable          // usedAbove is from the parent's offer.
	renames     []schedules.Rename // renames has the finished ones of the whole subtree, the oldest first.
	formerNames map[string][]schedules.Rename
}

// placement is what a plan says about one version. Its lists are sorted.
type placement struct {
	work            *recheck.Work // work is nil if the version needs no judging.
	refusals        []recheck.Refusal
	allowed, denied []string            // allowed and denied are together all machines of the target.
	unable          map[string][]string // unable has the machines that do not run the version, by the reason.
	cloned          []string            // cloned has the machines that are denied only because they are cloned.
	departed        []string            // departed has those that are denied only because they have left the target.
	pausedOn        []string            // pausedOn has the machines that would be allowed if it were not paused.
	isDenied        bool                // isDenied reports whether the signer has lost the right on all its machines.
	isBlocked       bool                // isBlocked reports whether that or the roster stops it on all its machines.
}

// makePlan decides which machines run which version. It changes neither argument, and takes the time from the view.
func makePlan(v versions, now view) *plan {
	p := &plan{versions: v.copyEntries(), view: now}
	if !p.isInUse() {
		return p
	}

	p.isFromBackup = p.hasBackupSchedules()
	p.findMachines()
	p.collectRenames()

	lost := make(map[string][]string)
	for _, e := range p.entries {
		p.placeEntry(e)
		if !p.isLeftAlone(e) {
			lost[e.Name] = append(lost[e.Name], p.updateMachines(e)...)
		}
	}

	p.skips, p.usedAbove = v.skips.clone(), unfoldUsed(p.above.Used)
	p.trackWithdrawals(lost)
	p.trackMaintenance()
	return p
}

// isInUse reports whether a machine may have a schedule. After a restore the store may have lost it.
func (p *plan) isInUse() bool {
	return len(p.entries)+p.unreadable > 0 || !p.above.Now.IsZero() || p.Restore.HasHappened()
}

// findMachines gives each machine one peer: the sub-overlord that asks for its schedules, if the directory agrees.
func (p *plan) findMachines() {
	p.via, p.below = make(map[string]string, len(p.Members)), make(map[string][]string)
	for _, name := range nameset.Subtract(p.Members, p.Subs) {
		p.via[name] = name
	}
	for _, sub := range p.Subs {
		for _, name := range unfold(p.receipts[sub].Machines) {
			if p.via[name] == "" && (name == sub || p.claims.LeadsTo(sub, name)) {
				p.via[name], p.below[sub] = sub, append(p.below[sub], name)
			}
		}
	}

	p.judged = slices.Sorted(maps.Keys(p.via))
	if p.Policy.ReadsSites() { // The record of a new machine may take a right away.
		p.judged = slices.DeleteFunc(p.judged, func(name string) bool {
			return p.via[name] != name && p.Directory.AwaitsRecord(name)
		})
	}
	if !p.isTop {
		p.judged = nameset.Intersect(p.judged, unfold(p.above.Machines))
	}
}

// placeEntry also judges a schedule whose last runs go on, since a withdrawn right must stop those too.
func (p *plan) placeEntry(e *entry) {
	e.placement = placement{unable: make(map[string][]string)}
	if e.needsJudging(p.Time) {
		p.judgeEntry(e, e.Among(p.judged))
	}

	if e.State == paused {
		e.pausedOn = e.allowed
	}
	if e.State != active {
		e.allowed, e.cloned, e.unable, e.isBlocked = nil, nil, nil, false
		e.departed = nil
		e.isDenied = false
	}
}

// judgeEntry sorts the machines of a schedule's target into allowed, denied and unable ones.
func (p *plan) judgeEntry(e *entry, machines []string) {
	e.denied = unfold(findGrant(p.above, e.ID).Denied)
	machines = nameset.Subtract(machines, e.denied)
	e.departed = nameset.Intersect(unfold(e.Departed), machines)
	w := &recheck.Work{Kind: recheck.Schedule, Operator: e.Operator(), Signer: e.Signer.Leaf, Machines: machines}
	w.Claim, w.Signed, w.Listed = e.Claim, e.signedAt(), e.listLiteralNames()
	if e.Operator() != caller.Root || !p.isTop {
		// A pattern leaves out what its signer cannot see, as in an order. The loss of all machines is still reported.
		view := p.Policy.ViewOf(policy.SubjectOf(w.Operator, w.Signer)).AllowUnknown()
		seen, hidden := view.Split(policy.Names, machines)
		if len(seen) > 0 && strings.ContainsAny(e.Target, "*?") && !p.isFromBackup {
			machines, w.Machines, e.denied = seen, seen, append(e.denied, hidden...)
		}
		w.Rights, w.Count = e.listCalls(), len(seen)
	}
	e.work = w
	e.refusals = p.Refusals(w, machines)
	p.dropRefusalsOfBackup(e, machines)
	for _, r := range e.refusals {
		e.unable[r.Why.Detail] = append(e.unable[r.Why.Detail], r.Machines...)
		e.denied = append(e.denied, r.Machines...)
		if r.Ground == recheck.RightWithdrawn && len(r.Machines) == len(machines) && len(machines) > 0 {
			e.isDenied = true
		}
	}

	slices.Sort(e.denied)
	e.departed = nameset.Subtract(e.departed, e.denied)
	e.denied = nameset.Sort(append(e.denied, e.departed...))
	e.cloned = nameset.Subtract(nameset.Intersect(p.Cloned, machines), e.denied)
	if len(e.cloned) > 0 {
		e.unable[whyCloned], e.denied = slices.Clone(e.cloned), append(e.denied, e.cloned...)
	}
	slices.Sort(e.denied)
	e.allowed = nameset.Subtract(machines, e.denied)
	causes := make(map[string]schedules.Cause)
	for peer, receipt := range p.receipts {
		for _, x := range receipt.Unable {
			if x.ID != "" && x.ID != e.ID {
				continue
			}
			isIts := func(name string) bool { return p.via[name] == peer && nameset.Contains(e.allowed, name) }
			if names := filter(unfold(x.Machines), isIts); len(names) > 0 {
				e.unable[x.Why] = append(e.unable[x.Why], names...)
				causes[x.Why] = x.Cause
			}
		}
	}
	d := p.Directory
	disputed := e.Among(d.ListRefused().With(d.Conflicts.List()...).List())
	if disputed = filter(disputed, func(name string) bool { return p.via[name] == "" }); len(disputed) > 0 {
		e.unable[whyDisputed] = disputed
	}
	p.markStopped(e, machines, causes)
	e.isBlocked = e.isBlocked || e.isDenied
}

// listLiteralNames returns the sorted names that the schedule's target spells out.
func (e *entry) listLiteralNames() []string {
	expr, err := target.Parse(e.Target)
	if err != nil { // It was parsed when the schedule was opened.
		return nil
	}
	found, _ := expr.Resolve(target.Env{}) // Only a group could be missing.
	return found.Unknown
}

// markStopped finds the machines on which the roster stops a schedule, and adds the fix to their reason.
// causes has the cause of each reason that a peer has given.
func (p *plan) markStopped(e *entry, machines []string, causes map[string]schedules.Cause) {
	v := p.Roster
	if v == nil {
		return
	}
	verdict, unsigned := p.AskRoster(e.work), v.CheckAuthor(e.Claim) != nil
	stopped, unable := slices.Clone(verdict.Denied), make(map[string][]string)
	for why, names := range e.unable {
		// A schedule without a personal signature is offered to all machines, and those with the roster refuse it.
		isRefusedThere := unsigned && causes[why] != schedules.CauseOther
		isDeniedHere := why == verdict.Why && verdict.Denied != nil
		if isRefusedThere || isDeniedHere {
			stopped = append(stopped, names...)
			if causes[why] != schedules.CauseRosterWithFix {
				why = describeStop(e, why, unsigned, verdict)
			}
		}
		unable[why] = append(unable[why], names...)
	}
	slices.Sort(stopped)
	e.unable, e.isBlocked = unable, len(stopped) > 0 && len(nameset.Subtract(machines, stopped)) == 0
}

func describeStop(e *entry, why string, unsigned bool, verdict *roster.Verdict) string {
	fix := fmt.Sprintf("%s runs: dominion schedule sign %s", e.Operator(), e.Name)
	switch {
	case unsigned:
		fix = "a person in the roster must repeat its dominion schedule set command"
	case verdict.IsHopeless:
		fix = fmt.Sprintf("a keeper gives %s the right with: dominion roster edit", e.Operator())
	}
	return fmt.Sprintf("%s%s; to fix it, %s", errtext.StoppedByRoster, why, fix)
}

// updateMachines sets Machines and MayRun by the plan, and returns the machines that have lost the schedule.
func (p *plan) updateMachines(e *entry) (lost []string) {
	var unreached []string
	if e.State != ended && e.State != lapsed || p.isFromBackup { // Machines know both by themselves.
		lost = nameset.Subtract(unfold(e.Machines), e.allowed)
		for sub, below := range p.below { // It may have withdrawn the schedule first, as from a clone.
			unreached = append(unreached, nameset.Intersect(unfold(p.receipts[sub].MayRun[e.ID]), below)...)
		}
	}

	before := unfold(e.MayRun)
	unreached = nameset.Subtract(nameset.Subtract(unreached, e.allowed), before)
	if len(lost)+len(unreached) > 0 {
		e.MayRunUntil, e.strayedAt = slices.MinFunc([]time.Time{e.lease.End(), e.Until}, time.Time.Compare), p.Time
		if p.isFromBackup { // Machines may have a newer lease or version than the backup.
			e.MayRunUntil = p.Time.Add(schedules.LeaseLife)
		}
	}

	running := nameset.Subtract(e.allowed, nameset.Sort(slices.Concat(slices.Collect(maps.Values(e.unable))...)))
	e.Machines, e.MayRun = target.Fold(running), fold(slices.Concat(lost, unreached, nameset.Subtract(before, e.allowed)))
	return lost
}

// isResting reports whether a machine is in maintenance now, here or at its sub-overlord.
func (p *plan) isResting(machine string, now time.Time) bool {
	return p.Maintenance.Covers(machine, now) ||
		p.via[machine] != machine && target.Contains(p.receipts[p.via[machine]].Resting, machine)
}
