package certs

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/overlord/access"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/directory"
	"dominion/internal/overlord/storage"
	"dominion/internal/store"
	"dominion/internal/text/input"
	"dominion/internal/text/mask"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/stream"
	"dominion/target"
)

// RevokeCert implements AdminServiceHandler.
func (cm *Manager) RevokeCert(ctx context.Context, r *connect.Request[apipb.RevokeCertRequest]) (*connect.Response[apipb.RevokeCertResponse], error) {
	role, asked := cmp.Or(pki.Role(r.Msg.Role), pki.Minion), cmp.Or(r.Msg.DryRunName, r.Msg.Name)
	name, err := input.Name(asked)
	if err != nil || !role.Valid() {
		return nil, call.Errorf(call.Invalid, "%q of role %q is not an identity", asked, role)
	}
	id := pki.Identity{Role: role, Name: name}
	c, err := cm.Access.Admit(ctx, policy.CertRevoke, id.String())
	if err != nil {
		return nil, err
	}

	if !cm.mayRevokeUnstored(id, r.Msg) {
		return cm.revoke(ctx, c, id, r.Msg)
	}
	if storage.TryBriefly(ctx, cm.Storage.CheckLease) == nil {
		answer, err := cm.revoke(ctx, c, id, r.Msg)
		if !storage.IsFault(err) || cm.Storage.Problem() == "" {
			return answer, err
		}
	}

	note := cm.Storage.NewStopNote(storage.CertRevoke, c.Actor(), name)
	note.Role = role
	note.Reason = mask.Text(r.Msg.Reason)
	note.IsRemoval = r.Msg.Forget
	return cm.revokeUnstored(ctx, note, cm.Jobs.Table.All())
}

// revoke carries out an admitted request. It needs the store.
func (cm *Manager) revoke(
	ctx context.Context, c caller.Caller, id pki.Identity, r *apipb.RevokeCertRequest,
) (*connect.Response[apipb.RevokeCertResponse], error) {
	role, name, serial := id.Role, id.Name, strings.ToLower(r.Serial)
	ctx = store.Urgent(ctx)
	v, err := cm.Registrar.PlanRevoke(ctx, id, serial)
	if err == nil && r.Forget && role == pki.Minion {
		err = cm.Registrar.CheckRoom(ctx, name, mask.Text(r.Reason))
	}
	bans := serial == "" && r.DryRunName == "" && cm.Access.MayLackCerts() &&
		(err == nil || call.CodeOf(err) == call.NotFound)
	if bans {
		if err := cm.banUnrecorded(ctx, c, id); err != nil {
			return nil, err
		}
		if certs, _ := cm.Storage.DB.CertsOf(ctx, string(role), name); err != nil && len(certs) == 0 {
			return cm.answerBanned(ctx, c, id, err)
		}
	}
	if call.CodeOf(err) == call.NotFound && r.Forget && serial == "" {
		return cm.removeRevoked(ctx, c, id, r.DryRunName != "", err)
	}
	if err != nil {
		return nil, err
	}
	out := cm.affectedBy(ctx, id, v) // first, because the revocation ends these jobs and streams
	gone := len(v.OtherKeys) == 0
	if role == pki.Operator && gone {
		// Some may be signed with a key that was revoked earlier.
		if out.Jobs, err = cm.Jobs.OpenOf(ctx, name, r.Forget); err != nil {
			return nil, err
		}
	}
	if role == pki.Operator {
		out.Rules, out.Schedules = cm.Rules.SignedBy(name, v), cm.Schedules.SignedBy(name, v)
	} else if gone && !cm.Directory.Last().IsBelow(name) { // Otherwise another machine still needs them.
		out.Groups, out.Labels = cm.groupsToLeave(ctx, name), cm.Storage.Labels.Of(name)
	}
	if r.DryRunName == "" {
		if v, err = cm.Registrar.Revoke(ctx, c.Actor(), id, serial, mask.Text(r.Reason)); err != nil {
			return nil, err
		}
		if r.Forget {
			cm.Schedules.Halt(id)
		}
		if r.Forget && gone {
			cm.reportRemoved(ctx, id)
		}
		// The revocation stands even if this cleanup fails.
		losesFacts := r.Forget && gone && role != pki.Operator
		err := errors.Join(cm.Rules.Revoke(ctx, out.Rules), cm.forgetMachine(ctx, c, name, out, losesFacts))
		if err != nil {
			cm.Log.Error("groups or rules not changed after a revocation", "name", name, "error", err)
			out.Groups, out.Labels, out.Rules = nil, nil, nil
		}
		out.Unreached, out.SchedulesMayRun = cm.Jobs.UnreachedOf(ctx, id), cm.Schedules.Revoke(ctx, out.Schedules)
	}
	describeRevocation(out, v)
	return connect.NewResponse(out), nil
}

// reportRemoved passes the removal of an operator on, and ignores that of a machine.
func (cm *Manager) reportRemoved(ctx context.Context, id pki.Identity) {
	if id.Role == pki.Operator && cm.OnOperatorRemoved != nil {
		cm.OnOperatorRemoved(ctx, id.Name)
	}
}

// banUnrecorded revokes the certificates of a name whose records a restore has lost, whenever they appear.
func (cm *Manager) banUnrecorded(ctx context.Context, c caller.Caller, id pki.Identity) error {
	if err := cm.Access.Ban(ctx, id, "revoked by "+c.Actor()); err != nil {
		return err
	}
	if s := cm.Fleet.Session(id.Name); id.Role == pki.Operator || s != nil {
		cm.CutRevoked()
	}
	cm.DropRevoked([]pki.Identity{id})
	return nil
}

// answerBanned answers the revocation of a name that the store does not know. After the hold it is more likely mistyped.
func (cm *Manager) answerBanned(ctx context.Context, c caller.Caller, id pki.Identity, notFound error,
) (*connect.Response[apipb.RevokeCertResponse], error) {
	if err := cm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{
			Actor: c.Actor(), Action: "restore.revoked", Subject: id.String(), Detail: "no certificate is on record",
		})
		return err
	}); err != nil {
		cm.Log.Error("the revocation of a name stands, and is not on the audit log", "name", id.String(), "error", err)
	}
	_, revoked := cm.Access.LostSubs()
	if cm.Storage.Held() || id.Role == pki.Overlord && slices.Contains(revoked, id.Name) {
		return connect.NewResponse(&apipb.RevokeCertResponse{Unrecorded: true}), nil
	}
	return nil, call.Errorf(call.NotFound, "%s; if %s was admitted after the last restored backup, it is refused from now on",
		call.DetailOf(notFound), id)
}

func describeRevocation(out *apipb.RevokeCertResponse, v enrol.Revocation) {
	out.Serials, out.Number, out.Removed, out.Unlisted, out.Nodes = v.Serials(), v.Number, v.Removed, v.Unlisted, target.Fold(v.Nodes)
	out.SameKey, out.Barred = v.SameKeyNames(), v.Barred
	for _, t := range v.Tokens {
		out.Tokens = append(out.Tokens, tokenPB(t))
	}
	for _, t := range v.Shared {
		out.SharedTokens = append(out.SharedTokens, tokenPB(t))
	}
	for _, p := range v.Requests {
		out.Requests = append(out.Requests, p.Fingerprint)
	}
	for _, c := range v.OtherKeys {
		out.OtherSerials = append(out.OtherSerials, c.Serial)
	}
}

// affectedBy returns the jobs, streams and machines that depend on the certificates of a revocation.
func (cm *Manager) affectedBy(ctx context.Context, id pki.Identity, v enrol.Revocation) *apipb.RevokeCertResponse {
	out := new(apipb.RevokeCertResponse)
	hit := func(cert *x509.Certificate) bool {
		return cert != nil && isOf(cert, id) && slices.ContainsFunc(v.Certs, func(c enrol.Cert) bool { return c.Fingerprint == pki.FingerprintOf(cert) })
	}
	for _, r := range cm.Jobs.Table.All() {
		through := id.Role != pki.Operator && len(v.OtherKeys) == 0 && r.NeedsPeer(id.Name)
		if hit(r.Signer) || through {
			out.Jobs = append(out.Jobs, r.Run.Plan.ID.String())
		}
		if through && stream.Opens(r.Run.Plan.Order.Method) {
			out.Streams++
		}
	}
	slices.Sort(out.Jobs)
	for _, r := range cm.Access.Shares.Requests() {
		if hit(r.Cert) && !r.Carrier && r != access.RequestFrom(ctx) {
			out.Streams++
		}
	}
	if id.Role == pki.Overlord {
		out.Machines = cm.Directory.Now().ListBelow(id.Name).String()
	}
	return out
}

// isOf tells apart two identities that share a key.
func isOf(cert *x509.Certificate, id pki.Identity) bool {
	owner, err := pki.IdentityOf(cert)
	return err == nil && owner == id
}

// groupsToLeave returns a machine's fixed groups. A node keeps its primary group, for its scripts.
func (cm *Manager) groupsToLeave(ctx context.Context, name string) []string {
	node, _ := cm.Storage.DB.Node(ctx, name) // most machines are not nodes
	return slices.DeleteFunc(cm.Storage.ListGroupsOf(name), func(group string) bool { return group == node.Group })
}

// forgetMachine removes a revoked machine from the groups and labels in loses, so that the next machine of its name
// inherits no rights. With facts it deletes its facts, inventory, address and maintenance.
func (cm *Manager) forgetMachine(
	ctx context.Context, c caller.Caller, name string, loses *apipb.RevokeCertResponse, facts bool,
) error {
	return cm.forgetMachines(ctx, c, map[string]*apipb.RevokeCertResponse{name: loses}, facts)
}

// forgetMachines is forgetMachine for several names.
func (cm *Manager) forgetMachines(
	ctx context.Context, c caller.Caller, loses map[string]*apipb.RevokeCertResponse, facts bool,
) error {
	var labels []storage.LabelChange
	names, leaving := slices.Sorted(maps.Keys(loses)), make(map[string][]string)
	for _, name := range names {
		if set := label.Set(loses[name].Labels); len(set) > 0 {
			labels = append(labels, storage.LabelChange{Machines: []string{name}, Remove: set.Keys()})
		}
		for _, group := range loses[name].Groups {
			leaving[group] = append(leaving[group], name)
		}
	}

	if len(labels) > 0 {
		if _, err := cm.Storage.ChangeLabels(ctx, c.Actor(), labels, false); err != nil {
			return err
		}
	}
	for _, group := range slices.Sorted(maps.Keys(leaving)) {
		if _, err := cm.Storage.SetGroup(ctx, c, group, leaving[group], apipb.SetGroupRequest_REMOVE); err != nil {
			return err
		}
	}
	if !facts {
		return nil
	}

	removal := directory.Change{Kind: directory.Removed, Names: nameset.Of(names...), Actor: c.Actor()}
	if err := cm.Directory.Announce(ctx, removal); err != nil {
		return err
	}
	return cm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for _, name := range names {
			if err := errors.Join(tx.DeleteMinion(ctx, name), tx.DeleteInventory(ctx, name)); err != nil {
				return err
			}
		}
		return nil
	})
}

// removeRevoked removes what an earlier revocation left of a name. It returns notFound if the name is unknown.
func (cm *Manager) removeRevoked(ctx context.Context, c caller.Caller, id pki.Identity, dry bool, notFound error) (*connect.Response[apipb.RevokeCertResponse], error) {
	certs, err := cm.Storage.DB.CertsOf(ctx, string(id.Role), id.Name)
	if err != nil {
		return nil, err
	}
	out, known := new(apipb.RevokeCertResponse), len(certs) > 0
	if id.Role == pki.Operator {
		if out.Jobs, err = cm.Jobs.OpenOf(ctx, id.Name, true); err != nil {
			return nil, err
		}
		out.Rules = cm.Rules.SignedBy(id.Name, enrol.Revocation{})
		out.Schedules = cm.Schedules.SignedBy(id.Name, enrol.Revocation{})
		known = known || len(out.Jobs)+len(out.Schedules) > 0
	} else {
		out.Groups, out.Labels = cm.groupsToLeave(ctx, id.Name), cm.Storage.Labels.Of(id.Name)
		switch why, err := cm.judgeFormerMachine(ctx, id); {
		case err != nil:
			return nil, err
		case why == isBelow:
			return nil, call.Errorf(call.NoMatch, "%s is %s", id.Name, why)
		default:
			known = why == "" || cm.isStrayName(ctx, id.Name)
		}
	}
	if !known {
		return nil, notFound
	}
	if !dry {
		cm.Schedules.Halt(id)
		cm.reportRemoved(ctx, id)
		err = errors.Join(cm.Rules.Revoke(ctx, out.Rules), cm.forgetMachine(ctx, c, id.Name, out, id.Role != pki.Operator))
		out.Unreached, out.SchedulesMayRun = cm.Jobs.UnreachedOf(ctx, id), cm.Schedules.Revoke(ctx, out.Schedules)
	}
	return connect.NewResponse(out), err
}

// isStrayName reports whether a name has labels, groups or facts, although certainly no machine has it. Only a name
// that is given alone loses them, since a range may have machines that are about to enrol.
func (cm *Manager) isStrayName(ctx context.Context, name string) bool {
	if _, err := cm.Storage.DB.Minion(ctx, name); err != nil && !cm.Storage.IsPinned(name) {
		return false
	}
	isTaken, err := cm.Routes.IsInTree(ctx, name)
	return err == nil && !isTaken && cm.Directory.Last().Unheard.Len() == 0
}
