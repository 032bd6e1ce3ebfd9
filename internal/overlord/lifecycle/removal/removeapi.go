package removal

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/text/mask"
	"dominion/internal/text/nameset"
	"dominion/internal/text/owners"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

const (
	// maxRemovals limits the machines of one request, since their transaction holds up all other writes.
	maxRemovals = 5000
	// ReturnTime is how long machines get to reconnect after a start of the overlord, before they count as offline.
	ReturnTime = 2 * time.Minute
)

// Why a machine is left out.
const (
	isSub    = "it is a sub-overlord; to remove it and cut off its machines, specify only its name"
	isHosted = "it runs on the overlord's host, or connects from there; specify only its name, or add " +
		"--overlord-hosts"
	isReturning = "the overlord has just started, so the machine may be about to reconnect; try again in two minutes"
	isEphemeral = "it is ephemeral, and is retired automatically; removing it would prevent its pool from reusing " +
		"the name"
	isBelow   = "it is below a sub-overlord; remove it there"
	isUnread  = "it is not a member of the fleet, and the store is not responding"
	isUnknown = "no machine of that name is enrolled at this overlord"
	isResting = "it is in maintenance, so it may be offline on purpose; specify only its name, without --offline"
	isGone    = "already removed"
)

// reasons has the names of machines by the reason for which they were not removed.
type reasons map[string][]string

func (r reasons) add(name, reason string) { r[reason] = append(r[reason], name) }

func (r reasons) describe() (out []*apipb.KeptMachines) {
	for _, reason := range slices.Sorted(maps.Keys(r)) {
		out = append(out, &apipb.KeptMachines{Machines: target.Fold(r[reason]), Reason: reason})
	}
	return out
}

// selection is the outcome of one request of RemoveMachines.
type selection struct {
	removed         []string
	leftOut, failed reasons
}

// RemoveMachines implements RemovalServiceHandler.
func (rm *Remover) RemoveMachines(
	ctx context.Context, r *apipb.RemoveMachinesRequest,
) (*apipb.RemoveMachinesResponse, error) {
	if _, err := rm.Access.Admit(ctx, policy.CertRevoke, "machines"); err != nil {
		return nil, err
	}

	var out *apipb.RemoveMachinesResponse
	var err error
	mayLockOut := rm.Registrar.IsRevocable(pki.Identity{Role: pki.Minion}, r.Reason)
	isStoreAway := rm.tryWithStore(ctx, mayLockOut, func() error {
		out, err = rm.removeStored(ctx, r)
		return err
	})
	if isStoreAway {
		out, err = rm.removeUnstored(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

func newTargetRequest(r *apipb.RemoveMachinesRequest, names []string) removalRequest {
	return removalRequest{role: pki.Minion, names: names, reason: mask.Text(r.Reason), isRemoval: true, isDryRun: r.DryRun}
}

func (rm *Remover) removeStored(ctx context.Context, r *apipb.RemoveMachinesRequest) (*apipb.RemoveMachinesResponse, error) {
	members, err := rm.Storage.Members(ctx)
	if err != nil {
		return nil, err
	}
	s, chosen, others, err := rm.chooseRemovals(ctx, r, members)
	if err != nil || len(chosen)+len(others) == 0 {
		return s.describe(nil), err
	}

	w, err := rm.remove(ctx, newTargetRequest(r, nameset.Sort(append(chosen, others...))))
	if err != nil {
		return nil, err
	}
	return s.describe(w), nil
}

// removeUnstored chooses the machines from memory, and locks them out.
func (rm *Remover) removeUnstored(ctx context.Context, r *apipb.RemoveMachinesRequest) (*apipb.RemoveMachinesResponse, error) {
	s, chosen, others, err := rm.chooseRemovals(ctx, r, nil)
	if err != nil {
		return nil, err
	}
	if len(others) > 0 {
		s.failed[isUnread] = others
	}
	if r.DryRun || len(chosen) == 0 {
		s.removed = chosen
		out := s.describe(nil)
		out.EffectsUnknown = true
		return out, nil
	}

	w, err := rm.revokeUnstored(ctx, rm.newRevocationNote(ctx, newTargetRequest(r, chosen)), nil)
	if err != nil { // An error would keep the client from sending its next batch.
		s.failed[call.DetailOf(err)] = chosen
	}
	return s.describe(w), nil
}

// chooseRemovals returns the members that a request may remove, and the other names that may have left something.
// members is nil without the store.
func (rm *Remover) chooseRemovals(
	ctx context.Context, r *apipb.RemoveMachinesRequest, members map[string]enrol.Cert,
) (s *selection, chosen, others []string, err error) {
	s = &selection{leftOut: reasons{}, failed: reasons{}}
	names, err := target.Unfold(r.Machines)
	switch {
	case err != nil:
		return s, nil, nil, call.Errorf(call.Invalid, "machines: %v", err)
	case r.OfflineMs > 0 && !r.Offline, r.OfflineMs > math.MaxInt64/uint64(time.Millisecond):
		return s, nil, nil, call.Errorf(call.Invalid, "offline_ms requires offline, and must not exceed 290 years")
	}
	if err := rm.checkOfflineIsKnown(r); err != nil {
		return s, nil, nil, err
	}

	var below []string
	d := rm.Directory.Now()
	overlords := d.ListOverlords()
	var keys map[string]string
	if !r.Offline && members != nil { // Only its own overlord knows since when a machine is offline.
		keys = rm.findKeysBelow(ctx, names)
	}
	hosted := rm.Hosts.FindHosted()
	least := time.Duration(r.OfflineMs) * time.Millisecond
	for _, name := range nameset.Sort(names) {
		state, isMember := rm.Fleet.State(name)
		since := rm.findOfflineSince(&state, members[name])
		switch {
		case !isMember && overlords.Has(name):
			s.leftOut.add(name, isSub)
		case keys[name] != "":
			chosen = append(chosen, name)
		case !isMember && isEnrolledBelow(d, pki.Identity{Role: pki.Minion, Name: name}):
			below = append(below, name)
		case !isMember:
			others = append(others, name)
		case r.Offline && state.Session != nil, least > 0 && time.Since(since) < least:
		case state.Sub:
			s.leftOut.add(name, isSub)
		case !r.OverlordHosts && nameset.Contains(hosted, name):
			s.leftOut.add(name, isHosted)
		case r.Offline && rm.IsEphemeral(name):
			s.leftOut.add(name, isEphemeral)
		case r.Offline && rm.Storage.Maintenance().Covers(name, time.Now()):
			s.leftOut.add(name, isResting)
		case r.Offline && !since.After(rm.Started) && time.Since(rm.Started) < ReturnTime:
			s.leftOut.add(name, isReturning)
		default:
			chosen = append(chosen, name)
		}
	}

	s.leaveToSites(r, d.FindOwners(caller.ViewOf(ctx), below), below)
	if n := len(chosen) + len(others); n > maxRemovals {
		err = call.Errorf(call.TooMany, "cannot remove %d machines with one command (the limit is %d); narrow the "+
			"target", n, maxRemovals)
	}
	return s, chosen, others, err
}

// leaveToSites leaves out the machines below sub-overlords, with the command that removes them there.
func (s *selection) leaveToSites(r *apipb.RemoveMachinesRequest, atSites owners.Table, below []string) {
	var filter string
	switch {
	case r.OfflineMs > 0:
		filter = " --offline-for " + phrase.Duration(time.Duration(r.OfflineMs)*time.Millisecond)
	case r.Offline:
		filter = " --offline"
	}

	spell := func(machines []string) string { return newTargetRequest(r, nil).spellCommand(machines) + filter }
	sentences := atSites.Describe("the certificate", spell)
	for i, site := range atSites.ListSites() {
		s.leftOut[sentences[i]] = atSites[site]
		below = nameset.Subtract(below, atSites[site])
	}
	if len(below) > 0 { // The caller may not see their sites.
		s.leftOut[isBelow] = below
	}
}

// findOfflineSince returns since when a machine without a session is known to be offline. cert makes it a member, and
// is zero without the store.
func (rm *Remover) findOfflineSince(state *sessiontable.State, cert enrol.Cert) time.Time {
	switch {
	case state.Since.IsZero() && cert.Serial == "":
		return time.Now()
	case state.Since.IsZero(): // It has never connected.
		return cert.NotBefore.Add(pki.Backdate)
	case state.Reason == sessiontable.NotBackYet: // The overlord went away, and not the machine.
		return rm.Started
	}
	return state.Since
}

// describe adds the outcome of a removal, which may be nil, and returns the answer.
func (s *selection) describe(w *removal) *apipb.RemoveMachinesResponse {
	effects := new(apipb.RevokeCertResponse)
	if w != nil {
		s.addOutcome(w)
		effects = w.describe()
	}
	if w != nil && w.failure != nil {
		effects.Groups = nil
	}
	return &apipb.RemoveMachinesResponse{
		Removed: target.Fold(s.removed), LeftOut: s.leftOut.describe(), Failed: s.failed.describe(), Effects: effects,
	}
}

func (s *selection) addOutcome(w *removal) {
	for _, m := range w.certs.All {
		name := m.Identity.Name
		switch refusal := w.plans[name].refusal; {
		case refusal == refusedGone:
			s.leftOut.add(name, isGone)
		case refusal == refusedBelow:
			s.leftOut.add(name, isBelow)
		case refusal != notRefused:
			s.failed.add(name, isUnknown)
		case isVetoed(m):
			s.failed.add(name, call.DetailOf(m.Err))
		case w.failure != nil:
			s.failed.add(name, describeFailure(w.failure))
		default:
			s.removed = append(s.removed, name)
		}
	}
}
