package input

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"dominion/call"
)

// Name reads the name of a machine or operator. Unlike call.ParseName, it ignores blanks around the name,
// and the final dot that dig and host print. Errors wrap call.ErrName.
func Name(s string) (string, error) {
	if what := Pasted(s); what != "" {
		return "", fmt.Errorf("%.80q is %w: it contains %s", s, call.ErrName, what)
	}
	return call.ParseName(strings.TrimSuffix(trim(s), "."))
}

// Lower reads a word whose case has no meaning, such as a method or a pin.
func Lower(s string) string { return strings.ToLower(trim(s)) }

// List splits a list of names at commas and blanks. Do not use it for free text.
func List(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || strings.ContainsRune(blanks, r) })
}

// Dial reads an address to connect to, and returns HOST:PORT. port is the default.
func Dial(s, port string) (string, error) {
	host, port, err := splitAddress(s, port)
	switch {
	case err != nil:
	case host == "":
		err = errors.New("the host is missing")
	case port == "0":
		err = errPort
	}
	return joinAddress(s, host, port, err)
}

// Listen reads an address to listen on, and returns HOST:PORT. A number alone is a port on all addresses.
// port is the default; with port 0 the kernel chooses one. A host name needs a port, so that a word such as
// "all" is not taken for a host.
func Listen(s, port string) (string, error) {
	host, port, err := splitAddress(s, port)
	if _, notIP := netip.ParseAddr(host); err == nil && notIP != nil && host == trim(s) && host != "localhost" {
		err = errors.New("the port is missing")
	}
	return joinAddress(s, host, port, err)
}

var errPort = errors.New("the port must be a number from 1 to 65535")

func joinAddress(s, host, port string, err error) (string, error) {
	if err != nil {
		return "", fmt.Errorf("%.80q is not host:port: %w", s, err)
	}
	return net.JoinHostPort(host, port), nil
}

func splitAddress(s, defaultPort string) (host, port string, err error) {
	if what := Pasted(s); what != "" {
		return "", "", errors.New("it contains " + what)
	}
	s = trim(s)
	if strings.Contains(s, "://") {
		return "", "", errors.New("remove the scheme (everything up to ://)")
	}
	host, port, err = net.SplitHostPort(s)
	switch {
	case s == "":
		return "", "", errors.New("it is empty")
	case strings.Trim(s, digits) == "":
		host, port = "", s
	case err != nil:
		host, port = strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"), defaultPort
	}
	if host == "*" {
		host = ""
	}
	n, err := net.LookupPort("tcp", port) // it takes the names of /etc/services too
	if err != nil || port == "" {
		return "", "", errPort
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" && !hostName(host) {
		return "", "", errors.New("the host is not a valid host name or IP address")
	}
	return host, strconv.Itoa(n), nil
}

// hostName accepts underscores, as resolvers do. It refuses a final number, as in a mistyped IP address.
func hostName(s string) bool {
	s = strings.TrimSuffix(s, ".")
	_, err := call.ParseName(strings.ReplaceAll(s, "_", "x"))
	return err == nil && strings.Trim(s[strings.LastIndexByte(s, '.')+1:], digits) != ""
}
