package overlord

import (
	"cmp"
	"context"
	"crypto/x509"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/enrol"
	"dominion/pki"
	"dominion/policy"
	"dominion/store"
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
	if err != nil {
		return nil, err
	}
	out := a.o.atWork(id, v) // first: it ends with the revocation
	if r.Msg.DryRunName == "" {
		if v, err = a.o.registrar.Revoke(ctx, c.actor(), id, serial, r.Msg.Reason); err != nil {
			return nil, err
		}
		if role != pki.Operator && len(v.OtherKeys) == 0 { // the next machine of that name must not get them
			for _, job := range a.o.jobs.all() {
				job.run.Refuse([]string{name}, call.Revoked, "the machine was revoked before it had the call")
			}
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
