package tunnel

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestTunnelLeadsToNoOtherHost(t *testing.T) {
	parse := func(list string) (all []netip.Addr) {
		for word := range strings.FieldsSeq(list) {
			all = append(all, netip.MustParseAddr(word))
		}
		return all
	}
	own := parse("192.0.2.1 192.0.2.2 2001:db8::1")
	for _, tt := range []struct{ name, wanted, listening, want string }{
		{"the inner address", "", "192.0.2.1", "192.0.2.1 <nil>"},
		{"IPv6", "", "2001:db8::1", "2001:db8::1 <nil>"},
		{"two addresses", "", "192.0.2.1 192.0.2.2", "several addresses"},
		{"one of two", "192.0.2.2", "192.0.2.1 192.0.2.2", "192.0.2.2 <nil>"},
		{"one of all", "::ffff:192.0.2.2", "::", "192.0.2.2 <nil>"},
		{"a server that is bound to a device", "", "0.0.0.0", "address with --address"},
		{"an address that has moved away", "", "192.0.2.9", "nothing listens"},
		{"the same by its number", "192.0.2.9", "192.0.2.9", "cannot connect to other hosts"},
		{"another host", "192.0.2.9", "0.0.0.0", "cannot connect to other hosts"},
		{"a name", "db1", "0.0.0.0", "cannot connect to other hosts"},
		{"a port that the kernel passes on", "192.0.2.1", "", "nothing listens"},
	} {
		got := fmt.Sprintln(chooseAddress(tt.wanted, 5432, parse(tt.listening), own))
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: chooseAddress = %s; want %s", tt.name, got, tt.want)
		}
	}
}
