package provision

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/truncate"
	"dominion/target"
)

// Spec describes a node that an operator adds. Such a node is approved at once.
type Spec struct {
	HWAddr  string // a list, as in Change.MACs
	Name    string // empty: the next free one
	Group   string // empty: none
	VNFS    string // empty: none
	Enabled bool
	Debug   int
	Boot    Boot // empty: BootProvision, or BootLocal for an enrolled machine
}

// maxAuditDetail limits the detail of an operator's audit record, in bytes.
const maxAuditDetail = 3000

// Nodes returns all nodes, sorted by name, and the boots in progress.
func (s *Service) Nodes(ctx context.Context) (nodes []Node, boots map[string]Nonce, err error) {
	boots = make(map[string]Nonce)
	err = s.cfg.Store.View(ctx, func(v View) error {
		if nodes, err = v.Nodes(); err != nil {
			return err
		}
		nonces, err := v.Nonces()
		for _, nonce := range nonces {
			if nonce.open(s.cfg.Now()) {
				boots[nonce.Node] = nonce
			}
		}
		return err
	})
	return nodes, boots, err
}

// Add creates an approved node. Codes: Invalid, Conflict, Busy.
func (s *Service) Add(ctx context.Context, actor string, spec Spec) (n Node, err error) {
	isAsked := spec.Boot == BootProvision
	spec.Boot = cmp.Or(spec.Boot, BootProvision)
	c := Change{MACs: []string{spec.HWAddr}, Group: &spec.Group, VNFS: &spec.VNFS, Debug: &spec.Debug, Boot: &spec.Boot}
	if err := c.check(); err != nil {
		return Node{}, err
	}
	if spec.Name != "" {
		if spec.Name, err = input.Name(spec.Name); err != nil {
			return Node{}, call.Errorf(call.Invalid, "%v", err)
		}
	}
	n = s.newNode(actor, spec.Name)
	if err := n.changeCards(c); err != nil {
		return Node{}, call.Errorf(call.Invalid, "%v", err)
	}
	n.Group, n.VNFS, n.Enabled, n.Debug, n.Boot = *c.Group, spec.VNFS, spec.Enabled, spec.Debug, *c.Boot
	err = s.cfg.Store.Update(ctx, func(tx Tx) error { return s.add(tx, actor, &n, isAsked) })
	return n, err
}

// newNode returns a node that an operator adds, without its MAC addresses.
func (s *Service) newNode(actor, name string) Node {
	now := s.cfg.Now()
	return Node{Name: name, Enabled: true, Boot: BootProvision, Created: now, Approved: now, ApprovedBy: actor}
}

func (s *Service) add(tx Tx, actor string, n *Node, isAsked bool) error {
	err := checkMACsFree(tx, "", n.MACs())
	if err == nil {
		err = checkIPsFree(tx, "", n.fixedIPs())
	}
	if err != nil {
		return err
	}
	if n.Name == "" {
		if n.Name, err = s.cfg.Names.next(tx); err != nil {
			return err
		}
	}
	old, ok, err := tx.Node(n.Name)
	if err == nil && ok {
		const text = "node %q already exists; add a network card with: dominion node set %[1]s mac=%s; " +
			"to move it to other hardware, see: dominion node replace --help"
		err = call.Errorf(call.Conflict, text, n.Name, strings.Join(append(old.MACs(), n.MACs()...), ","))
	}
	if err != nil {
		return err
	}
	if err := s.ensureRoom(tx, *n); err != nil {
		return err
	}
	if n.Boot == BootProvision {
		if err := armNode(tx, n, isAsked); err != nil {
			return err
		}
	}
	if err := tx.PutNode(*n); err != nil {
		return err
	}
	if n.Group != "" {
		if err := tx.Join(n.Group, n.Name); err != nil {
			return err
		}
	}
	detail := fmt.Sprintf("%s group=%s vnfs=%s enabled=%t debug=%d", strings.Join(n.MACs(), ","), n.Group, n.VNFS, n.Enabled, n.Debug)
	if n.Boot != BootProvision {
		detail += " boot=" + string(n.Boot)
	}
	if ips := n.fixedIPs(); len(ips) > 0 {
		detail += " ip=" + strings.Join(ips, ",")
	}
	return tx.Audit(&auditpb.Record{
		TimeMs: n.Created.UnixMilli(), Actor: actor, Action: "node.add", Subject: n.Name, Detail: detail,
	})
}

// changeNodes applies change to each named node, in one transaction with one audit record, and returns the changed
// nodes. change collects its edits of groups in g. Code: NotFound.
func (s *Service) changeNodes(ctx context.Context, actor, action, detail string, names []string, change func(tx Tx, n *Node, g *regrouping) (bool, error)) (out []Node, err error) {
	err = s.cfg.Store.Update(ctx, func(tx Tx) error {
		out = out[:0]
		var changed []string
		var g regrouping
		for _, name := range names {
			n, ok, err := tx.Node(name)
			if err == nil && !ok {
				err = errNoNode(name)
			}
			if err != nil {
				return err
			}
			yes, err := change(tx, &n, &g)
			if err != nil {
				return err
			}
			if yes {
				out, changed = append(out, n), append(changed, n.Name)
			}
		}
		if err := g.do(tx); err != nil || len(changed) == 0 {
			return err
		}
		return tx.Audit(&auditpb.Record{
			TimeMs: s.cfg.Now().UnixMilli(), Actor: actor, Action: action, Subject: truncate.Bytes(target.Fold(changed), 1000), Detail: truncate.Bytes(detail, maxAuditDetail),
		})
	})
	return out, err
}

func errNoNode(name string) error {
	return call.Errorf(call.NotFound, "no node %q; list the nodes with: dominion node list", name)
}

// Set changes nodes. A new boot mode, or the loss of a MAC address, ends a node's boot. Codes: Invalid, NotFound,
// Conflict.
func (s *Service) Set(ctx context.Context, actor string, names []string, c Change) ([]Node, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	if err := c.checkShared(len(names)); err != nil {
		return nil, err
	}
	var ended []string
	armed := make(map[string]bool) // The transaction may be repeated.
	out, err := s.changeNodes(ctx, actor, "node.set", c.String(), names, func(tx Tx, n *Node, g *regrouping) (bool, error) {
		before := *n
		err := s.apply(n, c, g)
		if err == nil && c.setsProvision() {
			err = armNode(tx, n, true)
		}
		if err == nil {
			err = checkMACsFree(tx, n.Name, c.MACs)
		}
		if err == nil && !slices.Equal(n.fixedIPs(), before.fixedIPs()) {
			err = checkIPsFree(tx, n.Name, n.fixedIPs())
		}
		if err != nil {
			return false, err
		}
		if endsBoot(&before, n) {
			ended = append(ended, n.Name)
		}
		if armsMachine(&before, n) {
			armed[n.Name] = true
		}
		if isLast := n.Name == names[len(names)-1]; isLast {
			if err := checkConfirmed(slices.Sorted(maps.Keys(armed)), len(names), c.Confirmed); err != nil {
				return false, err
			}
		}
		return true, save(tx, &before, n)
	})
	if err == nil {
		s.progress.forget(ended...)
	}
	return out, err
}

// regrouping collects changes of group membership. A group is read and written as a whole, so the changes
// for all nodes are applied together.
type regrouping struct {
	leave, join map[string][]string // by group
	gone        []string
}

// move moves a node from its old primary group to a new one.
func (g *regrouping) move(n *Node, to string) {
	if g.leave == nil {
		g.leave, g.join = make(map[string][]string), make(map[string][]string)
	}
	if n.Group != "" {
		g.leave[n.Group] = append(g.leave[n.Group], n.Name)
	}
	if n.Group = to; to != "" {
		g.join[to] = append(g.join[to], n.Name)
	}
}

// forget removes a deleted node from its groups, unless a machine of that name has enrolled.
func (g *regrouping) forget(tx Tx, name string) error {
	taken, err := tx.Taken(name)
	if err == nil && !taken {
		g.gone = append(g.gone, name)
	}
	return err
}

func (g *regrouping) do(tx Tx) error {
	for group, names := range g.leave {
		if err := tx.Leave(group, names...); err != nil {
			return err
		}
	}
	for group, names := range g.join {
		if err := tx.Join(group, names...); err != nil {
			return err
		}
	}
	if len(g.gone) == 0 {
		return nil
	}
	return tx.LeaveAll(g.gone...)
}

// Approve approves held nodes. If a second machine claimed a node's boot, Approve gives that boot to the
// next machine that asks. Code: NotFound.
func (s *Service) Approve(ctx context.Context, actor string, names []string) ([]Node, error) {
	return s.changeNodes(ctx, actor, "node.approve", "", names, func(tx Tx, n *Node, _ *regrouping) (bool, error) {
		if !n.held() && !n.Claim.IsValid() {
			return false, nil
		}
		if n.held() {
			n.Approved, n.ApprovedBy = s.cfg.Now(), actor
		}
		if n.Claim.IsValid() {
			n.Claim, n.ClaimAt = netip.Addr{}, time.Time{}
			if err := endBoot(tx, n.Name); err != nil {
				return false, err
			}
		}
		return true, tx.PutNode(*n)
	})
}

// Delete removes nodes, also from their groups. Machines that enrolled under their names are not affected,
// and stay in their groups. Code: NotFound.
func (s *Service) Delete(ctx context.Context, actor string, names []string) ([]Node, error) {
	out, err := s.changeNodes(ctx, actor, "node.delete", "", names, func(tx Tx, n *Node, g *regrouping) (bool, error) {
		return true, removeNode(tx, n, g)
	})
	if err == nil {
		s.progress.forget(names...)
	}
	return out, err
}

// removeNode deletes a node, and notes in g that it leaves its groups.
func removeNode(tx Tx, n *Node, g *regrouping) error {
	if err := g.forget(tx, n.Name); err != nil {
		return err
	}
	return deleteNode(tx, n)
}

// deleteNode deletes a node, and closes its event.
func deleteNode(tx Tx, n *Node) error {
	if n.Stopped() {
		if err := tx.Alarm(n.Name, false, "the node was removed"); err != nil {
			return err
		}
	}
	return tx.DeleteNode(n.Name)
}
