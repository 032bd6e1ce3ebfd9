package nodefile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/input"
	"dominion/internal/provision/mac"
	"dominion/internal/truncate"
	"dominion/target"
)

// entry is what one place in a file says about a node, as it is written there.
type entry struct {
	line   int
	name   string
	cards  []rawCard
	addr   string // of the node, if the format does not say which card has it
	fields map[Field]string
	// optional marks an entry of another program, which also lists switches and machines that never booted.
	// Without a MAC address it is left out.
	optional bool
}

type rawCard struct{ mac, addr string }

// set stores a field unless the value is empty.
func (e *entry) set(f Field, value string) {
	if value = strings.TrimSpace(value); value == "" {
		return
	}
	if e.fields == nil {
		e.fields = make(map[Field]string)
	}
	e.fields[f] = value
}

// setBMC stores the BMC of another program, if its address is a plain host.
func (e *entry) setBMC(scheme, host, user, password string) {
	if _, err := input.Name(host); err == nil {
		e.set(BMC, scheme+"://"+strings.TrimSpace(host))
		e.set(BMCUser, user)
		e.set(BMCPassword, password)
	}
}

// setImage stores the image of another program as a capsule's name, which allows fewer characters.
func (r *reader) setImage(e *entry, image string) {
	name := strings.TrimLeft(strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' {
			return c
		}
		return '-'
	}, image), ".-")
	if name != image {
		r.note(0, "the image %.80q becomes the capsule %s", image, name)
	}
	e.set(VNFS, name)
}

// checked is an entry whose values are valid.
type checked struct {
	Node
	optional bool
}

// maxCards limits the network cards of one node.
const maxCards = 64

// add checks an entry and keeps it.
func (r *reader) add(e entry) {
	if e.optional && len(e.cards) == 0 {
		if _, err := input.Name(e.name); err != nil {
			r.note(e.line, "%.80q has no MAC address, and is left out", e.name)
			return
		}
	}
	n, err := e.check()
	if err != nil {
		r.fail(e.line, "%v", err)
		return
	}
	n.Origin = r.at(e.line)
	r.entries = append(r.entries, checked{n, e.optional})
}

func (e *entry) check() (n Node, err error) {
	switch {
	case e.name == "" && len(e.cards) == 0:
		return n, errors.New("the entry has neither a name nor a MAC address")
	case len(e.cards) > maxCards:
		return n, fmt.Errorf("the entry has more than %d MAC addresses", maxCards)
	case e.name != "":
		if n.Name, err = input.Name(e.name); err != nil {
			return n, err
		}
	}
	if n.Addr, err = parseAddr(e.addr); err != nil {
		return n, err
	}
	for _, raw := range e.cards {
		var c Card
		if c.MAC, err = mac.ParseCard(raw.mac); err != nil {
			return n, err
		}
		if c.Addr, err = parseAddr(raw.addr); err != nil {
			return n, err
		}
		n.Cards = append(n.Cards, c)
	}
	n.Fields = make(map[Field]string, len(e.fields))
	for _, f := range slices.Sorted(maps.Keys(e.fields)) {
		if n.Fields[f], err = parseField(f, e.fields[f]); err != nil {
			return n, err
		}
	}
	return n, nil
}

// parseAddr reads an IPv4 address, perhaps with a prefix length. It returns zero for the empty text.
func parseAddr(s string) (netip.Addr, error) {
	text, _, _ := strings.Cut(strings.TrimSpace(s), "/")
	a, err := netip.ParseAddr(text)
	switch {
	case text == "" || a.IsUnspecified():
		return netip.Addr{}, nil
	case err != nil:
		return a, fmt.Errorf("%+.80q is not an IPv4 address such as 192.0.2.7", s)
	case !a.Is4():
		return a, fmt.Errorf("%.80q is IPv6, and network boot works over IPv4 only", s)
	}
	return a, nil
}

// parseField normalises a setting. The overlord checks the names of groups and capsules.
func parseField(f Field, value string) (string, error) {
	switch f {
	case Enabled:
		yes, err := input.Bool(value)
		if err != nil {
			return "", fmt.Errorf("enabled %.40q: %w", value, err)
		}
		return strconv.FormatBool(yes), nil
	case Debug:
		level, err := strconv.ParseUint(value, 10, 8)
		if err != nil || level > 9 {
			return "", fmt.Errorf("debug %.40q: use 0 to 9", value)
		}
		return strconv.FormatUint(level, 10), nil
	case Boot, Group:
		return strings.TrimPrefix(strings.ToLower(value), "@"), nil
	case BMC:
		if value != "" && !strings.Contains(value, "://") {
			return "ipmi://" + value, nil
		}
	}
	return value, nil
}

// join merges the entries of each node.
func (r *reader) join() {
	var nodes []*checked
	var repeated, skipped []string
	byName, byMAC := make(map[string]*checked), make(map[string]*checked)
	for _, e := range r.entries {
		if e.Name == "" {
			e.Name = r.nameOf[cmp.Or(e.Cards[0].Addr, e.Addr)]
		}
		n := byName[e.Name]
		if e.Name == "" {
			n = byMAC[string(e.Cards[0].MAC)]
		}
		if n == nil {
			n = &checked{Node{Name: e.Name, Origin: e.Origin, Fields: make(map[Field]string)}, true}
			nodes, byName[e.Name] = append(nodes, n), n
		}
		had := len(n.Cards)
		if err := n.merge(e, byMAC); err != nil {
			r.failAt(e.Origin, "%v", err)
		}
		if had > 0 && len(n.Cards) > had && n.Name != "" {
			repeated = append(repeated, n.Name)
		}
	}
	for _, n := range nodes {
		if n.optional && len(n.Cards) == 0 {
			skipped = append(skipped, n.Name)
			continue
		}
		n.placeAddr(r.addrOf[n.Name])
		r.list.Nodes = append(r.list.Nodes, n.Node)
	}
	r.noteNames("several entries with one name became one node with several MAC addresses", repeated)
	r.noteNames("left out, because the files have no MAC address", skipped)
	if len(r.entries) == 0 && len(r.nameOf) > 0 {
		r.fail(0, "it has IP addresses and names, but no MAC addresses; give a file like /etc/ethers as well")
	}
}

func (r *reader) noteNames(text string, names []string) {
	if slices.Sort(names); len(names) > 0 {
		r.list.Notes = append(r.list.Notes, text+": "+truncate.Bytes(target.Fold(slices.Compact(names)), 400))
	}
}

// merge adds an entry to a node. byMAC has the owner of each MAC address so far.
func (n *checked) merge(e checked, byMAC map[string]*checked) error {
	n.optional = n.optional && e.optional
	for _, f := range slices.Sorted(maps.Keys(e.Fields)) {
		if had, ok := n.Fields[f]; ok && had != e.Fields[f] {
			return fmt.Errorf("%s has another %s than in %s", n.Name, f, n.Origin)
		}
		n.Fields[f] = e.Fields[f]
	}
	if len(e.Cards) == 0 && e.Addr.IsValid() {
		if n.Addr.IsValid() && n.Addr != e.Addr {
			return fmt.Errorf("%s has another IP address than in %s", n.Name, n.Origin)
		}
		n.Addr = e.Addr
	}
	if len(e.Cards) > 0 {
		e.placeAddr(netip.Addr{})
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
			if had.Addr = cmp.Or(had.Addr, c.Addr); c.Addr.IsValid() && had.Addr != c.Addr {
				return fmt.Errorf("the MAC address %s has two IP addresses, %s and %s", c.MAC, had.Addr, c.Addr)
			}
		}
	}
	return nil
}

// placeAddr sorts the cards and settles the node's address. If no card has an address, the cards of the first
// card's kind share the node's, or else the fallback.
func (n *Node) placeAddr(fallback netip.Addr) {
	slices.SortStableFunc(n.Cards, func(a, b Card) int { return len(a.MAC) - len(b.MAC) })
	for _, c := range n.Cards {
		if c.Addr.IsValid() && len(c.MAC) == len(n.Cards[0].MAC) {
			n.Addr = c.Addr
			return
		}
	}
	n.Addr = cmp.Or(n.Addr, fallback)
	for i, c := range n.Cards {
		if i == 0 || !mac.IsInfiniBand(c.MAC) {
			n.Cards[i].Addr = n.Addr
		}
	}
}
