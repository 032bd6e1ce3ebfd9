// Package provisioning connects package provision to the ports, the store and the API.
package provisioning

import (
	"cmp"
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/provision"
	"dominion/internal/provision/nodescript"
	"dominion/internal/store"
	"dominion/internal/sys/limit"
	"dominion/internal/text/input"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
	"dominion/target"
)

// Service provisions nodes, if the configuration enables that. It serves NodeService and NodeControlService.
type Service struct {
	*core.Core
	access  *access.Control
	targets *targets.Resolver
	files   *files.Service
	jobs    *jobs.Manager
	events  *eventstore.Keeper

	listAddresses func(reached string) []string // listAddresses is provision.Config.Overlords.

	above       *parentFiles        // idle without a parent
	prov        *provisioning       // nil: provisioning is off
	fileLookups limit.Slots[string] // of sub-overlords
	restore     restoreCache
}

// New returns a Service. Open prepares it.
func New(co *core.Core, ac *access.Control, tr *targets.Resolver, f *files.Service, jm *jobs.Manager, ek *eventstore.Keeper,
	listAddresses func(reached string) []string,
) *Service {
	ns := &Service{Core: co, access: ac, targets: tr, files: f, jobs: jm, events: ek, listAddresses: listAddresses}
	ns.above = newParentFiles(ns)
	ns.restore.now.Store(&restoreState{})
	co.Metrics.MustRegister(collector{ns})
	return ns
}

// resolve returns the nodes that an expression matches, all boot nonces, and the unknown names. The expression
// may also be a MAC address.
func (ns *Service) resolve(ctx context.Context, s *provision.Service, expr, exclude string) (nodes []provision.Node, boots map[string]provision.Nonce, unknown []string, err error) {
	all, boots, err := s.Nodes(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	names := listNames(all)
	if hw, err := provision.ParseHWAddr(expr); err == nil && !slices.Contains(names, input.Lower(expr)) {
		if i := slices.IndexFunc(all, func(n provision.Node) bool { return n.HasMAC(hw) }); i >= 0 {
			expr = names[i]
		} else if _, err := input.Name(expr); err != nil {
			return nil, nil, nil, errNoMatch(expr)
		}
	}
	matches, unknown, err := ns.match(ctx, names, expr, exclude)
	for _, i := range matches {
		nodes = append(nodes, all[i])
	}
	return nodes, boots, unknown, err
}

// match returns the indexes of the names that an expression matches, and its unknown names.
func (ns *Service) match(ctx context.Context, names []string, expr, exclude string) (matches []int, unknown []string, err error) {
	e, err := targets.ParseTarget(expr, exclude)
	if err != nil {
		return nil, nil, err
	}
	groups, err := ns.targets.FindGroups(ctx, targets.GroupQuery{
		Names: e.Groups(), Among: append([]string{}, ns.Fleet.Names()...),
	})
	if err != nil {
		return nil, nil, err
	}
	res, err := e.Resolve(target.Env{Known: names, Group: groups.Get})
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	certain, _ := groups.Resolve(e, res.Names) // It has just been resolved.
	res.Names = certain.In.List()

	at := make(map[string]int, len(names))
	for i, name := range names {
		at[name] = i
	}
	for _, name := range res.Names {
		if i, ok := at[name]; ok {
			matches = append(matches, i)
		}
	}
	return matches, res.Unknown, nil
}

func listNames(nodes []provision.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

func errNoMatch(expr string) error {
	return call.Errorf(call.NoMatch, "no node matches %q; list the nodes with: dominion node list", expr)
}

// names resolves the target of a change. It returns the nodes' names and, folded, the literal names that
// are unknown. It fails if both are empty.
func (ns *Service) names(ctx context.Context, s *provision.Service, expr string) (names []string, unknown string, err error) {
	nodes, _, missing, err := ns.resolve(ctx, s, expr, "")
	if err != nil {
		return nil, "", err
	}
	names = listNames(nodes)
	if len(names) == 0 && len(missing) == 0 {
		return nil, "", errNoMatch(expr)
	}
	return names, target.Fold(missing), nil
}

func nodePB(n provision.Node, boot provision.Nonce) *apipb.Node {
	return &apipb.Node{
		Name: n.Name, Hwaddr: n.HWAddr, Group: n.Group, Vnfs: n.VNFS, Enabled: n.Enabled, Debug: uint32(n.Debug),
		Boot:        string(n.DecideBoot()),
		Description: n.Description, CreatedMs: apipb.Millis(n.Created), Source: apipb.Address(n.Source), ApprovedMs: apipb.Millis(n.Approved), ApprovedBy: n.ApprovedBy,
		Address: apipb.Address(n.Addr), State: n.State, ContactMs: apipb.Millis(n.Contact), ScriptSha256: n.Script, Failure: n.Failure,
		Claim: apipb.Address(n.Claim), ClaimMs: apipb.Millis(n.ClaimAt), EndedState: n.Ended.State, EndedMs: apipb.Millis(n.Ended.At), EndedExit: uint32(n.Ended.Exit),
		EndedTookMs: uint64(n.Ended.Took.Milliseconds()), EndedDetail: n.Ended.Detail, BootUntilMs: apipb.Millis(boot.Expires), BootSource: apipb.Address(boot.Source),
		OtherMacs: n.OtherMACs, Ip: apipb.Address(n.IP), FailedBoots: uint32(n.Failures), FailedReason: n.FailureReason, Stopped: n.Stopped(), InstalledMs: apipb.Millis(n.Installed),
		Bmc: n.BMC.URL, BmcUser: n.BMC.User, BmcPin: n.BMC.Pin, BmcHasPassword: len(n.BMC.Password) > 0,
		CardIps: n.CardIPs,
	}
}

func nodesPB(nodes []provision.Node) []*apipb.Node {
	out := make([]*apipb.Node, len(nodes))
	for i, n := range nodes {
		out[i] = nodePB(n, provision.Nonce{})
	}
	return out
}

// Nodes implements NodeServiceHandler.
func (ns *Service) Nodes(ctx context.Context, r *apipb.NodesRequest) (*apipb.NodesResponse, error) {
	s, err := ns.service()
	if err != nil {
		return nil, err
	}
	expr := cmp.Or(r.Target, "*")
	nodes, boots, unknown, err := ns.resolve(ctx, s, expr, r.Exclude)
	if err != nil {
		return nil, err
	}
	c := ns.prov.cfg
	capsules, err := ns.prov.capsules()
	if err != nil {
		return nil, err
	}
	out := &apipb.NodesResponse{Unknown: target.Fold(unknown), Provision: &apipb.ProvisionInfo{
		Statedir: c.Statedir, Rules: cmp.Or(c.Rules, "documented"), OnFailure: c.OnFailure, Shell: c.Shell,
		Method: c.VNFS.Method, Master: c.VNFS.Master, Prefix: c.VNFS.Prefix, States: c.States, BootAddress: ns.prov.boot, Capsules: capsules, CapsulesAbove: ns.Parent != nil,
		ServesPerceus: c.LegacyListen != "",
	}}
	if err := nodescript.CheckEtc(c.Statedir, nodescript.EtcDir); err != nil {
		out.Provision.EtcProblem = err.Error()
	}
	booted, err := storage.MetaBooted.GetMany(ctx, ns.Storage.DB, listNames(nodes))
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		pb := nodePB(n, boots[n.Name])
		status := provision.Status{Booted: booted[n.Name], AgentBirth: ns.jobs.FindAgentBirth(n.Name)}
		pb.RunningVnfs, pb.Labels = status.FindRunning(), ns.listLabels(n.Name)
		out.Nodes = append(out.Nodes, pb)
	}
	return out, nil
}

// AddNode implements NodeServiceHandler.
func (ns *Service) AddNode(ctx context.Context, r *apipb.AddNodeRequest) (*apipb.AddNodeResponse, error) {
	if err := ns.checkOwner(ctx, r); err != nil {
		return nil, err
	}
	s, c, err := ns.admit(ctx, policy.NodeAdd, truncate.Bytes(r.Name+" "+r.Hwaddr, 300))
	if err != nil {
		return nil, err
	}
	n, err := s.Add(ctx, c.Actor(), provision.Spec{
		HWAddr: r.Hwaddr, Name: r.Name, Group: r.Group, VNFS: r.Vnfs, Enabled: r.Enabled == nil || *r.Enabled, Debug: int(r.Debug),
		Boot: provision.Boot(r.Boot),
	})
	if err != nil {
		return nil, err
	}
	return &apipb.AddNodeResponse{Node: nodePB(n, provision.Nonce{}), MissingVnfs: ns.missingCapsule(n.VNFS)}, nil
}

// admit returns the provisioning service and the caller, if the caller may perform action.
func (ns *Service) admit(ctx context.Context, action policy.Action, subject string) (*provision.Service, caller.Caller, error) {
	s, err := ns.service()
	if err != nil {
		return nil, caller.Caller{}, err
	}
	c, err := ns.access.Admit(ctx, action, subject)
	return s, c, err
}

// SetNodes implements NodeServiceHandler.
func (ns *Service) SetNodes(ctx context.Context, m *apipb.SetNodesRequest) (*apipb.SetNodesResponse, error) {
	change := settingsPB{m.Group, m.Vnfs, m.Boot, m.Description, m.Ip, m.Enabled, m.Debug, m.Bmc}.change()
	change.Confirmed = int(m.Confirmed)
	if m.Macs != nil {
		change.MACs = []string{*m.Macs}
	}
	s, c, err := ns.admit(ctx, policy.NodeSet, m.Target)
	for _, more := range []struct {
		needed bool
		action policy.Action
	}{
		{provision.Boot(m.GetBoot()) == provision.BootProvision, policy.NodeSetProvision},
		{m.Group != nil, policy.NodeSetGroup},
		{m.Macs != nil, policy.NodeSetMAC},
		{change.BMC != provision.BMCChange{}, policy.NodeSetBMC},
	} {
		if err == nil && more.needed {
			_, err = ns.access.Admit(ctx, more.action, m.Target)
		}
	}
	if err != nil {
		return nil, err
	}
	names, unknown, err := ns.names(ctx, s, m.Target)
	if err != nil {
		return nil, err
	}
	nodes, err := s.Set(ctx, c.Actor(), names, change)
	if err != nil {
		return nil, err
	}
	return &apipb.SetNodesResponse{Nodes: nodesPB(nodes), Unknown: unknown, MissingVnfs: ns.missingCapsule(m.GetVnfs())}, nil
}

// ApproveNodes implements NodeServiceHandler.
func (ns *Service) ApproveNodes(ctx context.Context, r *apipb.ApproveNodesRequest) (*apipb.ApproveNodesResponse, error) {
	s, c, err := ns.admit(ctx, policy.NodeApprove, r.Target)
	if err != nil {
		return nil, err
	}
	names, unknown, err := ns.names(ctx, s, r.Target)
	if err != nil {
		return nil, err
	}
	nodes, err := s.Approve(ctx, c.Actor(), names)
	if err != nil {
		return nil, err
	}
	return &apipb.ApproveNodesResponse{Nodes: nodesPB(nodes), Unknown: unknown}, nil
}

// DeleteNodes implements NodeServiceHandler.
func (ns *Service) DeleteNodes(ctx context.Context, r *apipb.DeleteNodesRequest) (*apipb.DeleteNodesResponse, error) {
	s, c, err := ns.admit(ctx, policy.NodeDelete, r.Target)
	if err != nil {
		return nil, err
	}
	names, unknown, err := ns.names(ctx, s, r.Target)
	if err != nil {
		return nil, err
	}
	nodes, err := s.Delete(store.Urgent(ctx), c.Actor(), names) // It is a part of removing a machine.
	if err != nil {
		return nil, err
	}
	gone := listNames(nodes)
	return &apipb.DeleteNodesResponse{Deleted: target.Fold(gone), Count: uint64(len(gone)), Unknown: unknown}, nil
}

// ReplaceNode implements NodeServiceHandler.
func (ns *Service) ReplaceNode(ctx context.Context, r *apipb.ReplaceNodeRequest) (*apipb.ReplaceNodeResponse, error) {
	s, c, err := ns.admit(ctx, policy.NodeReplace, r.Name)
	if err != nil {
		return nil, err
	}
	n, err := s.Replace(ctx, c.Actor(), r.Name, r.By)
	if err != nil {
		return nil, err
	}
	return &apipb.ReplaceNodeResponse{Node: nodePB(n, provision.Nonce{})}, nil
}
