package nodes

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/provision/mac"
	"dominion/target"
)

// perceusRule is the line below a table's header.
const perceusRule = "-------------------------------------------------------------------------------"

// perceusNobody is shown for an empty value.
const perceusNobody = "(undefined)"

func (p *perceus) nodeVerbs() []perceusVerb {
	view := func(name, doc string, show func([]*apipb.Node) error) perceusVerb {
		return perceusVerb{name, doc, func(ctx context.Context, words []string) error { return p.view(ctx, words, p.pickNodes, show) }, true}
	}
	return []perceusVerb{
		{"add", "Import a new node into the DB", p.nodeAdd, false},
		{"delete", "Delete a node or set of nodes", func(ctx context.Context, words []string) error { return p.remove(ctx, words, p.pickNodes) }, true},
		view("list", "List the configured nodes", p.showNames),
		{"replace", "Replace an old node with a new (already configured) node", p.nodeReplace, true},
		{"set", "Set a node configuration entry", func(ctx context.Context, words []string) error { return p.set(ctx, words, p.pickNodes) }, false},
		view("show", "Dump the node configuration", p.showFields),
		view("status", "Current status of node provisioning", p.showStatus),
		view("summary", "General configuration summary", p.showSummary),
	}
}

func (p *perceus) groupVerbs() []perceusVerb {
	view := func(name, doc string, show func([]*apipb.Node) error) perceusVerb {
		return perceusVerb{name, doc, func(ctx context.Context, words []string) error { return p.view(ctx, words, p.pickGroups, show) }, false}
	}
	return []perceusVerb{
		{"delete", "Delete all nodes associated in a group(s)", func(ctx context.Context, words []string) error { return p.remove(ctx, words, p.pickGroups) }, false},
		{"list", "List the known groups", p.groupList, false},
		{"nodelist", "List nodes part of a group", p.groupNodes, false},
		{"set", "Set a node configuration entry", func(ctx context.Context, words []string) error { return p.set(ctx, words, p.pickGroups) }, false},
		view("status", "Current status of nodes provisioning", p.showStatus),
		view("show", "Dump the node configuration", p.showFields),
		view("summary", "General configuration summary", p.showSummary),
	}
}

// picker selects nodes by a command's words, and counts the names that match no node. If all is set, it
// may select every node when there are no words.
type picker func(nodes []*apipb.Node, words []string, all bool) (picked []*apipb.Node, missing int, err error)

func hasMAC(n *apipb.Node, id string) bool {
	return n.GetHwaddr() == id || slices.Contains(n.GetOtherMacs(), id)
}

// firstMAC reads a node ID. For another card of a node, it returns the node's first MAC address.
func firstMAC(nodes []*apipb.Node, word string) string {
	id := nodeIDOf(word)
	if i := slices.IndexFunc(nodes, func(n *apipb.Node) bool { return hasMAC(n, id) }); i >= 0 {
		return nodes[i].GetHwaddr()
	}
	return id
}

// pickNodes selects by name or, with -i, by MAC address.
func (p *perceus) pickNodes(nodes []*apipb.Node, words []string, all bool) ([]*apipb.Node, int, error) {
	if all && len(words) == 0 {
		return nodes, 0, nil
	}
	name := (*apipb.Node).GetName
	if p.nodeID {
		name = (*apipb.Node).GetHwaddr
	}
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = name(n)
	}
	var found, missing []string
	var err error
	if !p.nodeID {
		if found, missing, err = perceusMatch(names, words); err != nil {
			return nil, 0, err
		}
	}
	for _, w := range words {
		switch w = firstMAC(nodes, w); {
		case !p.nodeID:
		case slices.Contains(names, w):
			found = append(found, w)
		default:
			missing = append(missing, w)
		}
	}
	for _, m := range missing {
		p.warn("Requested node '%s' does not exist!", m)
	}
	picked := make(map[string]bool, len(found))
	for _, f := range found {
		picked[f] = true
	}
	var out []*apipb.Node
	for _, n := range nodes {
		if picked[name(n)] {
			out = append(out, n)
		}
	}
	return out, len(missing), nil
}

// nodeIDOf formats a MAC address as the overlord does. Any other word stays, in upper case.
func nodeIDOf(word string) string {
	if hw, err := mac.Parse(word); err == nil {
		word = hw.String()
	}
	return strings.ToUpper(word)
}

// pickGroups chooses by the exact name of the primary group.
func (p *perceus) pickGroups(nodes []*apipb.Node, words []string, _ bool) ([]*apipb.Node, int, error) {
	var out []*apipb.Node
	for _, n := range nodes {
		if slices.Contains(words, n.GetGroup()) {
			out = append(out, n)
		}
	}
	return out, 0, nil
}

// byGroup sorts nodes by primary group, then name.
func byGroup(nodes []*apipb.Node) {
	slices.SortStableFunc(nodes, func(a, b *apipb.Node) int {
		return cmp.Or(strings.Compare(a.GetGroup(), b.GetGroup()), strings.Compare(a.GetName(), b.GetName()))
	})
}

// noNodesFound ends a command whose words match no node.
func (p *perceus) noNodesFound() error {
	p.warn("No nodes found")
	return cli.QuietExit(cli.ExitNoMatch)
}

// incompleteIfMissing returns exit status 3 if some of a command's words matched no node.
func incompleteIfMissing(missing int) error {
	if missing == 0 {
		return nil
	}
	return cli.QuietExit(cli.ExitIncomplete)
}

// view shows the nodes that words name.
func (p *perceus) view(ctx context.Context, words []string, pick picker, show func([]*apipb.Node) error) error {
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	nodes, missing, err := pick(all.GetNodes(), words, true)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		return p.noNodesFound()
	}
	if err := show(nodes); err != nil {
		return err
	}
	return incompleteIfMissing(missing)
}

func (p *perceus) showNames(nodes []*apipb.Node) error {
	for _, n := range nodes {
		name := n.GetName()
		if p.nodeID {
			name = n.GetHwaddr()
		}
		if err := p.a.Text("%s\n", name); err != nil {
			return err
		}
	}
	return nil
}

// head prints a table's header.
func (p *perceus) head(text string) error {
	return errors.Join(p.info("%s", text), p.info("%s", perceusRule))
}

func (p *perceus) showStatus(nodes []*apipb.Node) error {
	byGroup(nodes)
	err := p.head("HostName             Status         IP Address             Last Contact")
	now := time.Now()
	for _, n := range nodes {
		contact := perceusNobody
		if n.GetContactMs() != 0 {
			contact = clockText(now.Sub(time.UnixMilli(n.GetContactMs())))
		}
		err = errors.Join(err, p.a.Text("%-20.20s %-14.14s %-22.22s %-17.17s\n",
			n.GetName(), cmp.Or(n.GetState(), perceusNobody), cmp.Or(n.GetAddress(), perceusNobody), contact))
	}
	for _, n := range nodes {
		if n.GetApprovedMs() == 0 {
			p.warn("node '%s' is waiting for approval and cannot boot; approve it with: dominion node approve %[1]s",
				n.GetName())
		}
	}
	return err
}

// clockText formats a duration as HH:MM:SS.
func clockText(d time.Duration) string {
	if d < 0 {
		d = 0 // the overlord's clock is ahead
	}
	s := int64(d.Seconds())
	return fmt.Sprintf("%02d:%02d:%02d", s/3600, s/60%60, s%60)
}

func (p *perceus) showSummary(nodes []*apipb.Node) error {
	byGroup(nodes)
	err := p.head("HostName             GroupName    Enabled   Vnfs")
	for _, n := range nodes {
		enabled := "no"
		if n.GetEnabled() {
			enabled = "yes"
		}
		err = errors.Join(err, p.a.Text("%-20.20s %-16.16s %-3.3s   %s\n",
			n.GetName(), cmp.Or(n.GetGroup(), perceusNobody), enabled, cmp.Or(n.GetVnfs(), perceusNobody)))
	}
	return err
}

func (p *perceus) showFields(nodes []*apipb.Node) error {
	byGroup(nodes)
	for _, n := range nodes {
		if err := p.a.Text("%s: nodeid=%s\n", n.GetName(), n.GetHwaddr()); err != nil {
			return err
		}
		for _, f := range perceusFields(n) {
			if err := p.a.Text("%s: %s=%s\n", n.GetName(), f[0], ui.EscapeLine(f[1])); err != nil {
				return err
			}
		}
	}
	return nil
}

// perceusFields returns a node's fields as Perceus stored them: 0 as an empty string, an IPv4 address as
// one number, a time in Unix seconds.
func perceusFields(n *apipb.Node) [][2]string {
	enabled, debug, contact, addr := "", "", "", n.GetAddress()
	if n.GetEnabled() {
		enabled = "1"
	}
	if n.GetDebug() != 0 {
		debug = strconv.FormatUint(uint64(n.GetDebug()), 10)
	}
	if n.GetContactMs() != 0 {
		contact = strconv.FormatInt(n.GetContactMs()/1000, 10)
	}
	if ip, err := netip.ParseAddr(addr); err == nil && ip.Is4() {
		addr = strconv.FormatUint(uint64(binary.BigEndian.Uint32(ip.AsSlice())), 10)
	}
	return [][2]string{
		{"debug", debug},
		{"desc", n.GetDescription()},
		{"enabled", enabled},
		{"group", n.GetGroup()},
		{"hostname", n.GetName()},
		{"hwaddr", ""}, // Perceus never set it
		{"ipaddr", addr},
		{"lastcontact", contact},
		{"status", n.GetState()},
		{"vnfs", n.GetVnfs()},
	}
}

// perceusRows formats the nodes that a confirmation prompt lists.
func perceusRows(nodes []*apipb.Node) []string {
	out := make([]string, len(nodes))
	for i, n := range nodes {
		out[i] = fmt.Sprintf("%-20s %-20s %s", n.GetName(), cmp.Or(n.GetGroup(), perceusNobody), n.GetHwaddr())
	}
	return out
}

// ask shows nodes and asks whether to go on.
func (p *perceus) ask(ctx context.Context, question string, nodes []*apipb.Node) (bool, error) {
	if err := p.head("   Hostname             Group                NodeID"); err != nil {
		return false, err
	}
	return p.confirm(ctx, question, perceusRows(nodes))
}

func (p *perceus) nodeAdd(ctx context.Context, words []string) error {
	if len(words) == 0 || len(words) > 2 {
		return cli.Usagef("USAGE: perceus node add [NODE ID] (node name)")
	}
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	req := &apipb.AddNodeRequest{Hwaddr: firstMAC(all.GetNodes(), words[0])}
	if len(words) == 2 {
		req.Name = words[1]
	}
	for _, n := range all.GetNodes() {
		if n.GetHwaddr() == req.Hwaddr {
			p.fail("NodeID '%s' already exists as node '%s'", n.GetHwaddr(), n.GetName())
			return failedf("Node not added to database")
		}
	}
	resp, err := p.conn.Nodes.AddNode(ctx, req)
	if err != nil {
		code, text := cli.Verdict(cli.Ran(err))
		p.fail("%s", text)
		return cli.ExitWith(code, "Node not added to database")
	}
	if n := resp.GetNode(); n.GetBoot() == "local" {
		p.warn("'%s' is enrolled, so it boots from its disk; to provision it, run: perceus node set boot perceus %[1]s",
			n.GetName())
	}
	return p.info("Node '%s' has been added to Perceus", resp.GetNode().GetName())
}

// remove deletes the nodes that words name.
func (p *perceus) remove(ctx context.Context, words []string, pick picker) error {
	if slices.Contains(words, "") { // probably an unset variable; it would match every node without a group
		return cli.Usagef("an argument is empty; specify what to delete")
	}
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	nodes, missing, err := pick(all.GetNodes(), words, false)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		return p.noNodesFound()
	}
	byGroup(nodes)
	yes, err := p.ask(ctx, fmt.Sprintf("Are you sure you wish to delete %d nodes from Perceus?", len(nodes)), nodes)
	if err != nil || !yes {
		return err
	}
	resp, err := p.conn.Nodes.DeleteNodes(ctx, &apipb.DeleteNodesRequest{Target: expression(nodes)})
	if err != nil {
		return cli.NoNode(err)
	}
	if err := p.a.Text("'%d' nodes have been deleted\n", resp.GetCount()); err != nil {
		return err
	}
	return incompleteIfMissing(missing)
}

// expression returns a target for exactly these nodes.
func expression(nodes []*apipb.Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.GetName()
	}
	slices.Sort(names)
	return target.Fold(names)
}

func (p *perceus) nodeReplace(ctx context.Context, words []string) error {
	if len(words) != 2 {
		return cli.Usagef("USAGE: perceus node replace [old node] [new node]")
	}
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	find := func(word, what string) *apipb.Node {
		for _, n := range all.GetNodes() {
			if p.nodeID && hasMAC(n, nodeIDOf(word)) || !p.nodeID && strings.EqualFold(n.GetName(), word) {
				return n
			}
		}
		p.fail("Could not identify %s: %s", what, word)
		return nil
	}
	old, by := find(words[0], "node to replace"), find(words[1], "replacement node")
	if old == nil || by == nil {
		return cli.QuietExit(cli.ExitFailed)
	}
	yes, err := p.ask(ctx, fmt.Sprintf("Are you sure you wish to replace '%s' with '%s'?", words[0], words[1]), []*apipb.Node{old, by})
	if err != nil || !yes {
		return err
	}
	if _, err := p.conn.Nodes.ReplaceNode(ctx, &apipb.ReplaceNodeRequest{Name: old.GetName(), By: by.GetName()}); err != nil {
		return err
	}
	return p.info("Node '%s' has been replaced.", words[0])
}

// primaryGroups returns the sorted primary groups of nodes, and the members of each.
func primaryGroups(nodes []*apipb.Node) (names []string, of map[string][]string) {
	of = make(map[string][]string)
	for _, n := range nodes {
		of[n.GetGroup()] = append(of[n.GetGroup()], n.GetName())
	}
	for g := range of {
		names = append(names, g)
	}
	slices.Sort(names)
	return names, of
}

func (p *perceus) groupList(ctx context.Context, _ []string) error {
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	names, _ := primaryGroups(all.GetNodes())
	if names = slices.DeleteFunc(names, func(g string) bool { return g == "" }); len(names) == 0 {
		p.warn("No groups found")
		return cli.QuietExit(cli.ExitNoMatch)
	}
	return p.a.Text("%s\n", strings.Join(names, "\n"))
}

// groupNodes lists the nodes of all groups, or of those that are named.
func (p *perceus) groupNodes(ctx context.Context, words []string) error {
	all, err := p.nodes(ctx)
	if err != nil {
		return err
	}
	nodes := all.GetNodes()
	if len(words) > 0 {
		if nodes, _, err = p.pickGroups(nodes, words, false); err != nil {
			return err
		}
	}
	if len(nodes) == 0 {
		return p.noNodesFound()
	}
	names, of := primaryGroups(nodes)
	for _, g := range names {
		if err := p.a.Text("%s:\n   %s\n", cmp.Or(g, perceusNobody), strings.Join(of[g], "\n   ")); err != nil {
			return err
		}
	}
	return nil
}
