package nodefile

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/input"
	"dominion/internal/lazyregexp"
	"dominion/internal/provision/mac"
)

// hosts reads one machine on each line: MAC addresses, a name and an IP address, in any order. So it reads
// ethers(5). It also reads hosts(5), whose lines complete the entries of other files.
func (r *reader) hosts(text string) {
	var plain []int // lines without a MAC address
	before, line := len(r.entries), 0
	for l := range strings.Lines(text) {
		line++
		l, _, _ = strings.Cut(l, "#")
		words := input.List(strings.ReplaceAll(strings.ReplaceAll(l, ";", " "), `"`, " "))
		if len(words) == 0 || len(r.entries) == before && onlyHeaders(words) {
			continue
		}
		if addr, err := netip.ParseAddr(words[0]); err == nil && len(words) > 1 && !slices.ContainsFunc(words[1:], looksLikeMAC) && !isMAC(words[0]) {
			r.remember(addr, words[1:])
			plain = append(plain, line)
			continue
		}
		e, err := hostsEntry(words)
		if e.line = line; err != nil {
			r.fail(line, "%v", err)
			continue
		}
		r.add(e)
	}
	if len(r.entries) > before {
		for _, line := range plain {
			r.fail(line, "the line has no MAC address")
		}
	}
}

// onlyHeaders reports whether a line is like "MAC address  Name".
func onlyHeaders(words []string) bool {
	return !slices.ContainsFunc(words, func(w string) bool {
		return looksLikeMAC(w) || columnOf(w) == "" && !strings.EqualFold(w, "address")
	})
}

func isMAC(word string) bool {
	_, err := mac.ParseCard(word)
	return err == nil
}

// looksLikeMAC also accepts a mistyped address.
func looksLikeMAC(word string) bool {
	return isMAC(word) || strings.Contains(word, ":") && !isAddr(word)
}

func isAddr(word string) bool {
	text, _, _ := strings.Cut(word, "/")
	_, err := netip.ParseAddr(text)
	return err == nil
}

// remember keeps a line of hosts(5).
func (r *reader) remember(addr netip.Addr, names []string) {
	for _, word := range names {
		if name, err := input.Name(word); err == nil && addr.Is4() && !addr.IsLoopback() {
			r.addrOf[name], r.nameOf[addr] = cmp.Or(r.addrOf[name], addr), cmp.Or(r.nameOf[addr], name)
		}
	}
}

func hostsEntry(words []string) (e entry, err error) {
	var names, addrs, macs []string
	for _, w := range words {
		switch {
		case looksLikeMAC(w):
			macs = append(macs, w)
		case isAddr(w):
			addrs = append(addrs, w)
		default:
			names = append(names, w)
		}
	}
	switch last := len(macs) - 1; { // a name may look like an address
	case last < 0:
		_, err := mac.Parse(words[0])
		return e, err
	case len(names) == 0 && len(addrs) == 2:
		names, addrs = addrs[:1], addrs[1:]
	case len(names) == 0 && last > 0 && !strings.Contains(macs[last], ":"):
		names, macs = macs[last:], macs[:last]
	case len(names) == 2 && len(addrs) == 0 && strings.Trim(names[1], "0123456789.") == "":
		names, addrs = names[:1], names[1:] // mistyped; the check says so
	}
	if len(names) > 1 || len(addrs) > 1 {
		return e, errors.New("write MAC addresses, one name and perhaps one IP address; for more columns use CSV with a header")
	}
	for _, m := range macs {
		e.cards = append(e.cards, rawCard{mac: m})
	}
	e.name, e.addr = cmp.Or(names...), cmp.Or(addrs...)
	return e, nil
}

var (
	leaseTime = lazyregexp.New(`^(?i:[0-9]+[smhdw]?|infinite)$`)
	// nameOption matches the lines by which dhcp-config passes a name that dhcp-host would misread.
	nameOption = lazyregexp.New(`(?m)^dhcp-option(?:-force)?=tag:([^,\n]+),(?:12|option:hostname),"?([^"\n]+)`)
)

// dnsmasq reads the dhcp-host lines of dnsmasq.conf, or a dhcp-hostsfile.
func (r *reader) dnsmasq(text string) {
	bare := !dnsmasqMark().MatchString(text)
	tagged := make(map[string]string)
	for _, m := range nameOption().FindAllStringSubmatch(text, -1) {
		tagged["set:"+m[1]] = m[2]
	}
	line := 0
	for l := range strings.Lines(text) {
		line++
		l, _, _ = strings.Cut(l, "#")
		key, value, isOption := strings.Cut(l, "=")
		switch key, value = strings.TrimSpace(key), strings.TrimSpace(value); {
		case input.Pasted(l) != "" && (bare || strings.Contains(key, "host")):
			r.fail(line, "the line has %s", input.Pasted(l))
		case key == "dhcp-host":
			r.dnsmasqHost(line, value, tagged)
		case !isOption && key != "" && bare:
			r.dnsmasqHost(line, key, tagged)
		case key == "read-ethers":
			r.note(line, "/etc/ethers is not read unless you name it as well")
		case slices.Contains([]string{"conf-file", "conf-dir", "dhcp-hostsfile", "dhcp-hostsdir"}, key):
			r.note(line, "%.200s is not read unless you name it as well", value)
		}
	}
}

func (r *reader) dnsmasqHost(line int, value string, tagged map[string]string) {
	e := entry{line: line, optional: true}
	for word := range strings.SplitSeq(value, ",") {
		word = strings.Trim(word, " \t\"")
		id, isID := strings.CutPrefix(word, "id:")
		switch {
		case word == "ignore":
			r.note(line, "dnsmasq ignores this machine, so it is left out")
			return
		case isID && isMAC(id):
			e.cards = append(e.cards, rawCard{mac: id})
		case tagged[word] != "":
			e.name = tagged[word]
		case word == "", isID, word[0] == '[', leaseTime().MatchString(word):
		case strings.HasPrefix(word, "set:"), strings.HasPrefix(word, "tag:"), strings.HasPrefix(word, "net:"):
		case strings.Contains(word, "*"):
			r.note(line, "the MAC address has a wildcard, so it is left out")
			return
		case strings.Contains(word, ":"):
			e.cards = append(e.cards, rawCard{mac: strings.TrimPrefix(word, "01-")}) // the hardware type
		case strings.Trim(word, "0123456789.") == "":
			e.addr = word
		case e.name != "" && e.name != word:
			r.fail(line, "the line has two names, %.80q and %.80q", e.name, word)
			return
		default:
			e.name = word
		}
	}
	r.add(e)
}
