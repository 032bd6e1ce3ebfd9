package renaming

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/input"
	"dominion/internal/text/nameset"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

// Rename answers session.rename. DESIGN.md has the steps.
func (rn *Renamer) Rename(ctx context.Context, s *session.Session, args []byte) (out session.RenewResult, _ error) {
	var in session.RenameArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return out, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	if err := rn.turn.Acquire(ctx, 1); err != nil {
		return out, err
	}
	defer rn.turn.Release(1)
	if in.Abandon {
		return out, rn.abandonRenamesOf(ctx, s)
	}
	if in.Done {
		return out, rn.followRenameBelow(ctx, s.Peer().Name, in.Job)
	}
	if !rn.Fleet.AllowRequest(s.Peer().Name, session.Renames, time.Now()) {
		return out, call.Errorf(call.Busy, "too many renames from this machine; try again in a few seconds")
	}

	r, asked, err := rn.findRenameOrder(s.Peer(), in.Job)
	if in.Local != nil {
		r, err = rn.readLocalRename(s.Peer(), in)
	}
	if err != nil {
		return out, err
	}
	for _, other := range rn.Storage.Renames() {
		if other.Job == r.Job && other.Stage != storage.RenameAllowed {
			return out, call.Errorf(call.Conflict, "a certificate was already issued for this order; "+
				"run the command again")
		}
	}
	if err := rn.abandonRenamesOf(ctx, s); err != nil {
		return out, err
	}
	if err := rn.checkRename(ctx, r, asked); err != nil {
		return out, err
	}
	if r.Peer != r.Old {
		return out, rn.Storage.AdvanceRename(ctx, r, storage.RenameAllowed)
	}
	r.OldKey = pki.FingerprintOf(s.PeerCert())
	out.Chain, err = rn.grantRename(ctx, r, in.CSR)
	return out, err
}

// findRenameOrder returns the rename that an open order demands of a peer, or of a machine below it.
func (rn *Renamer) findRenameOrder(peer pki.Identity, job string) (r storage.Rename, q policy.Request, _ error) {
	id, _ := call.ParseJobID(job) // No job has the zero id.
	for _, open := range rn.Jobs.Table.Of(id) {
		p := open.Run.Plan
		if p.Order.Method != session.OrderRename || !open.NeedsPeer(peer.Name) || open.Run.Cancelled() || open.Signer == nil {
			continue
		}
		if p.Order.Count != 1 {
			return r, q, call.Errorf(call.Invalid, "an order can rename only one machine")
		}
		signer, err := pki.IdentityOf(open.Signer)
		if _, revoked := rn.Access.IsRevoked(open.Signer); err != nil || revoked {
			break
		}
		r = storage.Rename{Job: id.String(), Operator: signer.Name, Old: p.Machines()[0], Peer: peer.Name, Above: p.Part}
		var args struct{ Name string }
		if err = json.Unmarshal(p.Args, &args); err == nil {
			r.New, err = input.Name(args.Name)
		}
		isOwn := r.Old == r.Peer
		if err == nil && isOwn == (peer.Role == pki.Minion) && !p.Order.Early(time.Now()) {
			q = p.PolicyRequest()
			q.Who = policy.SubjectOf(r.Operator, open.Signer)
			return r, q, nil
		}
	}
	return r, q, call.Errorf(call.Denied, "no running order renames this machine")
}

// readLocalRename returns a rename that an operator has ordered at a site. That site has judged it by the policies.
func (rn *Renamer) readLocalRename(peer pki.Identity, in session.RenameArgs) (storage.Rename, error) {
	id, invalid := call.ParseJobID(in.Job)
	for _, name := range []string{in.Local.Old, in.Local.New, in.Local.Operator} {
		if parsed, err := call.ParseName(name); err != nil || parsed != name || invalid != nil {
			return storage.Rename{}, call.Errorf(call.Invalid, "the request to rename a machine is malformed")
		}
	}

	d := rn.Directory.Now()
	isElsewhere := func(m directory.Machine) bool { return m.Branch() != peer.Name || m.IsOverlord }
	if places := d.Find(in.Local.Old); len(places) == 0 || slices.ContainsFunc(places, isElsewhere) {
		return storage.Rename{}, call.Errorf(call.Conflict, "overlord/%s does not have %s below %s alone; see there: "+
			"dominion status", rn.Config.Name, in.Local.Old, peer.Name)
	}
	return storage.Rename{
		Job: id.String(), Operator: in.Local.Operator, Old: in.Local.Old, New: in.Local.New, Peer: peer.Name,
	}, nil
}

// asksParent reports whether the overlords above must allow a rename. Those that send no copy keep no record.
func (rn *Renamer) asksParent(r storage.Rename) bool {
	return r.Above || rn.Directory.Last().Copy != nil
}

// checkRename asks this overlord, and all above it.
func (rn *Renamer) checkRename(ctx context.Context, r storage.Rename, asked policy.Request) error {
	p := rn.Access.Policy()
	if r.Above {
		p = rn.Access.OwnPolicy()
	}
	denied := p.CheckRename(asked, r.Old, r.New)
	if isLocalRoot := r.Operator == caller.Root && !r.Above; len(denied) > 0 && !isLocalRoot {
		rn.Access.AuditDenied(ctx, operatorOf(r), session.OrderRename, denied[0], "policy")
		return call.Errorf(call.Denied, "operator %q may not call %s on %s; it needs the right on both names",
			r.Operator, session.OrderRename, denied[0])
	}
	_, isNode, err := storage.Found(rn.Storage.DB.Node(ctx, r.New))
	if err != nil {
		return err
	}
	if isTaken, err := rn.Routes.IsInTree(ctx, r.New); err != nil {
		return err
	} else if isNode || isTaken {
		return call.Errorf(call.Conflict, "another machine or a node has the name %s", r.New)
	}
	claims := rn.Directory.ReadClaims(rn.Directory.Last())
	if (claims.HasLeft(r.New) || claims.IsRetired(r.New)) && rn.Storage.IsPinned(r.New) {
		return call.Errorf(call.Conflict, "%s still has the labels or groups of a former machine; first run: "+
			"dominion machines remove %[1]s", r.New)
	}
	var others []string
	for _, open := range rn.Jobs.Table.All() {
		if p := open.Run.Plan; p.Order.Job.String() != r.Job && !p.Read && open.Run.Pending(r.Old) {
			others = append(others, p.Order.Job.String())
		}
	}
	if len(others) > 0 {
		return call.Errorf(call.Conflict, "other orders still target the name %s; wait for them to finish, or "+
			"cancel them: %s",
			r.Old, strings.Join(others[:min(len(others), 5)], ", "))
	}
	if err := rn.Schedules.CheckRename(ctx, r.Old, r.New); err != nil || !rn.asksParent(r) {
		return err
	}

	ask := session.RenameArgs{Job: r.Job}
	if !r.Above {
		ask.Local = &session.LocalRename{Old: r.Old, New: r.New, Operator: r.Operator}
	}
	err = rn.Parent.Agent.Ask(ctx, session.MethodRename, ask, new(struct{}))
	if call.CodeOf(err) == call.NoSession {
		return call.Errorf(call.Unavailable, "a rename needs the top overlord, and overlord/%s is not connected to its "+
			"parent", rn.Config.Name)
	}
	return err
}

func operatorOf(r storage.Rename) caller.Caller {
	return caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: r.Operator}}
}

// grantRename returns the new certificate only after the new name has the groups, which may forbid something.
func (rn *Renamer) grantRename(ctx context.Context, r storage.Rename, csr []byte) ([][]byte, error) {
	req, err := pki.ParseRequest(csr)
	if err != nil || req.Identity != (pki.Identity{Role: pki.Minion, Name: r.New}) {
		return nil, call.Errorf(call.Invalid, "the certificate request is not for %s", r.New)
	}
	r.NewKey = pki.Fingerprint(req.PublicKey)
	if err := rn.Storage.AdvanceRename(ctx, r, storage.RenameGranted); err != nil {
		return nil, err
	}
	c := operatorOf(r)
	ask := enrol.Rename{Request: req, Former: r.Old, Actor: c.Actor()}
	chain, err := rn.Registrar.GrantRename(ctx, ask)
	if err == nil {
		err = rn.copyMemberships(ctx, r)
	}
	if old, _ := rn.Fleet.State(r.Old); err == nil && old.DialAddress != "" {
		if err = rn.Storage.SetDial(ctx, c, r.New, old.DialAddress); err == nil {
			err = rn.Fleet.SetDial(r.New, old.DialAddress)
		}
	}
	return chain, err
}

// copyMemberships gives the new name the groups, labels and maintenance of the old one.
func (rn *Renamer) copyMemberships(ctx context.Context, r storage.Rename) error {
	c, to := operatorOf(r), []string{r.New}
	for _, group := range nameset.Subtract(rn.Storage.ListGroupsOf(r.Old), rn.Storage.ListGroupsOf(r.New)) {
		if _, err := rn.Storage.SetGroup(ctx, c, group, to, apipb.SetGroupRequest_ADD); err != nil {
			return err
		}
	}
	labels := []storage.LabelChange{{Machines: to, Set: rn.Storage.Labels.Of(r.Old)}}
	if _, err := rn.Storage.ChangeLabels(ctx, c.Actor(), labels, false); err != nil {
		return err
	}
	return rn.Storage.CopyMaintenance(ctx, c.Actor(), r.Old, r.New)
}
