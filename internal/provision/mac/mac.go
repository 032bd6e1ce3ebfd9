// Package mac reads MAC addresses as switches, firmware and labels print them.
package mac

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
)

// ErrAddress is wrapped by every error of Parse.
var ErrAddress = errors.New("not a MAC address")

// maxText limits the input of Parse, in bytes.
const maxText = 64

// Parse reads the address of one Ethernet interface, in any case:
//
//	52:54:00:0a:34:56      52-54-00-0A-34-56      52 54 00 0a 34 56
//	52:54:0:a:34:56        without leading zeros, as BSD's arp and ISC dhcpd print it
//	5254.000a.3456         Cisco; Huawei has dashes
//	525400-0a3456          HP
//	5254000A3456           labels; IPMI and SNMP tools put 0x in front
//	01-52-54-00-0a-34-56   with the hardware type in front, as in PXE's file names and DHCP's client ids
//	0152.5400.0a34.56      the same, by Cisco
//
// It refuses multicast addresses and the address of zeros.
func Parse(s string) (net.HardwareAddr, error) {
	var hw []byte
	if len(s) <= maxText {
		hw = octets(s)
	}
	if len(hw) == 7 && hw[0] == 1 {
		hw = hw[1:]
	}
	switch {
	case len(hw) != 6 && guid(s) != nil:
		return nil, fmt.Errorf("%w: %.64q is an InfiniBand address, and %w", ErrAddress, s, ErrInfiniBand)
	case len(hw) != 6:
		return nil, fmt.Errorf("%w: %+.40q; expected six octets, such as 52:54:00:12:34:56 or 5254.0012.3456",
			ErrAddress, s)
	case hw[0]&1 != 0:
		return nil, fmt.Errorf("%w: %.40q is a multicast address", ErrAddress, s)
	case [6]byte(hw) == [6]byte{}:
		return nil, fmt.Errorf("%w: %.40q is all zeros", ErrAddress, s)
	}
	return hw, nil
}

// octets decodes groups of hex digits with one kind of separator. It returns nil for any other text.
func octets(s string) []byte {
	s = strings.TrimSpace(s)
	if !strings.ContainsAny(s, ":-. ") {
		s = strings.TrimPrefix(strings.ToLower(s), "0x")
	}
	separator := ":"
	if i := strings.IndexAny(s, ":-. "); i >= 0 {
		separator = s[i : i+1]
	}
	groups := strings.Split(s, separator)
	width := len(groups[0])
	switch {
	case len(groups) >= 6 && separator == ".": // SNMP writes decimal numbers in this form
		return nil
	case len(groups) >= 6:
		width = 2
	}
	var digits string
	for i, g := range groups {
		if width == 2 && len(g) == 1 && separator != " " {
			g = "0" + g
		}
		ciscoClientID := len(groups) == 4 && i == 3 && width == 4 && len(g) == 2
		if len(g) != width && !ciscoClientID || width%2 != 0 {
			return nil
		}
		digits += g
	}
	b, err := hex.DecodeString(digits)
	if err != nil {
		return nil
	}
	return b
}

// Glob rewrites a pattern of addresses for path.Match on addresses in upper case with colons. The pattern
// is an address, or the beginning of one and a star, in the forms of Parse; or any glob with colons or
// dashes.
func Glob(pattern string) string {
	pattern = strings.ToUpper(strings.TrimSpace(pattern))
	if hw, err := Parse(pattern); err == nil {
		return strings.ToUpper(hw.String())
	}
	groups := splitGlob(pattern)
	last := len(groups) - 1
	if last > 1 && groups[0] == "01" && !strings.ContainsAny(groups[1], "*?[") { // no machine's address begins with 01
		groups, last = groups[1:], last-1
	}
	var out []string
	for i, g := range groups {
		digits, star := strings.CutSuffix(g, "*")
		switch {
		case strings.Trim(digits, "0123456789ABCDEF") != "":
		case len(g) == 1 && !star && last > 0 && !strings.Contains(pattern, "."):
			g = "0" + g
		case len(digits)%2 == 0 || star && i == last:
			for len(digits) > 2 {
				out, g, digits = append(out, g[:2]), g[2:], digits[2:]
			}
		}
		out = append(out, g)
	}
	return strings.Join(out, ":")
}

// splitGlob splits a pattern at the separators outside brackets.
func splitGlob(pattern string) []string {
	var groups []string
	start, inClass := 0, false
	for i, c := range pattern {
		switch {
		case c == '[' || c == ']':
			inClass = c == '['
		case !inClass && (c == ':' || c == '-' || c == '.'):
			groups, start = append(groups, pattern[start:i]), i+1
		}
	}
	return append(groups, pattern[start:])
}
