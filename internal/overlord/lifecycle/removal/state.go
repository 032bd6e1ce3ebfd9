package removal

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

// findMoves asks whether the offline machines of a removal have moved, and notes the answer in their plans.
func (rm *Remover) findMoves(ctx context.Context, certs *enrol.Removals) map[string]session.Move {
	members, _ := rm.Storage.Members(ctx) // The plan has just read the store.
	keys := make(map[string]string)
	for _, m := range certs.All {
		name := m.Identity.Name
		isOffline := rm.Fleet.Session(name) == nil
		if m.Err == nil && len(m.Certs) > 0 && isOffline && !rm.IsEphemeral(name) {
			keys[name] = cmp.Or(members[name].Fingerprint, m.Certs[0].Fingerprint)
		}
	}

	moves, err := rm.Routes.FindMoves(ctx, keys)
	if err != nil {
		rm.Log.Warn("cannot tell whether the offline machines have moved to another overlord, so their keys stay "+
			"valid elsewhere", "error", err)
	}
	for i := range certs.All {
		m := &certs.All[i]
		key := keys[m.Identity.Name]
		m.MayHaveMoved = err != nil && key != ""
		if _, hasMoved := moves[m.Identity.Name]; hasMoved {
			m.MovedKey = key
		}
	}
	return moves
}

// findKeysBelow returns, by name, the keys of those of some machines that the top can revoke for their sites. A site
// that is silent counts with its last report.
func (rm *Remover) findKeysBelow(ctx context.Context, names []string) map[string]string {
	keys := make(map[string]string)
	d := rm.Directory.Now()
	below := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return d.IsOwn(name) || d.Hosts.Has(name) || !isEnrolledBelow(d, pki.Identity{Role: pki.Minion, Name: name})
	})
	if rm.Parent != nil || len(below) == 0 {
		return keys
	}

	rm.Records.Refresh(ctx, d.ListSitesOf(below))
	d = rm.Directory.Last()
	for _, name := range below {
		if places := d.Find(name); len(places) > 0 && !d.Conflicts.Has(name) {
			keys[name] = d.FindKey(places[0])
		}
	}
	return keys
}

// readNameState collects what planRemoval needs, except for the move.
func (rm *Remover) readNameState(ctx context.Context, r removalRequest, m enrol.Removal) (s nameState, err error) {
	name := m.Identity.Name
	s.certs = m
	if s.work, err = rm.findDependentWork(ctx, r, m); err != nil {
		return s, err
	}
	if m.Identity.Role != pki.Operator {
		d := rm.Directory.Last()
		state, isMember := rm.Fleet.State(name)
		s.hasOtherRole = isMember && state.Sub != (m.Identity.Role == pki.Overlord)
		s.isBelow = m.KeyBelow == "" && isEnrolledBelow(d, m.Identity)
		s.isAwaited = d.Awaited.Has(name)
		isOnlyKept := d.HasKept(name) && !d.Names.Has(name)
		s.hasLeft = d.HasLeft(name) || isOnlyKept
		s.isRetired = rm.Directory.ReadClaims(d).IsRetired(name)
		s.groups = rm.groupsToLeave(ctx, name)
		s.labels = rm.Storage.Labels.Of(name)
	}
	if m.Err == nil && len(m.Certs) > 0 {
		return s, nil
	}

	former, err := rm.Storage.DB.CertsOf(ctx, string(m.Identity.Role), name)
	s.hadCerts = len(former) > 0
	if err != nil || m.Identity.Role == pki.Operator {
		return s, err
	}
	_, hasFacts, factsErr := storage.Found(rm.Storage.DB.Minion(ctx, name))
	_, hasNode, nodeErr := storage.Found(rm.Storage.DB.Node(ctx, name)) // The caller deletes it, and may have failed.
	s.hasRows = hasFacts || hasNode

	// A range may have machines that are about to enrol, so only a name that is given alone can be stray.
	isExplained := s.hadCerts || s.isBelow || s.isAwaited || s.hasLeft
	if r.isAlone && r.isRemoval && !isExplained && (hasFacts || rm.Storage.IsPinned(name)) {
		isTaken, err := rm.Routes.IsInTree(ctx, name)
		s.isStray = err == nil && !isTaken && rm.Directory.Last().Unheard.Len() == 0
	}
	return s, cmp.Or(factsErr, nodeErr)
}

// isEnrolledBelow reports whether a sub-overlord has a machine with a name. The certificate of an overlord at any level
// is the top's.
func isEnrolledBelow(d *directory.Directory, id pki.Identity) bool {
	return !d.Awaited.Has(id.Name) && slices.ContainsFunc(d.Find(id.Name), func(m directory.Machine) bool {
		isItself := m.IsOverlord && id.Role == pki.Overlord
		return m.Via != "" && !isItself
	})
}

// findDependentWork returns what stops with the certificates of a removal.
func (rm *Remover) findDependentWork(
	ctx context.Context, r removalRequest, m enrol.Removal,
) (out *apipb.RevokeCertResponse, err error) {
	name := m.Identity.Name
	out = new(apipb.RevokeCertResponse)
	if m.Err == nil {
		out = rm.affectedBy(ctx, m.Identity, m.Revocation)
	}
	if m.Identity.Role != pki.Operator {
		return out, nil
	}

	out.Rules = rm.Rules.SignedBy(name, m.Revocation)
	out.Schedules = rm.Schedules.SignedBy(name, m.Revocation)
	if len(m.OtherKeys) == 0 { // Some may be signed with a key that was revoked earlier.
		out.Jobs, err = rm.Jobs.OpenOf(ctx, name, r.isRemoval)
	}
	return out, err
}

// affectedBy returns the jobs, streams and machines that depend on the certificates of a revocation.
func (rm *Remover) affectedBy(ctx context.Context, id pki.Identity, v enrol.Revocation) *apipb.RevokeCertResponse {
	out := new(apipb.RevokeCertResponse)
	hit := func(cert *x509.Certificate) bool {
		return cert != nil && isOf(cert, id) && slices.ContainsFunc(v.Certs, func(c enrol.Cert) bool { return c.Fingerprint == pki.FingerprintOf(cert) })
	}
	for _, r := range rm.Jobs.Table.All() {
		through := id.Role != pki.Operator && len(v.OtherKeys) == 0 && r.NeedsPeer(id.Name)
		if hit(r.Signer) || through {
			out.Jobs = append(out.Jobs, r.Run.Plan.ID.String())
		}
		if through && stream.Opens(r.Run.Plan.Order.Method) {
			out.Streams++
		}
	}
	slices.Sort(out.Jobs)
	for _, r := range rm.Access.Shares.Requests() {
		if hit(r.Cert) && !r.Carrier && r != access.RequestFrom(ctx) {
			out.Streams++
		}
	}
	if id.Role == pki.Overlord {
		out.Machines = rm.Directory.Now().ListBelow(id.Name).String()
	}
	return out
}

// isOf tells apart two identities that share a key.
func isOf(cert *x509.Certificate, id pki.Identity) bool {
	owner, err := pki.IdentityOf(cert)
	return err == nil && owner == id
}

// groupsToLeave returns a machine's fixed groups. A node keeps its primary group, for its scripts.
func (rm *Remover) groupsToLeave(ctx context.Context, name string) []string {
	node, _ := rm.Storage.DB.Node(ctx, name) // most machines are not nodes
	return slices.DeleteFunc(rm.Storage.ListGroupsOf(name), func(group string) bool { return group == node.Group })
}
