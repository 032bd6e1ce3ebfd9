package nodefile

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/provision/mac"
)

// join merges the entries of each node.
func (r *reader) join() {
	var nodes []*checked
	byName, byMAC := make(map[string]*checked), make(map[string]*checked)
	order := make(map[string]int)
	for i, f := range r.sources {
		order[f.name] = i
	}
	slices.SortStableFunc(r.entries, func(a, b checked) int { return order[a.file] - order[b.file] })
	for _, e := range r.entries {
		if e.Name == "" {
			e.Name = r.nameOf[cmp.Or(e.Cards[0].Addr, e.Addr)]
		}
		n := byName[e.Name]
		if e.Name == "" {
			n = byMAC[string(e.Cards[0].MAC)]
		}
		if n == nil {
			n = &checked{Node: Node{Name: e.Name, Origin: e.Origin, Fields: make(map[Field]string)}, optional: true}
			n.derivedFrom = e.derivedFrom
			nodes, byName[e.Name] = append(nodes, n), n
		}
		isOtherMachine := len(e.Cards) > 0 && len(n.Cards) > 0 && byMAC[string(e.Cards[0].MAC)] != n
		if isOtherMachine && n.derivedFrom != e.derivedFrom {
			r.failAt(e.Origin, "the label %.80q gives the name %s, which another entry has too (%s); rename one of "+
				"them", cmp.Or(e.derivedFrom, n.derivedFrom), n.Name, n.Origin)
		}
		had := len(n.Cards)
		if err := n.merge(e, byMAC); err != nil {
			r.failAt(e.Origin, "%v", err)
		}
		if had > 0 && len(n.Cards) > had && n.Name != "" {
			r.remark("entries with the same name were merged into one node with several MAC addresses", n.Name)
		}
	}
	for _, n := range nodes {
		if n.optional && len(n.Cards) == 0 {
			r.remark("left out, because the files have no MAC address", n.Name)
			continue
		}
		r.settleAddr(n)
		r.collectNotes(n.label(), n)
		r.list.Nodes = append(r.list.Nodes, n.Node)
	}
	r.writeNotes()
	if len(r.entries) == 0 && len(r.nameOf) > 0 && r.failures == 0 && len(r.list.Notes) == 0 {
		r.fail(0, "the file has IP addresses and names, but no MAC addresses; also specify a file such as /etc/ethers")
	}
}

// label returns the node's name, or else its first MAC address in the form of a name.
func (n *Node) label() string {
	if n.Name != "" {
		return n.Name
	}
	return strings.ReplaceAll(n.Cards[0].MAC.String(), ":", "-")
}

// merge adds an entry to a node. byMAC has the owner of each MAC address so far.
func (n *checked) merge(e checked, byMAC map[string]*checked) error {
	n.optional = n.optional && e.optional
	n.unread, n.remarks = append(n.unread, e.unread...), append(n.remarks, e.remarks...)
	for _, f := range slices.Sorted(maps.Keys(e.Fields)) {
		if had, ok := n.Fields[f]; ok && had != e.Fields[f] {
			return fmt.Errorf("%s has a different %s than in %s", n.Name, f, n.Origin)
		}
		n.Fields[f] = e.Fields[f]
	}
	if len(e.Cards) == 0 && e.Addr.IsValid() && n.Addr.IsValid() && n.Addr != e.Addr {
		if !e.optional {
			return fmt.Errorf("%s has a different IP address than in %s", n.Name, n.Origin)
		}
		n.remarks = append(n.remarks, moreAddrs)
	}
	if len(e.Cards) == 0 || len(n.Cards) == 0 && !mac.IsInfiniBand(e.Cards[0].MAC) {
		n.Addr = cmp.Or(n.Addr, e.Addr)
	}
	for _, c := range e.Cards {
		switch owner := byMAC[string(c.MAC)]; {
		case owner == nil && len(n.Cards) == maxCards:
			return fmt.Errorf("%s has more than %d MAC addresses", n.Name, maxCards)
		case owner == nil:
			n.Cards, byMAC[string(c.MAC)] = append(n.Cards, c), n
		case owner != n:
			return fmt.Errorf("the MAC address %s also belongs to %s in %s", c.MAC, cmp.Or(owner.Name, "the node"), owner.Origin)
		default:
			had := &n.Cards[slices.IndexFunc(n.Cards, func(o Card) bool { return slices.Equal(o.MAC, c.MAC) })]
			if had.Addr = cmp.Or(had.Addr, c.Addr); !c.Addr.IsValid() || had.Addr == c.Addr {
				continue
			}
			if !e.optional {
				return fmt.Errorf("the MAC address %s has two IP addresses, %s and %s", c.MAC, had.Addr, c.Addr)
			}
			n.remarks = append(n.remarks, moreAddrs) // a DHCP server may have one for each network
		}
	}
	return nil
}

// shareAddr sorts the cards, and gives the node's address to those that have none. Of the InfiniBand ports only
// one that is the first card gets it.
func (n *Node) shareAddr() {
	slices.SortStableFunc(n.Cards, func(a, b Card) int { return len(a.MAC) - len(b.MAC) })
	for i, c := range n.Cards {
		if !c.Addr.IsValid() && !c.apart && (i == 0 || !mac.IsInfiniBand(c.MAC)) {
			n.Cards[i].Addr = n.Addr
		}
	}
}

// settleAddr finds the node's address among the cards of the first card's kind. If these have none, they share
// the one that was given for the node's name.
func (r *reader) settleAddr(n *checked) {
	slices.SortStableFunc(n.Cards, func(a, b Card) int { return len(a.MAC) - len(b.MAC) })
	first := slices.IndexFunc(n.Cards, func(c Card) bool { return c.Addr.IsValid() && len(c.MAC) == len(n.Cards[0].MAC) })
	switch {
	case first < 0:
		n.Addr = cmp.Or(n.Addr, r.addrOf[n.Name])
		n.shareAddr()
	case !n.Addr.IsValid():
		n.Addr = n.Cards[first].Addr
	case !slices.ContainsFunc(n.Cards, func(c Card) bool { return c.Addr == n.Addr }):
		n.Addr, n.remarks = n.Cards[first].Addr, append(n.remarks, moreAddrs)
	}
	for i, c := range n.Cards { // the ports of a bond have one address, and no DHCP server takes that
		shared := slices.ContainsFunc(n.Cards[:i], func(o Card) bool { return o.Addr == c.Addr })
		if shared && c.Addr.IsValid() && n.optional && mac.IsInfiniBand(c.MAC) {
			n.Cards[i].Addr = netip.Addr{}
			n.remarks = append(n.remarks, "an InfiniBand port cannot share an address, so only the first card keeps it")
		}
	}
	if n.Addr.IsValid() {
		n.remarks = slices.DeleteFunc(n.remarks, func(text string) bool { return text == noAddrOfName })
	}
	for i, text := range n.remarks {
		if text == noAddrOfName {
			n.remarks[i] = noHostsFile
		}
	}
}

// noAddrOfName marks an entry whose program looks up the node's name. It becomes noHostsFile unless another
// entry has the address.
const noAddrOfName = "looks up its name"
