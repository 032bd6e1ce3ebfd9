package ansible

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/text/lazyregexp"
)

var (
	bracketedWithPort = lazyregexp.New(`^\[([^\[\]]+|[0-9a-fA-F:]+:.*)\]:([0-9]+)$`)
	nameWithPort      = lazyregexp.New(`^((?:[^:\[\]]|\[[^\]]*\])+):([0-9]+)$`)
	hostRange         = lazyregexp.New(`\[([0-9a-zA-Z]*):([0-9a-zA-Z]+)(?::([0-9]{1,9}))?\]`)
)

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

// expand returns the names and the port of a pattern such as web[01:20], db-[a:c]:2222 or [2001:db8::1]:22.
func expand(pattern string) (names []string, port string, err error) {
	if err := checkWord(pattern); err != nil {
		return nil, "", err
	}
	if pattern == "" || len(pattern) > 2*call.MaxName {
		return nil, "", fmt.Errorf("%.80q is not a valid host", pattern)
	}
	rest := pattern
	if m := bracketedWithPort().FindStringSubmatch(rest); m != nil {
		rest, port = m[1], m[2]
	} else if m := nameWithPort().FindStringSubmatch(rest); m != nil {
		rest, port = m[1], m[2]
	}
	names = []string{""}
	for at := hostRange().FindStringIndex(rest); at != nil; at = hostRange().FindStringIndex(rest) {
		m := hostRange().FindStringSubmatch(rest)
		members, err := rangeMembers(cmp.Or(m[1], "0"), m[2], cmp.Or(m[3], "1"))
		if err != nil {
			return nil, "", fmt.Errorf("%.80q: %w", pattern, err)
		}
		if len(names)*len(members) > maxHosts {
			return nil, "", errTooLarge
		}
		names, rest = combine(names, rest[:at[0]], members), rest[at[1]:]
	}
	names = combine(names, rest, []string{""})
	if _, notIP := netip.ParseAddr(names[0]); notIP != nil && strings.ContainsAny(names[0], "[]:=") {
		return nil, "", fmt.Errorf("%.80q is not a valid host; use a form such as web1, web1:2222 or web[01:20]",
			strings.SplitAfter(pattern, "=")[0])
	}
	return names, port, nil
}

// combine returns each head, followed by middle and each tail.
func combine(heads []string, middle string, tails []string) []string {
	out := make([]string, 0, len(heads)*len(tails))
	for _, head := range heads {
		for _, tail := range tails {
			out = append(out, head+middle+tail)
		}
	}
	return out
}

// rangeMembers returns the numbers or letters of a range. It returns at least one.
func rangeMembers(from, to, stride string) (members []string, err error) {
	step, _ := strconv.Atoi(stride) // the pattern has checked it
	first, notFirst := strconv.ParseUint(from, 10, 32)
	last, notLast := strconv.ParseUint(to, 10, 32)
	width := 0
	if len(from) > 1 && from[0] == '0' {
		width = len(from)
	}
	format := func(n uint64) string { return fmt.Sprintf("%0*d", width, n) }
	switch {
	case notFirst != nil && notLast != nil && len(from) == 1 && len(to) == 1:
		first, last = uint64(strings.Index(letters, from)), uint64(strings.Index(letters, to))
		format = func(n uint64) string { return letters[n : n+1] }
	case notFirst != nil || notLast != nil:
		return nil, errors.New("a range must have two numbers or two letters, such as [01:20] or [a:f]")
	case width > 0 && len(to) != width:
		return nil, errors.New("with leading zeros, both ends of a range need the same width")
	}
	switch {
	case first > last || step == 0:
		return nil, errors.New("a range must count upwards")
	case (last-first)/uint64(step) >= maxHosts:
		return nil, errTooLarge
	}
	for n := first; n <= last; n += uint64(step) {
		members = append(members, format(n))
	}
	return members, nil
}
