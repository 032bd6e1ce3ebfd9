package nodefile

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// iscHarmless has the statements of dhcpd.conf that have no bearing on booting.
const iscHarmless = `*authoritative *-lease-time* *lease-file-name pid-file-name log* ddns-* do-*-updates update-* range*
	use-host-decl-names get-lease-hostnames one-lease-per-client ping-* omapi-* local-* db-time-format server-identifier
	*_unknown-clients allow_known-clients *_client-updates *_duplicates *_declines *_leasequery allow_bootp match spawn lease
	set break option_space option_domain-* option_*-servers option_time-offset option_broadcast-address`

const inPool = " (in a pool)"

var (
	// iscToken matches a comment, a string, a sign or a word of dhcpd.conf.
	iscToken   = lazyregexp.New(`#[^\n]*|"(?:[^"\\]|\\.)*"|[{};"]|[^\s{};,="#]+`)
	iscInclude = lazyregexp.New(`#[^\n]*|(?i:include)\s*"([^"]*)"|"(?:[^"\\]|\\.)*"?`)
)

// iscScope is a block of dhcpd.conf.
type iscScope struct {
	parent *iscScope
	depth  int
	s      settings
	suffix string // for the keys of a block that holds only for some requests; the reader takes none of these
	host   *entry // of a host declaration
	file   string
}

// iscConfig collects the declarations of all files.
type iscConfig struct {
	top     *iscScope
	hosts   []*iscScope
	subnets map[netip.Prefix]*iscScope
	groups  map[string]*iscScope // those with a name
}

// isc reads the host declarations of dhcpd.conf, and of the files that it includes.
func (r *reader) isc(files []*source) {
	c := &iscConfig{
		top: &iscScope{s: make(settings)}, subnets: make(map[netip.Prefix]*iscScope), groups: make(map[string]*iscScope),
	}
	r.eachRoot(files, iscInclude(), func(f *source) { r.enter(f, func() { r.parseISC(c, c.top, f.text) }) })
	for _, h := range c.hosts {
		r.file = h.file
		r.addISCHost(c, h)
	}
}

// parseISC reads the statements of a file that begins in a scope.
func (r *reader) parseISC(c *iscConfig, outer *iscScope, text string) {
	var words []string // of the current statement
	scope, line, start := outer, 1, 1
	for at := iscToken().FindStringIndex(text); at != nil; at = iscToken().FindStringIndex(text) {
		token := text[at[0]:at[1]]
		line, text = line+strings.Count(text[:at[1]], "\n"), text[at[1]:]
		definesOption := len(words) > 2 && strings.EqualFold(words[0], "option") && strings.EqualFold(words[2], "code")
		switch {
		case token[0] == '#', definesOption && token != ";":
			continue
		case token == `"`, token == "}" && (scope == outer || len(words) > 0):
			r.fail(line, "a semicolon, a brace or a double quote is missing")
			return
		case token == "{":
			if scope = r.openISCScope(c, scope, start, words); !r.within(scope.depth, maxDepth) {
				return
			}
		case token == "}":
			scope = scope.parent
		case token == ";":
			if !definesOption {
				r.iscStatement(c, scope, start, words)
			}
		case token == ":" || strings.EqualFold(token, "default:"): // it ends the label of a case
		default:
			if len(words) == 0 {
				start = line
			}
			words = append(words, strings.Trim(token, `"`))
			continue
		}
		words = words[:0]
	}
	if scope != outer || len(words) > 0 {
		r.fail(line, "the file ends inside a declaration")
	}
}

// openISCScope returns the block that begins with the words.
func (r *reader) openISCScope(c *iscConfig, parent *iscScope, line int, words []string) *iscScope {
	scope := &iscScope{parent: parent, depth: parent.depth + 1, s: make(settings), file: r.file}
	switch kind := strings.ToLower(cmp.Or(words...)); {
	case kind == "host" && len(words) == 2:
		scope.host, c.hosts = &entry{line: line, name: words[1], optional: true}, append(c.hosts, scope)
	case kind == "subnet" && len(words) == 4:
		addr, _ := netip.ParseAddr(words[1]) // on a mistake the prefix is invalid, and has no address
		bits, _ := net.IPMask(net.ParseIP(words[3]).To4()).Size()
		c.subnets[netip.PrefixFrom(addr, bits).Masked()] = scope
	case kind == "group" && len(words) == 2:
		c.groups[words[1]] = scope
	case kind == "class", kind == "subclass":
		scope.s, scope.suffix = c.top.s, " (in a class)"
	case slices.Contains([]string{"group", "shared-network", "subnet6", "key", "zone", "failover", "lease"}, kind):
	case kind == "pool":
		scope.s, scope.suffix = parent.s, inPool
	default:
		scope.s, scope.suffix = parent.s, cmp.Or(parent.suffix, " (under a condition)")
	}
	return scope
}

// iscStatement stores one statement under its first word, or its first two.
func (r *reader) iscStatement(c *iscConfig, scope *iscScope, line int, words []string) {
	if len(words) == 0 {
		return
	}
	key, values := strings.ToLower(words[0]), words[1:]
	if len(values) > 0 && slices.Contains(strings.Fields("option hardware allow deny ignore not supersede"), key) {
		key, values = key+" "+strings.ToLower(values[0]), values[1:]
	}
	value := cmp.Or(strings.Join(values, "\n"), "yes")
	switch verb, object, _ := strings.Cut(key, " "); {
	case key == "include":
		if f := r.included(line, value); f != nil {
			r.enter(f, func() { r.parseISC(c, scope, f.text) })
		}
	case key == "subclass", scope.suffix == inPool && (verb == "allow" || verb == "deny"):
	case scope.suffix != "":
		if key != "allow booting" && len(r.leftovers(settings{key: value}, iscHarmless)) > 0 {
			scope.s[key+scope.suffix] = value
		}
	case object == "booting":
		scope.s[object] = verb
	default:
		scope.s[key] = value
	}
}

// addISCHost adds a host with the statements of its groups, of the subnet that has its address, and of the top.
func (r *reader) addISCHost(c *iscConfig, h *iscScope) {
	e, s := *h.host, maps.Clone(h.s)
	for _, key := range []string{"hardware ethernet", "hardware infiniband", "option dhcp-client-identifier", "uid"} {
		if s[key] != "" && (strings.HasPrefix(key, "hardware") || isMAC(s[key])) {
			e.cards = append(e.cards, rawCard{mac: s.take(key)})
		}
	}
	if s["option host-name"] == "host-decl-name" {
		delete(s, "option host-name")
	}
	if name := s["option host-name"]; name != "" && !strings.ContainsAny(name, "\n(") { // or else it is an expression
		e.name = s.take("option host-name")
	} else {
		r.deriveName(&e)
	}
	addrs := strings.Fields(s.take("fixed-address"))
	if e.addr = cmp.Or(addrs...); strings.Trim(e.addr, "0123456789.") != "" {
		e.addr = r.lookUp(&e, e.addr)
	}
	if len(addrs) > 1 {
		e.remarks = append(e.remarks, moreAddrs)
	}
	chains := []*iscScope{c.groups[s["group"]], h.parent}
	if chains[0] != nil {
		delete(s, "group")
	}
	addr, _ := netip.ParseAddr(e.addr) // without one there is no subnet
	for bits := addr.BitLen(); bits > 0; bits-- {
		chains = append(chains, c.subnets[netip.PrefixFrom(addr, bits).Masked()])
	}
	for _, scope := range chains {
		for ; scope != nil && scope != c.top; scope = scope.parent {
			r.inherit(s, scope.s)
		}
	}
	r.inherit(s, c.top.s)
	if verb := s.take("booting"); verb == "deny" || verb == "ignore" {
		e.set(Boot, "hold")
	}
	e.unread = r.leftovers(s, iscHarmless)
	r.add(e)
}
