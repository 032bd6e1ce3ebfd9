package nodefile

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"dominion/internal/provision/mac"
	"dominion/internal/text/input"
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
		if addr, ok := hostsLine(words); ok {
			r.remember(addr, words[1:])
			plain = append(plain, line)
			continue
		}
		if len(r.entries) == before && len(words) > 1 && !strings.ContainsAny(l, ":0123456789") {
			r.fail(line, "the line looks like the headings of a table; name the columns as in name,mac,group")
			return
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
		return e, errors.New("expected MAC addresses, one name and optionally one IP address; for more columns use " +
			"CSV with a header")
	}
	for _, m := range macs {
		e.cards = append(e.cards, rawCard{mac: m})
	}
	e.name, e.addr = cmp.Or(names...), cmp.Or(addrs...)
	return e, nil
}
