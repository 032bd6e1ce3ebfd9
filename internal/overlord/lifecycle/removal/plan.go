package removal

import (
	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// removalRequest is what dominion cert revoke, machines remove and operator remove ask for.
type removalRequest struct {
	role   pki.Role
	names  []string // names is sorted.
	serial string
	reason string
	// isRemoval also deletes facts, cancels an operator's jobs, and accepts a name that is already revoked.
	isRemoval bool
	isAlone   bool // isAlone reports whether the operator has typed one plain name.
	isDryRun  bool
}

// nameState is what an overlord knows of a name before a removal.
type nameState struct {
	certs enrol.Removal
	// work has the jobs, streams, rules, schedules and machines that depend on the name.
	work   *apipb.RevokeCertResponse
	groups []string
	labels label.Set
	move   session.Move // move is zero unless the machine is known to have moved.

	hasOtherRole bool // hasOtherRole reports whether the name belongs to a machine in place of an overlord, or the reverse.
	isBelow      bool // isBelow reports whether a sub-overlord has a machine of that name.
	isAwaited    bool // isAwaited reports whether a rebuilt sub-overlord has lost it.
	hasLeft      bool // hasLeft reports whether it has left a sub-overlord, and its name keeps something here.
	isRetired    bool

	// These are looked up only if the name has no valid certificate.
	hadCerts bool
	hasRows  bool // hasRows reports whether it has facts or a node.
	isStray  bool // isStray reports whether it has labels, groups or facts, although certainly no machine has it.
}

// A refusal says why a name is not removed.
type refusal int

const (
	notRefused refusal = iota
	refusedUnknown
	refusedBelow
	refusedAwaited // It has no certificate to revoke.
	refusedGone    // Nothing is left of it.
)

// namePlan is what a removal does with a name, beside revoking its certificates.
type namePlan struct {
	refusal refusal
	effects *apipb.RevokeCertResponse // effects has what the name loses, and grows while the plan is applied.
	// deletesFacts also covers its inventory and its address.
	deletesFacts bool
	// freesName reports whether all parts forget the name, with its maintenance.
	freesName bool
	dropsKept bool // dropsKept reports whether it loses the marks of its former sites.
}

// planRemoval decides about one name.
func planRemoval(r removalRequest, s nameState) namePlan {
	p := namePlan{refusal: findRefusal(r, s), effects: s.work}
	keepsOtherKeys := len(s.certs.OtherKeys) > 0
	if p.refusal != notRefused || r.role == pki.Operator || keepsOtherKeys || s.hasOtherRole {
		return p
	}

	isStillUsed := s.isBelow || s.move.IsBelow
	p.deletesFacts = r.isRemoval
	p.freesName = r.isRemoval && !isStillUsed
	if !isStillUsed {
		p.effects.Groups = s.groups
		p.effects.Labels = s.labels
		p.dropsKept = true
	}
	if s.move.Overlord != "" {
		p.effects.Moved = []*apipb.MovedMachine{{Name: s.certs.Identity.Name, Overlord: s.move.Overlord}}
	}
	return p
}

func findRefusal(r removalRequest, s nameState) refusal {
	hasSomething := call.CodeOf(s.certs.Err) != call.NotFound // That may be only a token.
	hasCerts := hasSomething && len(s.certs.Certs) > 0
	takesLeftovers := r.isRemoval && r.serial == ""
	hasSignedWork := len(s.work.Schedules)+len(s.work.Rules) > 0 // It outlasts the operator's certificates.
	switch {
	case hasCerts, s.certs.KeyBelow != "", hasSignedWork && r.serial == "":
		return notRefused
	case s.isBelow:
		return refusedBelow
	case s.isAwaited && !takesLeftovers:
		return refusedAwaited
	case hasSomething && r.isAlone:
		return notRefused
	case !takesLeftovers, s.hasOtherRole:
		return refusedUnknown
	}

	// Any other name may be about to enrol, and keeps its labels and groups.
	hasWork := len(s.work.Jobs) > 0
	isKnown := s.hadCerts || s.hasLeft || s.isAwaited || s.isRetired || s.isStray || hasWork
	if !isKnown {
		return refusedUnknown
	}
	hasLeftovers := len(s.groups)+len(s.labels) > 0 || s.hasRows || s.hasLeft || s.isAwaited
	if !hasSomething && !hasLeftovers && !r.isAlone {
		return refusedGone
	}
	return notRefused
}
