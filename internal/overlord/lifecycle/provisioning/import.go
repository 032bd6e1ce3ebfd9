package provisioning

import (
	"context"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/provision"
	"dominion/internal/trust/policy"
)

// settingsPB has the fields that SetNodesRequest and NodeImport share.
type settingsPB struct {
	group, vnfs, boot, description, ip *string
	enabled                            *bool
	debug                              *uint32
	bmc                                *apipb.BMCChange
}

func (m settingsPB) change() provision.Change {
	c := provision.Change{IP: m.ip, Group: m.group, VNFS: m.vnfs, Enabled: m.enabled, Description: m.description}
	if m.debug != nil {
		c.Debug = new(int(*m.debug))
	}
	if m.boot != nil {
		c.Boot = new(provision.Boot(*m.boot))
	}
	if b := m.bmc; b != nil {
		c.BMC = provision.BMCChange{URL: b.Url, User: b.User, Password: b.Password, Pin: b.Pin}
	}
	return c
}

// ImportNodes implements NodeControlServiceHandler.
func (ns *Service) ImportNodes(ctx context.Context, r *apipb.ImportNodesRequest) (*apipb.ImportNodesResponse, error) {
	s, c, err := ns.admit(ctx, policy.NodeImport, "import")
	if err != nil {
		return nil, err
	}
	rows, capsules, hasBMC := make([]provision.ImportRow, len(r.Nodes)), make(map[string]bool), false
	for i, m := range r.Nodes {
		change := settingsPB{m.Group, m.Vnfs, m.Boot, m.Description, m.Ip, m.Enabled, m.Debug, m.Bmc}.change()
		if len(m.Macs) > 0 {
			change.MACs = slices.Concat(m.Macs, m.CardIps)
		}
		rows[i] = provision.ImportRow{Name: m.Name, Origin: m.Origin, Change: change, BootIfNew: m.BootIfNew}
		capsules[m.GetVnfs()], hasBMC = true, hasBMC || change.BMC != provision.BMCChange{}
	}
	if hasBMC {
		if _, err := ns.access.Admit(ctx, policy.NodeSetBMC, "import"); err != nil {
			return nil, err
		}
	}
	results, err := s.Import(ctx, c.Actor(), rows, r.DryRun, int(r.Confirmed))
	if err != nil {
		return nil, err
	}
	out := &apipb.ImportNodesResponse{}
	for _, one := range results {
		out.Nodes = append(out.Nodes, &apipb.ImportedNode{Node: nodePB(one.Node, provision.Nonce{}), Outcome: one.Outcome, Changes: one.Changes})
	}
	for _, name := range slices.Sorted(maps.Keys(capsules)) {
		if ns.missingCapsule(name) != "" {
			out.MissingVnfs = append(out.MissingVnfs, name)
		}
	}
	return out, nil
}
