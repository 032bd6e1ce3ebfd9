package nodefile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/provision/bmc"
	"dominion/internal/provision/mac"
	"dominion/internal/text/input"
)

// entry is what one place in a file says about a node, as it is written there.
type entry struct {
	line   int
	name   string
	label  string // label is the file's own word for the entry, if name had to be derived from it.
	cards  []rawCard
	addr   string // of the node, if the format does not say which card has it
	fields map[Field]string
	// optional marks an entry of another program, which also lists switches and machines that never booted.
	// Without a MAC address it is left out.
	optional bool
	unread   []string // the keys that are not taken
	remarks  []string // for notes that end with the node's name
}

// rawCard is a Card as it is written.
type rawCard struct {
	mac, addr string
	apart     bool
	unsaid    bool
}

// The remarks of several readers.
const (
	noHostsFile = "the IP address depends on a host name lookup; also specify a file such as /etc/hosts that lists " +
		"the name"
	noLogin   = "the BMC user or password is missing from the files"
	moreAddrs = "only the first IP address of each network card is imported, and addresses without a card are skipped"
)

// lookUp returns the address of a host from the files like /etc/hosts. If they lack it, the entry gets a remark.
func (r *reader) lookUp(e *entry, host string) string {
	name, _ := input.Name(host) // no line has the empty name
	if addr := r.addrOf[name]; addr.IsValid() {
		return addr.String()
	}
	e.remarks = append(e.remarks, noHostsFile)
	return ""
}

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

// takeBMC moves a BMC from the settings of another program into the entry. port may be empty. If the address is
// not usable, the keys stay.
func (e *entry) takeBMC(s settings, scheme, port, hostKey, userKey, passwordKey string) bool {
	host := strings.TrimSpace(s[hostKey])
	if addr, err := netip.ParseAddr(host); err == nil && addr.IsUnspecified() {
		return false
	} else if port != "" {
		host = net.JoinHostPort(host, port)
	} else if addr.Is6() {
		host = "[" + host + "]"
	}
	if _, err := bmc.ParseAddress(scheme + "://" + host); err != nil {
		return false
	}
	delete(s, hostKey)
	e.set(BMC, scheme+"://"+host)
	e.set(BMCUser, s.take(userKey))
	e.set(BMCPassword, s.take(passwordKey))
	if e.fields[BMCUser] == "" || e.fields[BMCPassword] == "" {
		e.remarks = append(e.remarks, noLogin)
	}
	return true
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
		r.note(0, "the image name %.80q was converted to the capsule name %s", image, name)
	}
	e.set(VNFS, name)
}

// deriveName makes a machine name of an entry's name, for formats in which that is only a label.
func (r *reader) deriveName(e *entry) {
	if _, err := input.Name(e.name); err == nil || len(e.cards) == 0 {
		return
	}
	words := strings.FieldsFunc(strings.ToLower(e.name), func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < '0' || c > '9')
	})
	if len(words) > 0 {
		e.label = e.name
		e.name = strings.Join(words, "-")
		r.note(e.line, "the label %.80q is not a valid machine name, so the node is named %.80s", e.label, e.name)
	}
}

// checked is an entry whose values are valid.
type checked struct {
	Node
	file            string
	derivedFrom     string // derivedFrom is entry.label.
	optional        bool
	unread, remarks []string
}

// maxCards limits the network cards of one node.
const maxCards = 64

// add checks an entry and keeps it.
func (r *reader) add(e entry) {
	if e.optional && len(e.cards) == 0 {
		if _, err := input.Name(e.name); err != nil {
			r.note(e.line, "skipping %.80q, because it has no MAC address", cmp.Or(e.name, e.addr))
			return
		}
	}
	n, err := e.check()
	if err != nil {
		r.fail(e.line, "%v", err)
		return
	}
	n.Origin = r.at(e.line)
	r.entries = append(r.entries, checked{
		Node: n, file: r.file, derivedFrom: e.label, optional: e.optional, unread: e.unread, remarks: e.remarks,
	})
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
		c := Card{apart: raw.apart, Unsaid: raw.unsaid}
		if c.MAC, err = mac.ParseCard(raw.mac); err != nil {
			return n, err
		}
		if c.Addr, err = parseAddr(raw.addr); err != nil {
			return n, err
		}
		n.Cards = append(n.Cards, c)
	}
	n.shareAddr()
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
