package certs

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/deploy/install"
	"dominion/internal/overlord/lifecycle/removal"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/text/owners"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

// Certs implements AdminServiceHandler.
func (cm *Manager) Certs(ctx context.Context, r *apipb.CertsRequest) (*apipb.CertsResponse, error) {
	match := func(string) bool { return true }
	if r.Name != "" {
		p, err := target.Glob(r.Name)
		if err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
		match = p.Match
	}
	pending, err := cm.Registrar.PendingAll(ctx)
	if err != nil {
		return nil, err
	}
	out := &apipb.CertsResponse{}
	for _, p := range pending {
		if match(p.Identity.Name) {
			out.Pending = append(out.Pending, &apipb.PendingRequest{
				Name: p.Identity.Name, Role: string(p.Identity.Role), Fingerprint: p.Fingerprint, Source: apipb.Address(p.Source),
				FirstMs: apipb.Millis(p.First), LastMs: apipb.Millis(p.Last), Conflict: p.Conflict, Rejected: p.Rejected,
			})
		}
	}
	if r.PendingOnly {
		return out, nil
	}
	certs, err := cm.Storage.Certs(ctx, "", match)
	if err != nil {
		return nil, err
	}
	for _, c := range certs {
		out.Certs = append(out.Certs, certPB(c))
	}
	return out, nil
}

func certPB(c enrol.Cert) *apipb.Cert {
	return &apipb.Cert{
		Name: c.Identity.Name, Role: string(c.Identity.Role), Fingerprint: c.Fingerprint, Serial: c.Serial, NotBeforeMs: apipb.Millis(c.NotBefore),
		NotAfterMs: apipb.Millis(c.NotAfter), GrantedBy: c.GrantedBy, RevokedMs: apipb.Millis(c.Revoked), Reason: c.Reason,
	}
}

// SignCert implements AdminServiceHandler. Signing an operator or an overlord needs its own right.
// Otherwise anybody who may sign machines could take any identity.
func (cm *Manager) SignCert(ctx context.Context, r *apipb.SignCertRequest) (*apipb.SignCertResponse, error) {
	action := policy.CertSign
	role, name := enrol.CutRole(r.Name)
	switch role {
	case pki.Operator:
		action = policy.OperatorAdd
	case pki.Overlord:
		action = policy.CertSignOverlord
	}
	c, err := cm.Access.Admit(ctx, action, r.Name)
	if err != nil {
		return nil, err
	}
	if role == pki.Operator && strings.EqualFold(name, caller.Root) {
		return nil, errLocalOperator
	}
	signed, err := cm.Registrar.Sign(ctx, c.Actor(), r.Name, r.Fingerprint, r.Replace)
	if err != nil {
		return nil, err
	}
	out := &apipb.SignCertResponse{}
	for _, s := range signed.Certs {
		out.Signed = append(out.Signed, s.Identity.Name)
	}
	for _, h := range signed.Held {
		out.Held = append(out.Held, h.Identity.Name)
	}
	slices.Sort(out.Held)
	out.Held = slices.Compact(out.Held) // Several keys may ask for one name.
	return out, nil
}

// RejectCert implements AdminServiceHandler.
func (cm *Manager) RejectCert(ctx context.Context, r *apipb.RejectCertRequest) (*apipb.RejectCertResponse, error) {
	c, err := cm.Access.Admit(ctx, policy.CertReject, r.Name)
	if err != nil {
		return nil, err
	}
	rejected, err := cm.Registrar.Reject(ctx, c.Actor(), r.Name, r.Fingerprint)
	if err != nil {
		return nil, err
	}
	out := &apipb.RejectCertResponse{}
	for _, p := range rejected {
		out.Rejected = append(out.Rejected, p.Identity.Name)
	}
	return out, nil
}

// CreateToken implements AdminServiceHandler.
func (cm *Manager) CreateToken(ctx context.Context, r *apipb.CreateTokenRequest) (*apipb.CreateTokenResponse, error) {
	c, err := cm.Access.Admit(ctx, access.ChooseTokenAction(pki.Role(r.Role), len(r.Labels) > 0), r.Name)
	if err != nil {
		return nil, err
	}
	if err := cm.checkReplacement(ctx, r); err != nil {
		return nil, err
	}
	spec := enrol.TokenSpec{
		Name: r.Name, Role: pki.Role(r.Role), Uses: r.Uses, Life: time.Duration(r.LifeMs) * time.Millisecond, Replace: r.Replace,
		Labels: r.Labels, Succeeds: r.Succeeds, Teams: c.Subject().Teams,
		Ephemeral: time.Duration(min(r.EphemeralMs, 1<<40)) * time.Millisecond,
	}
	for _, n := range r.Networks {
		p, err := netip.ParsePrefix(n)
		if err != nil {
			return nil, call.Errorf(call.Invalid, "%q is not a valid network; use CIDR notation, such as 10.0.0.0/8", n)
		}
		spec.Networks = append(spec.Networks, p)
	}
	text, t, err := cm.Registrar.CreateToken(ctx, c.Actor(), spec)
	if err != nil {
		return nil, err
	}
	info, isRequest := connect.CallInfoForHandlerContext(ctx)
	if v := cm.Access.Roster.Load(); v != nil && isRequest {
		// The machine that uses the token gets the whole roster anyway.
		info.ResponseHeader().Set(install.RosterHeader, v.Digest)
	}
	return &apipb.CreateTokenResponse{Token: text, Info: removal.DescribeToken(t)}, nil
}

// checkReplacement refuses a token that would replace a site's machine, whose certificate would stay valid. A token for
// an overlord at any level comes from the root's key.
func (cm *Manager) checkReplacement(ctx context.Context, r *apipb.CreateTokenRequest) error {
	if !r.Replace || pki.Role(r.Role) == pki.Overlord {
		return nil
	}
	atSite := cm.Directory.Now().FindOwners(caller.ViewOf(ctx), []string{strings.ToLower(r.Name)})
	return atSite.Refuse("the certificate", owners.SpellWith("token create --replace --name"))
}

// TokensUsableAt returns the tokens that were made before a time, and can still be used.
func (cm *Manager) TokensUsableAt(ctx context.Context, before time.Time) (out []*apipb.Token, err error) {
	all, err := cm.Registrar.Tokens(ctx)
	for _, t := range all {
		if t.Used < t.Uses && t.Created.Before(before) {
			out = append(out, removal.DescribeToken(t))
		}
	}
	return out, err
}

// Tokens implements AdminServiceHandler.
func (cm *Manager) Tokens(ctx context.Context, _ *apipb.TokensRequest) (*apipb.TokensResponse, error) {
	tokens, err := cm.Registrar.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	out := &apipb.TokensResponse{Install: cm.Hosts.InstallPB()}
	for _, t := range tokens {
		info := removal.DescribeToken(t)
		if info.LostRight, err = cm.Access.JudgeToken(ctx, &cm.Storage.DB.Reader, t); err != nil {
			return nil, err
		}
		out.Tokens = append(out.Tokens, info)
	}

	ephemeral, err := cm.Storage.ListEphemeralTokens(ctx)
	for _, e := range ephemeral {
		if !slices.ContainsFunc(tokens, func(t enrol.Token) bool { return t.ID == e.ID }) {
			out.Former = append(out.Former, removal.DescribeToken(e.ToToken()))
		}
	}
	return out, err
}

// RevokeToken implements AdminServiceHandler.
func (cm *Manager) RevokeToken(ctx context.Context, r *apipb.RevokeTokenRequest) (*apipb.RevokeTokenResponse, error) {
	c, err := cm.Access.Admit(ctx, policy.TokenRevoke, r.Id)
	if err != nil {
		return nil, err
	}
	if err := cm.Registrar.RevokeToken(store.Urgent(ctx), c.Actor(), r.Id); err != nil {
		return nil, err
	}
	return &apipb.RevokeTokenResponse{}, nil
}

// errLocalOperator reserves the name root, which the policy and the log would confuse with local root.
var errLocalOperator = call.Errorf(call.Conflict, "the operator name %q is reserved for root on the overlord's "+
	"host; choose another name", caller.Root)

// AddOperator implements AdminServiceHandler.
func (cm *Manager) AddOperator(ctx context.Context, r *apipb.AddOperatorRequest) (*apipb.AddOperatorResponse, error) {
	c, err := cm.Access.Admit(ctx, policy.OperatorAdd, r.Name)
	if err != nil {
		return nil, err
	}
	if strings.EqualFold(r.Name, caller.Root) {
		return nil, errLocalOperator
	}
	life := time.Duration(r.LifeMs) * time.Millisecond
	text, t, err := cm.Registrar.AddOperator(ctx, c.Actor(), r.Name, life, c.Subject().Teams...)
	if err != nil {
		return nil, err
	}
	return &apipb.AddOperatorResponse{Token: text, Info: removal.DescribeToken(t)}, nil
}

// Operators implements AdminServiceHandler.
func (cm *Manager) Operators(ctx context.Context, _ *apipb.OperatorsRequest) (*apipb.OperatorsResponse, error) {
	certs, err := cm.Storage.Certs(ctx, pki.Operator, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	out := &apipb.OperatorsResponse{}
	for _, c := range certs {
		out.Operators = append(out.Operators, certPB(c))
	}
	return out, nil
}

// RenewOperator implements AdminServiceHandler.
func (cm *Manager) RenewOperator(ctx context.Context, r *apipb.RenewOperatorRequest) (*apipb.RenewOperatorResponse, error) {
	c := caller.From(ctx)
	if c.Local {
		return nil, call.Errorf(call.Invalid, "root's certificate is renewed automatically")
	}
	if err := storage.TryBriefly(ctx, cm.Storage.CheckLease); err != nil { // A stop may be waiting behind this request.
		return nil, err
	}
	chain, err := cm.Registrar.Renew(ctx, enrol.Peer{Identity: c.Identity, Cert: c.Cert}, r.Csr)
	if err != nil {
		return nil, err
	}
	return &apipb.RenewOperatorResponse{Chain: chain}, nil
}

// RevokeCert implements AdminServiceHandler.
func (cm *Manager) RevokeCert(ctx context.Context, r *apipb.RevokeCertRequest) (*apipb.RevokeCertResponse, error) {
	return cm.Removals.RevokeCert(ctx, r)
}
