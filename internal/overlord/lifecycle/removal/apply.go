package removal

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/target"
)

// removal is a request with its plan. Once that is applied, it has the outcome.
type removal struct {
	removalRequest
	// certs has the names of the request, and then the overlords in the branch of a sub-overlord.
	certs *enrol.Removals
	plans map[string]*namePlan
	// untold has the machines of such a branch, with its overlords, that cannot hear of the revocation now. It also
	// has those that a rebuilt sub-overlord has lost.
	untold nameset.Set
	// isUnrecorded reports whether a restored store refuses the name, although it knows no certificate of it.
	isUnrecorded bool
	// failure says why the revoked names keep something. Repeating the removal is safe.
	failure error
}

// remove plans an admitted request with at least one name, and applies it unless it is a dry run. It needs the store.
func (rm *Remover) remove(ctx context.Context, r removalRequest) (*removal, error) {
	ctx = store.Urgent(ctx)
	w, err := rm.prepareRemoval(ctx, r)
	if err != nil || r.isDryRun {
		return w, err
	}

	first := w.certs.All[0]
	hasNoCerts := r.isAlone && r.serial == "" && first.Err != nil
	isUnknown := w.plans[first.Identity.Name].refusal != notRefused || r.role == pki.Operator
	if hasNoCerts && isUnknown && rm.Access.MayLackCerts() {
		if err := rm.banUnknown(ctx, w); err != nil {
			return nil, err
		}
	}
	return w, rm.applyRemoval(ctx, w)
}

// prepareRemoval reads the state of each name, and plans. That comes first, because the removal ends jobs and streams.
func (rm *Remover) prepareRemoval(ctx context.Context, r removalRequest) (*removal, error) {
	isRoutine := r.isRemoval && r.role == pki.Minion
	var keys map[string]string
	if r.role == pki.Minion && r.serial == "" {
		keys = rm.findKeysBelow(ctx, r.names)
	}
	certs := &enrol.Removals{Reason: r.reason, IsRoutine: isRoutine}
	for _, name := range r.names {
		certs.All = append(certs.All, enrol.Removal{
			Identity: pki.Identity{Role: r.role, Name: name}, Serial: r.serial, KeyBelow: keys[name],
		})
	}
	if err := rm.Registrar.PlanRemovals(ctx, certs); err != nil {
		return nil, err
	}

	w := &removal{removalRequest: r, certs: certs, plans: make(map[string]*namePlan)}
	var moves map[string]session.Move
	if isRoutine && r.serial == "" {
		moves = rm.findMoves(ctx, certs)
	}
	if r.role == pki.Overlord && r.serial == "" {
		w.untold = rm.findUntold(ctx, certs)
	}

	var dropped []string
	rm.Directory.Now() // Each name then reads it at no cost.
	for i := range certs.All {
		m := &certs.All[i]
		state, err := rm.readNameState(ctx, r, *m)
		if err != nil {
			return nil, err
		}
		state.move = moves[m.Identity.Name]
		p := planRemoval(r, state)
		w.plans[m.Identity.Name] = &p
		if p.refusal != notRefused && m.Err == nil { // Its tokens stay too.
			m.Err = call.Errorf(call.NotFound, "%s has no valid certificate", m.Identity)
		}
		if p.refusal == notRefused && state.isAwaited && len(m.Certs) == 0 {
			dropped = append(dropped, m.Identity.Name)
		}
	}
	w.untold = w.untold.With(dropped...)
	return w, nil
}

// findUntold returns the machines that depend on the overlords of a removal, and that a list cannot reach now.
func (rm *Remover) findUntold(ctx context.Context, certs *enrol.Removals) (untold nameset.Set) {
	inBranch, elsewhere := rm.Routes.FindConnected(ctx).Split(certs.All[0].Identity.Name)
	for _, m := range certs.All {
		if m.Err == nil && len(m.Certs) > 0 {
			untold = untold.With(m.Identity.Name).With(rm.Directory.Last().ListBelow(m.Identity.Name).List()...)
		}
	}

	hasMoved := func(name string) bool { return elsewhere.Has(name) && rm.Directory.Last().HasSecondPlace(name) }
	return nameset.Of(slices.DeleteFunc(slices.Clone(untold.Without(inBranch).List()), hasMoved)...)
}

// applyRemoval revokes the certificates, and then takes away the rest. After an error nothing has changed.
func (rm *Remover) applyRemoval(ctx context.Context, w *removal) error {
	c := caller.From(ctx)
	if err := rm.Registrar.ApplyRemovals(ctx, c.Actor(), w.certs); err != nil {
		return err
	}

	ctx = context.WithoutCancel(ctx) // The revocations stand, so the rest must follow.
	var ids []pki.Identity
	accepted := make(map[string]*namePlan)
	for _, m := range w.certs.All {
		if p := w.findAccepted(m); p != nil {
			ids = append(ids, m.Identity)
			accepted[m.Identity.Name] = p
		}
	}
	concerned := rm.dropRevokedBelow(w)
	if w.serial == "" && len(ids) > 0 {
		w.failure = rm.banUnrecorded(ctx, c, ids)
	}
	if w.role == pki.Operator && len(ids) > 0 {
		w.failure = errors.Join(w.failure, rm.stopSignedWork(ctx, w))
	}
	w.failure = errors.Join(w.failure, rm.forgetMachines(ctx, c, accepted))
	if w.failure != nil {
		rm.Log.Error("cannot delete groups, labels, facts or rules after a revocation", "error", w.failure)
	}

	for _, id := range ids {
		effects := accepted[id.Name].effects
		effects.Unreached = rm.Jobs.UnreachedOf(ctx, id)
		effects.SchedulesMayRun = rm.Schedules.Revoke(ctx, effects.Schedules)
	}
	if w.role == pki.Operator && len(ids) > 0 {
		concerned = rm.Directory.Now().ListSites()
	}
	if len(concerned) > 0 {
		rm.Records.ConfirmAt(ctx, concerned)
	}
	w.certs.RunPostHooks(ctx)
	return nil
}

// dropRevokedBelow takes the sites' machines of a removal out of the directory, and returns the paths of their sites.
func (rm *Remover) dropRevokedBelow(w *removal) (sites []string) {
	var names []string
	for _, m := range w.certs.All {
		if m.KeyBelow != "" && m.Err == nil {
			names = append(names, m.Identity.Name)
		}
	}
	if len(names) > 0 {
		sites = rm.Directory.Last().ListSitesOf(names)
		rm.Directory.DropRevoked(nameset.Of(names...))
	}
	return sites
}

// ForgetRevoked takes away the groups and labels of the own machines whose last keys a list from the top has revoked.
// A machine that is being replaced keeps them, although it has no certificate for a moment.
func (rm *Remover) ForgetRevoked(ctx context.Context, actor string, list *pki.RevocationList, marked []pki.Identity) {
	plans := make(map[string]*namePlan)
	var err error
	for _, id := range marked {
		certs, unread := rm.Storage.DB.CertsOf(ctx, string(pki.Minion), id.Name)
		if err = errors.Join(err, unread); id.Role != pki.Minion || len(certs) == 0 {
			continue
		}

		entry, isListed := list.FindKey(certs[0].Fingerprint) // That is the newest.
		isLive := func(c enrol.Cert) bool { return c.Live(time.Now()) }
		if isListed && entry.Reason != pki.Replaced && !slices.ContainsFunc(certs, isLive) {
			loses := &apipb.RevokeCertResponse{Groups: rm.groupsToLeave(ctx, id.Name), Labels: rm.Storage.Labels.Of(id.Name)}
			plans[id.Name] = &namePlan{effects: loses}
		}
	}
	if err = errors.Join(err, rm.forgetMachines(ctx, caller.ParseActor(actor), plans)); err != nil {
		rm.Log.Error("cannot delete the groups and labels of revoked machines", "error", err)
	}
}

// findAccepted returns the plan of a name, or nil if the plan or a hook has refused it.
func (w *removal) findAccepted(m enrol.Removal) *namePlan {
	p := w.plans[m.Identity.Name]
	if p == nil { // It has joined the branch since the plan.
		p = &namePlan{effects: new(apipb.RevokeCertResponse)}
	}
	if p.refusal != notRefused || isVetoed(m) {
		return nil
	}
	return p
}

func isVetoed(m enrol.Removal) bool { return m.Err != nil && call.CodeOf(m.Err) != call.NotFound }

// stopSignedWork stops the rules of a revoked operator, and the running steps of a removed one.
func (rm *Remover) stopSignedWork(ctx context.Context, w *removal) error {
	operator := w.certs.All[0]
	if w.isRemoval {
		rm.Schedules.Halt(operator.Identity)
	}
	if w.isRemoval && len(operator.OtherKeys) == 0 {
		rm.OnOperatorRemoved(ctx, operator.Identity.Name)
	}
	return rm.Rules.Revoke(ctx, w.plans[operator.Identity.Name].effects.Rules)
}

// banUnrecorded revokes the certificates whose records a restore may have lost, whenever they appear.
func (rm *Remover) banUnrecorded(ctx context.Context, c caller.Caller, ids []pki.Identity) error {
	if !rm.Access.MayLackCerts() {
		return nil
	}
	for _, id := range ids {
		if err := rm.Access.Ban(ctx, id, "revoked by "+c.Actor()); err != nil {
			return err
		}
	}
	rm.Revocations.CutRevoked()
	rm.Revocations.DropRevoked(ids)
	return nil
}

// ForgetName takes away the groups, labels and facts of one name, and leaves its certificates.
func (rm *Remover) ForgetName(ctx context.Context, c caller.Caller, name string) error {
	loses := &apipb.RevokeCertResponse{Groups: rm.groupsToLeave(ctx, name), Labels: rm.Storage.Labels.Of(name)}
	plan := &namePlan{effects: loses, deletesFacts: true, freesName: true}
	return rm.forgetMachines(ctx, c, map[string]*namePlan{name: plan})
}

// forgetMachines takes away the groups, labels and facts that some plans name, so that the next machine of a name
// inherits no rights.
func (rm *Remover) forgetMachines(ctx context.Context, c caller.Caller, plans map[string]*namePlan) error {
	var labels []storage.LabelChange
	var freed, withoutFacts, withoutKept []string
	leaving := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(plans)) {
		p := plans[name]
		if set := label.Set(p.effects.Labels); len(set) > 0 {
			labels = append(labels, storage.LabelChange{Machines: []string{name}, Remove: set.Keys()})
		}
		for _, group := range p.effects.Groups {
			leaving[group] = append(leaving[group], name)
		}
		if p.dropsKept {
			withoutKept = append(withoutKept, name)
		}
		if p.freesName {
			freed = append(freed, name)
		}
		if p.deletesFacts {
			withoutFacts = append(withoutFacts, name)
		}
	}

	if len(labels) > 0 {
		if _, err := rm.Storage.ChangeLabels(ctx, c.Actor(), labels, false); err != nil {
			return err
		}
	}
	for _, group := range slices.Sorted(maps.Keys(leaving)) {
		if _, err := rm.Storage.SetGroup(ctx, c, group, leaving[group], apipb.SetGroupRequest_REMOVE); err != nil {
			return err
		}
	}
	all := func(_ string, m session.Marks) session.Marks { return m }
	if _, err := rm.Directory.DropKept(ctx, c.Actor(), withoutKept, false, all); err != nil || len(withoutFacts) == 0 {
		return err
	}

	change := directory.Change{Kind: directory.Removed, Names: nameset.Of(freed...), Actor: c.Actor()}
	if err := rm.Directory.Announce(ctx, change); err != nil {
		return err
	}
	return rm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for _, name := range withoutFacts {
			if err := errors.Join(tx.DeleteMinion(ctx, name), tx.DeleteInventory(ctx, name)); err != nil {
				return err
			}
		}
		return nil
	})
}

// describe sums up the effects on all names that are not refused. It leaves out serial numbers and labels.
func (w *removal) describe() *apipb.RevokeCertResponse {
	sum := &apipb.RevokeCertResponse{Untold: w.untold.String()}
	var nodes, overlords, unchecked []string
	for _, m := range w.certs.All {
		p := w.findAccepted(m)
		if p == nil {
			continue
		}

		proto.Merge(sum, &apipb.RevokeCertResponse{
			Jobs: p.effects.Jobs, Groups: p.effects.Groups, Unreached: p.effects.Unreached, Moved: p.effects.Moved,
			Rules: p.effects.Rules, Schedules: p.effects.Schedules, SchedulesMayRun: p.effects.SchedulesMayRun,
			Unlisted: m.Unlisted, Barred: m.Barred,
		})
		sum.Streams += p.effects.Streams
		sum.Number = max(sum.Number, m.Number)
		sum.Machines = cmp.Or(sum.Machines, p.effects.Machines) // The first overlord leads to all.
		w.addKeysAndTokens(sum, m)
		nodes = append(nodes, m.Nodes...)
		if m.Site != "" {
			overlords = append(overlords, m.Identity.Name)
		}
		if m.MayHaveMoved {
			unchecked = append(unchecked, m.Identity.Name)
		}
	}

	sum.Jobs = nameset.Sort(sum.Jobs)
	sum.Groups = nameset.Sort(sum.Groups)
	sum.SameKey = nameset.Sort(sum.SameKey)
	sum.Nodes = target.Fold(nodes)
	sum.Overlords = target.Fold(overlords)
	sum.MayHaveMoved = target.Fold(unchecked)
	return sum
}

// addKeysAndTokens adds the ways back in that a removal closes, and those that stay open.
func (w *removal) addKeysAndTokens(sum *apipb.RevokeCertResponse, m enrol.Removal) {
	for _, t := range m.Tokens {
		sum.Tokens = append(sum.Tokens, DescribeToken(t))
	}
	for _, t := range m.Shared {
		if !slices.ContainsFunc(sum.SharedTokens, func(known *apipb.Token) bool { return known.Id == t.ID }) {
			sum.SharedTokens = append(sum.SharedTokens, DescribeToken(t))
		}
	}
	for _, p := range m.Requests {
		sum.Requests = append(sum.Requests, p.Fingerprint)
	}
	for _, c := range m.OtherKeys {
		sum.OtherSerials = append(sum.OtherSerials, c.Serial)
	}
	for _, c := range m.SameKey {
		if c.Identity.Role != w.role || w.plans[c.Identity.Name] == nil {
			sum.SameKey = append(sum.SameKey, c.Identity.String())
		}
	}
}

// DescribeToken returns a token as the API shows it.
func DescribeToken(t enrol.Token) *apipb.Token {
	out := &apipb.Token{
		Id: t.ID, Name: t.Name, Role: string(t.Role), Uses: t.Uses, Used: t.Used, ExpiresMs: apipb.Millis(t.Expires), Replace: t.Replace, CreatedBy: t.CreatedBy,
		Labels: t.Labels, EphemeralMs: uint64(t.Ephemeral.Milliseconds()), Pool: t.Pool,
		CreatedMs: apipb.Millis(t.Created),
	}
	for _, n := range t.Networks {
		out.Networks = append(out.Networks, n.String())
	}
	return out
}
