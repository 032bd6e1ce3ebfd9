package certs

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/sessiontable"
	"dominion/internal/store"
	"dominion/internal/text/mask"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

const (
	// maxRemovals limits the machines of one request, since their transaction holds up all other writes.
	maxRemovals = 5000
	// returnTime is how long machines get to reconnect after a start of the overlord, before they count as offline.
	returnTime = 2 * time.Minute
)

// Why a machine is left out.
const (
	isSub       = "sub-overlord; to remove it and cut off its machines, give its name alone"
	isHosted    = "on the overlord's host, or connected from there; give its name alone, or add --overlord-hosts"
	isReturning = "the overlord has just started, so it may be about to reconnect; try again in two minutes"
	isEphemeral = "ephemeral, so it is retired by itself; a removal would keep its pool from reusing the name"
	isBelow     = "below a sub-overlord; remove it there"
	isUnknown   = "no machine of that name is enrolled at this overlord"
	isResting   = "in maintenance, so it may be offline on purpose; give its name alone"
	isGone      = "already removed"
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

// removing is one request of RemoveMachines.
type removing struct {
	leftOut, failed reasons
	loses           map[string]*apipb.RevokeCertResponse // It has the effects on each machine that is being removed.
}

// RemoveMachines implements RemovalServiceHandler.
func (cm *Manager) RemoveMachines(
	ctx context.Context, r *connect.Request[apipb.RemoveMachinesRequest],
) (*connect.Response[apipb.RemoveMachinesResponse], error) {
	c, err := cm.Access.Admit(ctx, policy.CertRevoke, "machines")
	if err != nil {
		return nil, err
	}
	w := &removing{leftOut: reasons{}, failed: reasons{}, loses: make(map[string]*apipb.RevokeCertResponse)}
	names, err := cm.chooseRemovals(ctx, r.Msg, w)
	if err != nil {
		return nil, err
	}

	ctx, reason := store.Urgent(ctx), mask.Text(r.Msg.Reason)
	all, err := cm.Registrar.PlanRemovals(ctx, names, reason)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if err := cm.noteEffects(ctx, w, m); err != nil { // It comes first, because the removal ends jobs and streams.
			return nil, err
		}
	}

	if !r.Msg.DryRun {
		if err := cm.Registrar.RemoveMachines(ctx, c.Actor(), all, reason); err != nil {
			return nil, err
		}
		cm.finishRemovals(context.WithoutCancel(ctx), c, w, all)
	}
	return connect.NewResponse(w.describe(all)), nil
}

// chooseRemovals returns the names of a request that it may remove.
func (cm *Manager) chooseRemovals(
	ctx context.Context, r *apipb.RemoveMachinesRequest, w *removing,
) (chosen []string, err error) {
	names, err := target.Unfold(r.Machines)
	switch {
	case err != nil:
		return nil, call.Errorf(call.Invalid, "machines: %v", err)
	case r.OfflineMs > 0 && !r.Offline, r.OfflineMs > math.MaxInt64/uint64(time.Millisecond):
		return nil, call.Errorf(call.Invalid, "offline_ms needs offline, and may be at most 290 years")
	case r.Offline && cm.Storage.Held(): // Every machine looks offline then.
		return nil, cm.Storage.CheckNotHeld()
	}
	members, err := cm.Storage.Members(ctx)
	if err != nil {
		return nil, err
	}

	var others []string
	hosted, least := cm.Hosts.FindHosted(), time.Duration(r.OfflineMs)*time.Millisecond
	for _, name := range nameset.Sort(names) {
		cert, isMember := members[name]
		state, _ := cm.Fleet.State(name)
		since := cm.findOfflineSince(&state, cert)
		switch {
		case !isMember:
			others = append(others, name)
		case r.Offline && state.Session != nil, least > 0 && time.Since(since) < least:
		case state.Sub || cert.Identity.Role == pki.Overlord:
			w.leftOut.add(name, isSub)
		case !r.OverlordHosts && nameset.Contains(hosted, name):
			w.leftOut.add(name, isHosted)
		case r.Offline && cm.IsEphemeral(name):
			w.leftOut.add(name, isEphemeral)
		case r.Offline && cm.Storage.Maintenance().Covers(name, time.Now()):
			w.leftOut.add(name, isResting)
		case r.Offline && !since.After(cm.Started) && time.Since(cm.Started) < returnTime:
			w.leftOut.add(name, isReturning)
		default:
			chosen = append(chosen, name)
		}
	}

	if n := len(chosen) + len(others); n > maxRemovals {
		return nil, call.Errorf(call.TooMany, "%d names are more than the %d that one command can remove; "+
			"narrow the target", n, maxRemovals)
	}
	revoked, err := cm.chooseRevoked(ctx, others, w)
	return append(chosen, revoked...), err
}

// chooseRevoked returns those of the names outside the fleet that have left something to remove.
func (cm *Manager) chooseRevoked(ctx context.Context, names []string, w *removing) (chosen []string, _ error) {
	for _, name := range names {
		switch why, err := cm.judgeFormerMachine(ctx, pki.Identity{Role: pki.Minion, Name: name}); {
		case err != nil:
			return nil, err
		case why == "":
			chosen = append(chosen, name)
		case why == isBelow:
			w.leftOut.add(name, why)
		default:
			w.failed.add(name, why)
		}
	}
	return chosen, nil
}

// judgeFormerMachine returns why a name without a valid certificate keeps its groups and labels, or "" if its machine
// is known to be gone. Any other may live below a sub-overlord, or be about to enrol.
func (cm *Manager) judgeFormerMachine(ctx context.Context, id pki.Identity) (why string, _ error) {
	d := cm.Directory.Now()
	certs, err := cm.Storage.DB.CertsOf(ctx, string(id.Role), id.Name)
	switch {
	case d.IsOwn(id.Name): // It has the other role.
	case d.IsBelow(id.Name):
		return isBelow, err
	case len(certs) > 0 || d.HasLeft(id.Name) || cm.Directory.ReadClaims(d).IsRetired(id.Name):
		return "", err
	}
	return isUnknown, err
}

// findOfflineSince returns since when a machine without a session is known to be offline. cert makes it a member.
func (cm *Manager) findOfflineSince(state *sessiontable.State, cert enrol.Cert) time.Time {
	switch {
	case state.Since.IsZero(): // It has never connected.
		return cert.NotBefore.Add(pki.Backdate)
	case state.Reason == sessiontable.NotBackYet: // The overlord went away, and not the machine.
		return cm.Started
	}
	return state.Since
}

// noteEffects notes what a machine will lose. A name that is already revoked counts only if something is left of it.
func (cm *Manager) noteEffects(ctx context.Context, w *removing, m enrol.Removal) error {
	name, loses := m.Identity.Name, new(apipb.RevokeCertResponse)
	if m.Err == nil {
		loses = cm.affectedBy(ctx, m.Identity, m.Revocation)
	}
	if !cm.Directory.Last().IsBelow(name) { // Otherwise another machine still needs them.
		loses.Groups, loses.Labels = cm.groupsToLeave(ctx, name), cm.Storage.Labels.Of(name)
	}
	if m.Err == nil || len(loses.Groups)+len(loses.Labels) > 0 || cm.Directory.Last().HasLeft(name) {
		w.loses[name] = loses
		return nil
	}

	_, err := cm.Storage.DB.Minion(ctx, name)
	if errors.Is(err, store.ErrNotFound) { // The caller deletes the node, and may have been interrupted.
		_, err = cm.Storage.DB.Node(ctx, name)
	}
	switch {
	case err == nil:
		w.loses[name] = loses
	case errors.Is(err, store.ErrNotFound):
		w.leftOut.add(name, isGone)
	default:
		return err
	}
	return nil
}

// finishRemovals cuts off the machines that the registrar has removed, and deletes what the overlord knows of them.
func (cm *Manager) finishRemovals(ctx context.Context, c caller.Caller, w *removing, all []enrol.Removal) {
	var ids []pki.Identity
	for _, m := range all {
		switch name := m.Identity.Name; {
		case m.Err != nil && call.CodeOf(m.Err) != call.NotFound:
			w.failed.add(name, call.DetailOf(m.Err))
			delete(w.loses, name)
		case w.loses[name] != nil:
			ids = append(ids, m.Identity)
		}
	}
	cm.cutRevoked()
	cm.DropRevoked(ids)

	err := cm.forgetMachines(ctx, c, w.loses, true)
	for _, id := range ids {
		if err == nil && cm.Access.MayLackCerts() {
			err = cm.Access.Ban(ctx, id, "revoked by "+c.Actor())
		}
		w.loses[id.Name].Unreached = cm.Jobs.UnreachedOf(ctx, id)
	}
	enrol.FollowRemovals(ctx, all)
	if err == nil {
		return
	}

	cm.Log.Error("groups, labels or facts not deleted after a removal", "error", err)
	for _, id := range ids {
		w.failed.add(id.Name, "locked out, but its groups, labels or facts are not deleted yet: "+call.DetailOf(err))
		w.loses[id.Name].Groups = nil
	}
}

// describe sums up the effects on all machines.
func (w *removing) describe(all []enrol.Removal) *apipb.RemoveMachinesResponse {
	var (
		sum     enrol.Revocation
		removed []string
		effects = new(apipb.RevokeCertResponse)
	)
	for _, m := range all {
		loses := w.loses[m.Identity.Name]
		if loses == nil {
			continue
		}

		removed = append(removed, m.Identity.Name)
		effects.Jobs, effects.Groups = append(effects.Jobs, loses.Jobs...), append(effects.Groups, loses.Groups...)
		effects.Unreached = append(effects.Unreached, loses.Unreached...)
		effects.Streams += loses.Streams
		sum.Tokens, sum.Nodes = append(sum.Tokens, m.Tokens...), append(sum.Nodes, m.Nodes...)
		sum.Number, sum.Unlisted = max(sum.Number, m.Number), sum.Unlisted || m.Unlisted
		for _, t := range m.Shared {
			if !slices.ContainsFunc(sum.Shared, func(known enrol.Token) bool { return known.ID == t.ID }) {
				sum.Shared = append(sum.Shared, t)
			}
		}
		for _, c := range m.SameKey {
			if c.Identity.Role != pki.Minion || w.loses[c.Identity.Name] == nil {
				sum.SameKey = append(sum.SameKey, c)
			}
		}
	}
	effects.Jobs, effects.Groups = nameset.Sort(effects.Jobs), nameset.Sort(effects.Groups)
	describeRevocation(effects, sum)

	failed := nameset.Sort(slices.Concat(slices.Collect(maps.Values(w.failed))...))
	return &apipb.RemoveMachinesResponse{
		Removed: target.Fold(nameset.Subtract(removed, failed)), LeftOut: w.leftOut.describe(),
		Failed: w.failed.describe(), Effects: effects,
	}
}

// listFillingNotices warns before the revocation list refuses routine work. Each sub-overlord has the same list, so
// only the top overlord opens an event.
func (cm *Manager) listFillingNotices() []*apipb.Notice {
	text := enrol.DescribeFilling(cm.Access.Revocations(), time.Now())
	if text == "" {
		return nil
	}

	level := apipb.NoticeWarning
	if cm.Parent != nil {
		level = apipb.NoticeInfo
	}
	return []*apipb.Notice{{Subject: "revocations", Level: level, Text: text}}
}
