package overlord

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
	"dominion/call"
	"dominion/internal/enrol"
	"dominion/internal/pki"
	"dominion/internal/policy"
	"dominion/internal/store"
	"dominion/target"
)

// RevokeCert implements AdminServiceHandler.
func (a adminAPI) RevokeCert(ctx context.Context, r *connect.Request[apipb.RevokeCertRequest]) (*connect.Response[apipb.RevokeCertResponse], error) {
	role, asked := cmp.Or(pki.Role(r.Msg.Role), pki.Minion), cmp.Or(r.Msg.DryRunName, r.Msg.Name)
	name, err := call.ParseName(asked)
	if err != nil || !role.Valid() {
		return nil, call.Errorf(call.Invalid, "%q of role %q is no identity", asked, role)
	}
	id, serial := pki.Identity{Role: role, Name: name}, strings.ToLower(r.Msg.Serial)
	c, err := a.o.admit(ctx, policy.CertRevoke, id.String())
	if err != nil {
		return nil, err
	}
	ctx = store.Urgent(ctx)
	v, err := a.o.registrar.PlanRevoke(ctx, id, serial)
	if call.CodeOf(err) == call.NotFound && r.Msg.Forget && role == pki.Minion && serial == "" {
		return a.forgetRevoked(ctx, c, name, r.Msg.DryRunName != "", err)
	}
	if err != nil {
		return nil, err
	}
	out := a.o.atWork(id, v) // first: it ends with the revocation
	gone := len(v.OtherKeys) == 0
	if role == pki.Operator {
		out.Rules = a.o.rules.signedBy(name, v)
	} else if gone {
		out.Groups = a.o.groupsToLeave(ctx, name)
	}
	if r.Msg.DryRunName == "" {
		if v, err = a.o.registrar.Revoke(ctx, c.actor(), id, serial, r.Msg.Reason); err != nil {
			return nil, err
		}
		if role != pki.Operator && len(v.OtherKeys) == 0 { // the next machine of that name must not get them
			for _, job := range a.o.jobs.all() {
				job.run.Refuse([]string{name}, call.Revoked, "the machine was revoked before it had the call")
			}
		}
		// The revocation holds whatever becomes of these.
		if err := errors.Join(a.o.rules.revoke(ctx, out.Rules), a.o.forgetMachine(ctx, c, name, out.Groups, r.Msg.Forget && gone && role != pki.Operator)); err != nil {
			a.o.log.Error("groups or rules not changed after a revocation", "name", name, "error", err)
			out.Groups, out.Rules = nil, nil
		}
	}
	describeRevocation(out, v)
	return connect.NewResponse(out), nil
}

func describeRevocation(out *apipb.RevokeCertResponse, v enrol.Revocation) {
	out.Serials, out.Number, out.Removed, out.Unlisted, out.Nodes = v.Serials(), v.Number, v.Removed, v.Unlisted, target.Fold(v.Nodes)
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

// atWork returns the jobs, streams and machines that hang on the certificates of a revocation.
func (o *Overlord) atWork(id pki.Identity, v enrol.Revocation) *apipb.RevokeCertResponse {
	out := new(apipb.RevokeCertResponse)
	hit := func(cert *x509.Certificate) bool {
		return cert != nil && slices.ContainsFunc(v.Certs, func(c enrol.Cert) bool { return c.Fingerprint == pki.FingerprintOf(cert) })
	}
	for _, r := range o.jobs.all() {
		if hit(r.signer) || id.Role != pki.Operator && len(v.OtherKeys) == 0 && r.run.Pending(id.Name) {
			out.Jobs = append(out.Jobs, r.run.Plan.ID.String())
		}
	}
	slices.Sort(out.Jobs)
	for _, r := range o.shares.requests() {
		if hit(r.cert) {
			out.Streams++
		}
	}
	if s := o.fleet.get(id.Name); s != nil && hit(s.PeerCert()) {
		out.Streams++
	}
	if id.Role == pki.Overlord {
		out.Machines = target.Fold(o.machinesBelow(id.Name))
	}
	return out
}

// machinesBelow returns what the map has below a sub-overlord; nothing if there is no map.
func (o *Overlord) machinesBelow(sub string) []string {
	m, err := o.readMap()
	if err != nil {
		return nil
	}
	names := make(map[string]bool)
	for path, n := range m.All() {
		if n.Name != sub && slices.Contains(path, sub) {
			names[n.Name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// groupsToLeave returns the fixed groups of a machine. A node keeps its primary group, which chooses its scripts.
func (o *Overlord) groupsToLeave(ctx context.Context, name string) (out []string) {
	node, _ := o.storage.db.Node(ctx, name) // most machines are no nodes
	for group, members := range *o.storage.groups.Load() {
		if group != node.Group && slices.Contains(members, name) {
			out = append(out, group)
		}
	}
	slices.Sort(out)
	return out
}

// forgetMachine takes a revoked machine out of groups; with facts it deletes its facts and address.
func (o *Overlord) forgetMachine(ctx context.Context, c caller, name string, groups []string, facts bool) error {
	for _, group := range groups {
		if _, err := o.storage.setGroup(ctx, c, group, []string{name}, apipb.SetGroupRequest_REMOVE); err != nil {
			return err
		}
	}
	if !facts {
		return nil
	}
	return o.storage.db.Update(ctx, func(tx *store.Tx) error { return tx.DeleteMinion(ctx, name) })
}

// forgetRevoked removes what an earlier revocation left of a machine. If there is nothing, it returns notFound.
func (a adminAPI) forgetRevoked(ctx context.Context, c caller, name string, dry bool, notFound error) (*connect.Response[apipb.RevokeCertResponse], error) {
	out := &apipb.RevokeCertResponse{Groups: a.o.groupsToLeave(ctx, name)}
	if _, err := a.o.storage.db.Minion(ctx, name); a.o.fleet.isSub(name) || err != nil && len(out.Groups) == 0 {
		return nil, notFound
	}
	if dry {
		return connect.NewResponse(out), nil
	}
	return connect.NewResponse(out), a.o.forgetMachine(ctx, c, name, out.Groups, true)
}
