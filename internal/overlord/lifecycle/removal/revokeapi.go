package removal

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/input"
	"dominion/internal/text/mask"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// RevokeCert answers the procedure of that name in dominion.v1.AdminService.
func (rm *Remover) RevokeCert(ctx context.Context, r *apipb.RevokeCertRequest) (*apipb.RevokeCertResponse, error) {
	role, asked := cmp.Or(pki.Role(r.Role), pki.Minion), cmp.Or(r.DryRunName, r.Name)
	name, err := input.Name(asked)
	if err != nil || !role.Valid() {
		return nil, call.Errorf(call.Invalid, "%q of role %q is not a valid identity", asked, role)
	}
	if role == pki.Minion && r.Forget && rm.isDeepOverlord(name) {
		role = pki.Overlord
	}
	id := pki.Identity{Role: role, Name: name}
	if _, err := rm.Access.Admit(ctx, policy.CertRevoke, id.String()); err != nil {
		return nil, err
	}

	request := removalRequest{
		role: role, names: []string{name}, serial: strings.ToLower(r.Serial), reason: mask.Text(r.Reason),
		isRemoval: r.Forget, isAlone: true, isDryRun: r.DryRunName != "",
	}
	var w *removal
	isStoreAway := rm.tryWithStore(ctx, rm.mayRevokeUnstored(request), func() error {
		w, err = rm.remove(ctx, request)
		return err
	})
	if isStoreAway {
		w, err = rm.revokeUnstored(ctx, rm.newRevocationNote(ctx, request), rm.Jobs.Table.All())
	}
	if err != nil {
		return nil, err
	}

	out, err := rm.describeAlone(ctx, w)
	if err != nil {
		return nil, err
	}
	return out, nil
}

// isDeepOverlord reports whether a name belongs to a sub-overlord below another one.
func (rm *Remover) isDeepOverlord(name string) bool {
	d := rm.Directory.Now()
	return !d.IsOwn(name) && d.ListOverlords().Has(name)
}

// describeAlone answers the request for one name.
func (rm *Remover) describeAlone(ctx context.Context, w *removal) (*apipb.RevokeCertResponse, error) {
	m := w.certs.All[0]
	p := w.plans[m.Identity.Name]
	if p.refusal != notRefused {
		return nil, rm.explainRefusal(ctx, w)
	}
	for _, other := range w.certs.All {
		switch {
		case !isVetoed(other):
		case other.Site == "":
			return nil, other.Err
		default:
			return nil, call.Errorf(call.Denied, "%s was revoked, but %s below it was not: %s",
				m.Identity, other.Identity, call.DetailOf(other.Err))
		}
	}
	if w.failure != nil {
		command := "machines remove"
		if w.role == pki.Operator {
			command = "operator remove"
		}
		return nil, call.Errorf(call.Failed, "%s is %s; to finish, run: dominion %s %[1]s",
			m.Identity.Name, describeFailure(w.failure), command)
	}

	out := w.describe()
	out.Serials = m.Serials()
	out.KeyAtSite = m.KeyBelow
	out.Removed = m.Removed
	out.Labels = p.effects.Labels
	out.Unrecorded = w.isUnrecorded
	return out, nil
}

func describeFailure(err error) string {
	return "locked out, but its groups, labels, facts or rules are not deleted yet: " + call.DetailOf(err)
}

// explainRefusal says why nothing of one name was revoked, and what to do.
func (rm *Remover) explainRefusal(ctx context.Context, w *removal) error {
	m := w.certs.All[0]
	name := m.Identity.Name
	view := caller.ViewOf(ctx)
	d := rm.Directory.Last()
	if m.Identity.Role == pki.Operator || len(view.Select(policy.Names, []string{name})) == 0 {
		return m.Err
	}

	if w.role == pki.Minion && d.ListOverlords().Has(name) {
		return call.Errorf(call.NotFound, "%s is a sub-overlord; to revoke it and its whole branch, run: "+
			"dominion cert revoke overlord/%[1]s%s", name, w.spellFlags())
	}
	if w.plans[name].refusal == refusedAwaited {
		return call.Errorf(call.NotFound, "%s has had no valid certificate since its site was rebuilt; "+
			"to stop waiting for it, run: dominion machines remove %[1]s", name)
	}

	owners := d.FindOwners(view, []string{name})
	for _, claim := range d.ListRefusedPlaces(name) {
		owners.Add(path.Base(claim.Via), name)
	}
	if len(owners) == 0 {
		return m.Err
	}
	lines := owners.Describe("the certificate", w.spellCommand)
	if w.isRemoval {
		return call.Errorf(call.NoMatch, "%s", strings.Join(lines, "\n"))
	}
	if rm.Parent == nil {
		for _, site := range owners.ListSites() {
			lines = append(lines, fmt.Sprintf("if %s cannot be reached or trusted, revoke it with its whole branch: "+
				"dominion cert revoke overlord/%[1]s", site))
		}
	}
	return call.Errorf(call.NotFound, "%s", strings.Join(lines, "\n"))
}

// spellCommand returns the request as a command for other machines.
func (r removalRequest) spellCommand(machines []string) string {
	command := "cert revoke "
	if r.isRemoval {
		command = "machines remove "
	}
	return command + shellword.Quote(target.Fold(machines)) + r.spellFlags()
}

func (r removalRequest) spellFlags() (flags string) {
	isDefault := r.reason == "" || (r.isRemoval && r.reason == "removed")
	if !isDefault {
		flags += " --reason " + shellword.Quote(r.reason)
	}
	if r.serial != "" {
		flags += " --serial " + shellword.Quote(r.serial)
	}
	if r.isDryRun && r.isAlone { // For a target, a dry run also precedes the confirmation.
		flags += " --dry-run"
	}
	return flags
}
