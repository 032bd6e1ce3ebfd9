package confddata

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/text/owners"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/cluster"
)

// Show implements ClusterServiceHandler.
func (k *Keeper) Show(context.Context, *apipb.ClusterShowRequest) (*apipb.ClusterShowResponse, error) {
	v, out := k.current(), &apipb.ClusterShowResponse{TimeMs: apipb.Millis(time.Now())}
	if p := k.problem.Load(); p != nil {
		out.Problem = *p
	}
	if v == nil {
		return out, nil
	}
	d := v.doc
	out.Exists, out.Name, out.Uuid, out.Serial, out.MadeMs, out.Key = true, d.Name(), d.UUID(), v.serial, apipb.Millis(v.made), len(v.key) > 0
	out.Master, out.MasterAddress = d.Master(), d.Address()
	instances, disks := d.Count()
	out.Instances, out.Disks = uint64(instances), uint64(disks)
	for _, n := range d.Nodes() {
		pb := &apipb.ClusterNode{Name: n.Name, Primary: n.Primary, Secondary: n.Secondary, Role: string(n.Role), Learnt: n.Learnt, Candidate: n.Candidate}
		if m, ok := k.Fleet.State(strings.ToLower(n.Name)); ok {
			pb.Enrolled, pb.Connected = true, m.Session != nil
		}
		out.Nodes = append(out.Nodes, pb)
	}
	states := k.candidates.states(v)
	for _, name := range v.candidates {
		out.Candidates = append(out.Candidates, k.candidatePB(name, states))
	}
	return out, nil
}

// candidatePB describes one candidate for the API.
func (k *Keeper) candidatePB(name string, states map[string]candidateState) *apipb.ClusterCandidate {
	pb := &apipb.ClusterCandidate{Name: name, State: "away"}
	if s, ok := states[name]; ok {
		pb.State, pb.Serial, pb.MadeMs, pb.HeardMs, pb.Reason, pb.Listen = s.state, s.serial, apipb.Millis(s.made), apipb.Millis(s.heard), truncate.Bytes(s.reason, 1000), s.listen
	}
	if pb.Reason == "" && pb.State == "away" {
		switch m, ok := k.Fleet.State(name); {
		case !ok:
			pb.Reason = "not enrolled"
		case m.Session == nil:
			pb.Reason = m.Reason
		}
	}
	return pb
}

// edit applies an operator's changes to nodes or instances. With begin it may create the cluster.
func (k *Keeper) edit(ctx context.Context, begin bool, subject, detail string, do ...cluster.Change) (*apipb.ClusterChanged, error) {
	c, err := k.access.Admit(ctx, policy.ClusterSet, subject)
	if err != nil {
		return nil, err
	}
	return k.applyPB(ctx, change{
		actor: c.Actor(), action: policy.ClusterSet.Name, subject: subject, detail: detail,
		make: func(v *version) (*cluster.Document, error) {
			changes := append([]cluster.Change{k.inventory()}, do...)
			if v != nil {
				return v.doc.Apply(time.Now(), changes...)
			}
			if !begin {
				return nil, errNoCluster()
			}
			return cluster.New(k.Config.Name, time.Now()).Apply(time.Now(), changes...)
		},
	})
}

func (k *Keeper) applyPB(ctx context.Context, c change) (*apipb.ClusterChanged, error) {
	v, changed, err := k.apply(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &apipb.ClusterChanged{Changed: changed}
	if v != nil {
		out.Serial = v.serial
		if v.doc.Master() == "" && len(v.candidates) > 0 {
			out.Note = "there is no master, so candidates answer queries for the master and for roles with an error; set one with: dominion cluster set-master NODE"
		}
	}
	return out, nil
}

// checkOwners refuses a change that names a site's machine, unless this overlord's cluster has a node of that name.
func (k *Keeper) checkOwners(ctx context.Context, nodes []string, spell owners.Spell) error {
	var missing []string
	v := k.current()
	for _, name := range nodes {
		if v != nil {
			if _, err := v.doc.Node(name); call.CodeOf(err) != call.NotFound {
				continue
			}
		}
		missing = append(missing, strings.ToLower(name))
	}

	lines := k.Directory.Now().FindOwners(caller.ViewOf(ctx), missing).Describe("the cluster data", spell)
	if len(lines) == 0 {
		return nil
	}
	const caution = "a cluster covers the machines of one overlord, so a site's cluster is separate from this one"
	return owners.Refuse(slices.Insert(lines, 0, caution)...)
}

// SetMaster implements ClusterServiceHandler.
func (k *Keeper) SetMaster(ctx context.Context, r *apipb.ClusterSetMasterRequest) (*apipb.ClusterChanged, error) {
	if err := k.checkOwners(ctx, []string{r.Node}, owners.SpellWith("cluster set-master")); err != nil {
		return nil, err
	}
	return k.edit(ctx, true, r.Node, "master "+r.Node, cluster.SetMaster(r.Node))
}

// SetCandidates implements ClusterServiceHandler.
func (k *Keeper) SetCandidates(ctx context.Context, r *apipb.ClusterSetCandidatesRequest) (*apipb.ClusterChanged, error) {
	names := r.Nodes
	if len(names) == 0 || len(names) > cluster.MaxCandidates {
		return nil, call.Errorf(call.Invalid, "the request has %d nodes; specify between 1 and %d",
			len(names), cluster.MaxCandidates)
	}
	verb := "cluster candidate add "
	if r.Remove {
		verb = "cluster candidate remove "
	}
	spell := func(machines []string) string { return verb + strings.Join(machines, " ") }
	if err := k.checkOwners(ctx, names, spell); err != nil {
		return nil, err
	}

	subject := strings.Join(names, ",")
	if r.Remove {
		return k.edit(ctx, false, subject, "no candidates any more: "+subject, cluster.RemoveCandidates(names...))
	}
	return k.edit(ctx, true, subject, "candidates: "+subject, cluster.AddCandidates(names...))
}

// SetNode implements ClusterServiceHandler.
func (k *Keeper) SetNode(ctx context.Context, r *apipb.ClusterSetNodeRequest) (*apipb.ClusterChanged, error) {
	c := cluster.NodeChange{Primary: r.Primary, Secondary: r.Secondary}
	detail := "node " + r.Node
	var flags []string
	for _, f := range []struct {
		name  string
		value *string
	}{{"primary", c.Primary}, {"secondary", c.Secondary}, {"role", r.Role}} {
		if f.value != nil {
			detail += fmt.Sprintf(", %s %q", f.name, truncate.Bytes(*f.value, 100))
			flags = append(flags, "--"+f.name, *f.value)
		}
	}
	if err := k.checkOwners(ctx, []string{r.Node}, owners.SpellWith("cluster node set", flags...)); err != nil {
		return nil, err
	}
	if r.Role != nil {
		c.Role = new(cluster.Role(*r.Role))
	}
	do := []cluster.Change{cluster.SetNode(r.Node, c)}
	if c.Primary != nil && *c.Primary == cluster.Auto {
		do = append(do, k.inventory()) // apply the machine's own address at once
	}
	return k.edit(ctx, false, r.Node, detail, do...)
}

// RemoveNode implements ClusterServiceHandler. It refuses enrolled machines, which would reappear.
func (k *Keeper) RemoveNode(ctx context.Context, r *apipb.ClusterRemoveNodeRequest) (*apipb.ClusterChanged, error) {
	if v := k.current(); v != nil {
		if n, err := v.doc.Node(r.Node); err == nil {
			if _, ok := k.Fleet.State(strings.ToLower(n.Name)); ok {
				return nil, call.Errorf(call.Conflict, "cannot remove node %s, because enrolled machines are always "+
					"nodes; take it out of use with: dominion cluster node set %[1]s --role offline", n.Name)
			}
		}
	}
	if err := k.checkOwners(ctx, []string{r.Node}, owners.SpellWith("cluster node remove")); err != nil {
		return nil, err
	}
	return k.edit(ctx, false, r.Node, "node removed: "+r.Node, cluster.RemoveNode(r.Node))
}
