package user

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// keyOption matches the first option of a line (sshd(8)), and the comma after it.
var keyOption = lazyregexp.New(`^(?i:restrict|cert-authority|(?:no-)?(?:(?:agent|port|x11)-forwarding|pty|user-rc|touch-required|verify-required)|` +
	`(?:command|environment|expiry-time|from|permitlisten|permitopen|principals|tunnel)="(?:\\"|[^"])*")(?:,|$)`)

// The forms of values. Like sshd, expiryTime allows 31 days in every month.
var (
	expiryTime = lazyregexp.New(`^(19[7-9]\d|[2-9]\d{3})(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])` +
		`(([01]\d|2[0-3])[0-5]\d([0-5]\d|6[01])?)?(?i:Z|UTC)?$`)
	assignment  = lazyregexp.New(`^\w+=`)
	hostAndPort = lazyregexp.New(`^(?:\[[^]]*]|[^[:/][^:/]*)?[:/]\s*(.+)$`)
)

// checkOptions returns an error for options that make sshd ignore the line.
func checkOptions(options string) error {
	count := make(map[string]int)
	for options != "" {
		option := keyOption().FindString(options)
		if option == "" {
			return fmt.Errorf(`sshd does not accept the option at %.40q; valid options look like restrict,from="192.0.2.1"`,
				options)
		}
		options = options[len(option):]

		name, value, _ := strings.Cut(strings.TrimSuffix(option, ","), `="`)
		name = strings.ToLower(name)
		if ok, example := isValidValue(name, strings.TrimSuffix(value, `"`)); !ok {
			return fmt.Errorf("sshd does not accept this value for %s; a valid example is %q", name, example)
		}
		count[name]++
	}

	if max(count["command"], count["from"], count["principals"]) > 1 {
		return errors.New("sshd accepts each of the options command, from and principals only once")
	}
	if count["principals"] > count["cert-authority"] {
		return errors.New("sshd accepts the principals option only together with cert-authority")
	}
	return nil
}

// isValidValue reports whether sshd takes the value of an option, and gives one that it takes.
func isValidValue(name, value string) (ok bool, example string) {
	switch name {
	case "environment":
		return assignment().MatchString(value), "NAME=value"
	case "expiry-time":
		return expiryTime().MatchString(value), "20351231"
	case "from":
		return isSourceList(value), "192.0.2.0/24,198.51.100.1"
	case "permitlisten":
		return isHostAndPort(value) && strings.Contains(value, ":") || isHostAndPort("*:"+value), "localhost:8080"
	case "permitopen":
		return isHostAndPort(value), "db1:5432"
	case "tunnel":
		n, err := strconv.ParseInt(strings.TrimLeft(value, " \t"), 10, 32)
		return err == nil && n >= 0 || strings.EqualFold(value, "any"), "0"
	}
	return true, ""
}

func isHostAndPort(value string) bool {
	match := hostAndPort().FindStringSubmatch(value)
	if match == nil {
		return false
	}
	if port, err := strconv.Atoi(match[1]); err == nil {
		return port > 0 && port <= 65535
	}
	return match[1] == "*" || isService(match[1])
}

// isService reports whether services(5) has a TCP port of this name. net.LookupPort knows more names than sshd does.
func isService(name string) bool {
	for _, file := range []string{"/etc/services", "/usr/etc/services"} {
		text, _ := os.ReadFile(file) // Without the file, sshd knows no names either.
		for line := range strings.Lines(string(text)) {
			line, _, _ = strings.Cut(line, "#")
			words := strings.Fields(line)
			if len(words) > 1 && strings.HasSuffix(words[1], "/tcp") {
				if words[0] == name || slices.Contains(words[2:], name) {
					return true
				}
			}
		}
	}
	return false
}

// isSourceList is false if an entry is empty, or is a network that does not fit its length. To sshd, anything that is
// not a network is a pattern.
func isSourceList(value string) bool {
	for entry := range strings.SplitSeq(value, ",") {
		entry = strings.TrimPrefix(entry, "!")
		if entry == "" {
			return false
		}

		host, length, _ := strings.Cut(entry, "/")
		if dots := strings.Count(host, "."); dots < 3 && !strings.Contains(host, ":") { // 10.1 means 10.0.0.1.
			last := strings.LastIndex(host, ".") + 1
			host = host[:last] + strings.Repeat("0.", 3-dots) + host[last:]
		}
		address, _ := netip.ParseAddr(host)
		bits, err := strconv.ParseUint(length, 10, 8)
		isNetwork := address.IsValid() && err == nil && bits <= 128
		if isNetwork && netip.PrefixFrom(address, int(bits)).Masked().Addr() != address.WithZone("") {
			return false
		}
	}
	return true
}
