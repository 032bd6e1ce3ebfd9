// Package install generates the command line that adds a machine to a fleet, and the script that this
// command fetches from the overlord. It does no I/O.
package install

import (
	"crypto/sha256"
	"crypto/x509"
	_ "embed" // for the script
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/shellword"
)

// Path is where an overlord serves the script. The programs are below it.
const Path = "/install"

// RosterHeader has the digest of the roster in the response with a new join token. It is for an operator who may add
// machines, but may not read the roster.
const RosterHeader = "Dominion-Install-Roster"

// ProgramPrefix begins the name of the program for an architecture, such as dominion-linux-arm64.
const ProgramPrefix = "dominion-linux-"

//go:embed install.sh
var script string

//go:embed userdata.sh
var userData string

// AttemptFile is the script that user data repeats until the agent runs. It has the token, so it is in the agent's
// default state directory only if that token is ephemeral. Otherwise it is in memory.
const AttemptFile = "install.sh"

var (
	token  = lazyregexp.New(`^[0-9a-f]{64}$`)
	keyPin = lazyregexp.New(`^sha256//[A-Za-z0-9+/]{43}=$`)
)

// ParseAddress returns HOST:PORT for a host with or without a port. The result is safe in a URL.
func ParseAddress(text, defaultPort string) (string, error) {
	addr, err := input.Dial(text, defaultPort)
	host, _, _ := net.SplitHostPort(addr)
	if ip, notIP := netip.ParseAddr(host); err != nil || notIP == nil && (ip.Zone() != "" || ip.IsUnspecified()) {
		return "", fmt.Errorf("%.80q is not HOST or HOST:PORT, such as dc1.example.org", text)
	}
	return addr, nil
}

// KeyPin returns the digest of a certificate's key, in the format of curl's --pinnedpubkey.
func KeyPin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return "sha256//" + base64.StdEncoding.EncodeToString(sum[:])
}

// Invitation holds what a machine needs to find its overlord, trust it and enrol.
type Invitation struct {
	token, keyPin string
	hosts         []string
	proxy         string // This URL may have a login. It is empty for a direct connection.
	roster        string // It is a digest, or empty.
}

// NewInvitation validates its arguments, because they end up in a root shell. Hosts are HOST:PORT.
func NewInvitation(secret, pin string, hosts []string) (Invitation, error) {
	if !token().MatchString(secret) || !keyPin().MatchString(pin) || len(hosts) == 0 {
		return Invitation{}, errors.New("the token, the pin or the address is malformed")
	}
	for _, h := range hosts {
		if _, err := ParseAddress(h, ""); err != nil {
			return Invitation{}, err
		}
	}
	return Invitation{token: secret, keyPin: pin, hosts: hosts}, nil
}

// Through returns the invitation for machines that connect through the proxy at a URL, which comes from
// dial.Proxy.SecretURL and so has no quote. An empty URL means no proxy.
func (i Invitation) Through(proxy string) Invitation {
	i.proxy = proxy
	return i
}

// Under returns the invitation for machines that obey the roster with a digest, which may be empty.
func (i Invitation) Under(roster string) Invitation {
	i.roster = roster
	return i
}

func (i Invitation) passRoster() string {
	if i.roster == "" {
		return ""
	}
	return " -s -- --roster " + shellword.Quote(i.roster)
}

// Line returns the command that an administrator pastes. printf is a shell built-in, so the token appears
// in no process's arguments.
func (i Invitation) Line() string { return i.fetch("") + " | sudo sh" + i.passRoster() }

// CloudInit returns user data that does the same at a machine's first boot, and repeats it in the background after a
// failure. It ends as Line does, so that arguments can be appended.
func (i Invitation) CloudInit(isEphemeral bool) string {
	dir := "/run/dominion-install/"
	if isEphemeral {
		dir = "/var/lib/dominion/minion/"
	}
	fetch := i.fetch(" --max-time 15 --retry $retries --retry-connrefused")
	body := strings.NewReplacer("@ATTEMPT@", dir+AttemptFile, "@FETCH@", fetch, "\t", "  ").Replace(userData)
	command := "\n{ cat <<'DOMINION'\n" + body + "DOMINION\n} | sh" + i.passRoster()
	return "#cloud-config\nruncmd:\n  - |" + strings.ReplaceAll(command, "\n", "\n    ")
}

// fetch returns the curl command, which asks each host. The script exits the shell, so only the first
// answer runs. After a failed download the shell gets "exit 1", because a pipeline has the status of its last command.
func (i Invitation) fetch(options string) string {
	if len(i.hosts) > 1 {
		options += " --connect-timeout 5"
	}
	line := fmt.Sprintf("printf 'Authorization: Bearer %s' | curl -fsSk%s --pinnedpubkey '%s' -H @-", i.token, options, i.keyPin)
	for _, h := range i.hosts {
		line += " " + shellword.Quote("https://"+h+Path)
	}
	line += ` || printf '\nexit 1\n'`
	if i.proxy == "" {
		return "(" + line + ")"
	}
	// sudo drops the environment, so a line before the script sets it. The login is in no process's arguments.
	return "(export https_proxy=" + shellword.Quote(i.proxy) + ` no_proxy= NO_PROXY=; echo "DOMINION_PROXY='$https_proxy'"; ` +
		line + ")"
}

// Script returns the script that installs and enrols the agent. rootPin pins the fleet's root.
func (i Invitation) Script(rootPin string) string {
	return strings.NewReplacer("'@TOKEN@'", shellword.Quote(i.token), "'@KEY@'", shellword.Quote(i.keyPin), "'@PIN@'", shellword.Quote(rootPin),
		"'@HOSTS@'", shellword.Quote(strings.Join(i.hosts, " ")), "'@PROXY@'", shellword.Quote(i.proxy),
		"'@ROSTER@'", shellword.Quote(i.roster)).Replace(script)
}

// Refusal returns a script that only prints why nothing is installed. curl -f would hide the text of an
// HTTP error.
func Refusal(why string) string {
	return "printf '%s\\n' " + shellword.Quote("dominion: "+why) + " >&2\nexit 1\n"
}
