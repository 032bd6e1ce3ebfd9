package bmc

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/input"
)

// The protocols, as schemes of an Address.
const (
	IPMI    = "ipmi"
	Redfish = "redfish"
)

// Address says where a BMC is:
//
//	ipmi://HOST[:PORT][?cipher=N&privilege=operator]
//	redfish://HOST[:PORT][/redfish/v1/Systems/ID][?cipher=rsa]      https:// means the same
type Address struct {
	Protocol  string
	Host      string // without brackets
	Port      string // empty: the protocol's
	System    string // Redfish: the path of the system; empty: the BMC's only one
	Cipher    string // IPMI: the number of the cipher suite; empty: ipmitool chooses. Redfish: cipherRSA or empty
	Privilege string // IPMI: operator or administrator; empty: the latter
}

// cipherRSA allows TLS with RSA key exchange, which lacks forward secrecy. Some firmware has nothing else.
const cipherRSA = "rsa"

// ErrAddress is wrapped by every error of ParseAddress.
var ErrAddress = errors.New("not a valid BMC address")

const maxAddress = 500 // bytes

// ParseAddress reads an Address. Its errors never quote the text, which may hold a password.
func ParseAddress(s string) (Address, error) {
	a, err := parseAddress(strings.TrimSpace(s))
	if err != nil {
		return Address{}, fmt.Errorf("%w: %v", ErrAddress, err)
	}
	return a, nil
}

func parseAddress(s string) (a Address, err error) {
	if strings.Contains(s, "@") {
		return a, errors.New("the address must not contain a user or password; use bmc_user= and bmc_password=@FILE")
	}
	u, err := url.Parse(s)
	if err != nil || len(s) > maxAddress || u.Fragment != "" || !slices.Contains([]string{IPMI, Redfish, "https"}, u.Scheme) {
		return a, errors.New("expected ipmi://HOST[:PORT] or redfish://HOST[:PORT]")
	}
	a = Address{Protocol: u.Scheme, Host: strings.ToLower(u.Hostname()), Port: u.Port()}
	if ip, err := netip.ParseAddr(a.Host); err != nil && !isHostName(a.Host) || ip.Zone() != "" {
		return a, errors.New("the host is neither a host name nor an IP address")
	}
	if n, err := strconv.ParseUint(a.Port, 10, 16); a.Port != "" && (err != nil || n == 0) {
		return a, errors.New("the port must be a number from 1 to 65535")
	}
	system := strings.TrimSuffix(u.Path, "/")
	if a.Protocol == IPMI {
		if system != "" {
			return a, errors.New("an IPMI address must not have a path")
		}
		return a, a.readOptions(u.RawQuery)
	}
	if system == serviceRoot || system == systemsPath {
		system = ""
	}
	if strings.EqualFold(u.RawQuery, "cipher="+cipherRSA) {
		a.Cipher = cipherRSA
	} else if u.RawQuery != "" {
		return a, errors.New("the only supported Redfish option is cipher=" + cipherRSA)
	}
	if system != "" && !isResource(system) {
		return a, errors.New("only the path of a system may follow the host, such as " + systemsPath + "/1")
	}
	a.Protocol, a.System = Redfish, system
	return a, nil
}

// readOptions reads the query of an IPMI address. It refuses the cipher suites 0 to 2, which do not encrypt.
func (a *Address) readOptions(query string) error {
	for option := range strings.SplitSeq(strings.ToLower(query), "&") {
		key, value, _ := strings.Cut(option, "=")
		switch {
		case option == "":
		case key == "cipher" && slices.Contains([]string{"3", "8", "12", "17"}, value):
			a.Cipher = value
		case key == "privilege" && (value == "operator" || value == "administrator"):
			a.Privilege = value
		default:
			return errors.New("the supported IPMI options are cipher=3, 8, 12 or 17, and privilege=operator or " +
				"administrator")
		}
	}
	return nil
}

func isHostName(s string) bool {
	return s != "" && s[0] != '-' && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789.-_") == ""
}

// isResource reports whether a text is a plain path below the root of Redfish.
func isResource(p string) bool {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`?#%@\`, r) }
	return strings.HasPrefix(p, serviceRoot+"/") && path.Clean(p) == strings.TrimSuffix(p, "/") && !strings.ContainsFunc(p, odd)
}

// hostPort returns the host as a URL has it, with the port if there is one.
func (a Address) hostPort() string { return strings.TrimSuffix(net.JoinHostPort(a.Host, a.Port), ":") }

// Origin returns the part of the address that decides who gets the password: protocol, host and port.
func (a Address) Origin() string {
	if a.Protocol == Redfish && a.Port == "443" || a.Protocol == IPMI && a.Port == "623" {
		a.Port = ""
	}
	return a.Protocol + "://" + a.hostPort()
}

// String returns the text that ParseAddress reads.
func (a Address) String() string {
	var options []string
	if a.Cipher != "" {
		options = append(options, "cipher="+a.Cipher)
	}
	if a.Privilege != "" {
		options = append(options, "privilege="+a.Privilege)
	}
	return strings.TrimSuffix(a.Protocol+"://"+a.hostPort()+a.System+"?"+strings.Join(options, "&"), "?")
}

const pinPrefix = "sha256:"

// ParsePin reads the SHA-256 fingerprint of a certificate, as browsers and openssl print it. It returns
// "sha256:" and 64 hex digits, or "" for an empty text.
func ParsePin(s string) (string, error) {
	if s = input.Lower(s); s == "" {
		return "", nil
	}
	digits := strings.TrimPrefix(strings.TrimPrefix(s, pinPrefix), "sha256 fingerprint=")
	digits = strings.NewReplacer(":", "", " ", "").Replace(digits)
	if b, err := hex.DecodeString(digits); err != nil || len(b) != 32 {
		return "", fmt.Errorf("%.100q is not the SHA-256 fingerprint of a certificate, which has 64 hex digits", s)
	}
	return pinPrefix + digits, nil
}
