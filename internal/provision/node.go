package provision

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/internal/provision/mac"
)

// Boot is what a node does when it boots by network.
type Boot string

// The boot modes.
const (
	BootProvision Boot = "provision" // it runs the scripts of state init
	BootLocal     Boot = "local"     // it boots from its own disk
	BootHold      Boot = "hold"      // it waits, and asks again
)

// Valid reports whether b is one of the three.
func (b Boot) Valid() bool { return b == BootProvision || b == BootLocal || b == BootHold }

// StateInit is the state in which a node is provisioned. A nonce grants access to this state only, and new
// nodes are registered in it.
const StateInit = "init"

// Node is a machine known to provisioning.
type Node struct {
	Name        string
	HWAddr      string     // its first MAC address, as ParseHWAddr returns it
	OtherMACs   []string   // of its other network cards; any card may boot
	IP          netip.Addr // its fixed address, for the DHCP server; invalid: none
	CardIPs     []string   // MAC=ADDRESS or MAC=none for each card that does not share IP
	Group       string     // its primary group; empty: none
	VNFS        string     // its capsule; empty: none
	Enabled     bool
	Debug       int  // 0 to 9
	Boot        Boot // as it is set; see DecideBoot
	Description string
	Created     time.Time
	Source      netip.Addr // of its first contact; invalid: an operator added it
	Approved    time.Time  // zero: it is held
	ApprovedBy  string     // an operator, or "rule"
	Addr        netip.Addr // of its last contact
	State       string     // the last one that it asked for; empty: none
	Contact     time.Time  // zero: never
	Script      []byte     // SHA-256 of the last script that it was given; empty: none
	Failure     string     // why that script could not be assembled, so that the node got a report instead
	Claim       netip.Addr // a second machine that tried to boot as this node during its boot; invalid: none
	ClaimAt     time.Time
	Ended       Run

	Failures      int       // failed boots in a row; see Stopped
	FailureReason string    // of the last one
	Installed     time.Time // when its script reported an installation to disk; zero: none did
	BMC           BMC

	// Key is the fingerprint of the machine that is enrolled under this name, or empty. It is not stored with the
	// node: the store looks it up if DependsOnKey.
	Key string
	// AskedKey is what Key was when an operator last asked for provisioning.
	AskedKey string
	// WasProvisioned reports whether the node got an init script or a boot's token since it was last set to BootLocal.
	WasProvisioned bool
}

// MACs returns all MAC addresses of the node in a new slice, HWAddr first.
func (n *Node) MACs() []string { return append([]string{n.HWAddr}, n.OtherMACs...) }

// HasMAC reports whether the node has a MAC address, as ParseHWAddr returns it.
func (n *Node) HasMAC(hw string) bool { return hw == n.HWAddr || slices.Contains(n.OtherMACs, hw) }

// Run is the result that a node reported for its last script.
type Run struct {
	State  string
	At     time.Time // zero: nothing was reported yet
	Exit   int
	Took   time.Duration
	Detail string
}

// held reports whether the node still waits for approval.
func (n *Node) held() bool { return n.Approved.IsZero() }

// Nonce grants one boot of one node, from one address, access to the state init.
type Nonce struct {
	Node    string
	Hash    [32]byte // SHA-256 of its text
	Source  netip.Addr
	Created time.Time
	Expires time.Time
	Claimed time.Time // when its join token was requested; zero: not yet
	Token   string    // the id of that token
	Used    time.Time // when that token was used, which ends the nonce; zero: not yet

	Cards    []string // the MAC addresses that began this boot and those just before it; empty: unknown
	Failures int      // the node's failed boots before this one
	Outcome  string   // one of package wire; empty: none was reported
}

// open reports whether the nonce is unused and unexpired.
func (n *Nonce) open(now time.Time) bool { return n.Used.IsZero() && now.Before(n.Expires) }

// ParseHWAddr reads a MAC address with mac.Parse, and returns it as nodes have it: in upper case with colons.
func ParseHWAddr(s string) (string, error) {
	hw, err := mac.Parse(s)
	return strings.ToUpper(hw.String()), err
}

// ParseMACs reads the MAC addresses of one node, separated by commas or blanks, and drops repeated ones.
// InfiniBand ports cannot boot, so they come after the Ethernet cards, of which there must be one.
func ParseMACs(list string) (macs []string, err error) {
	for part := range strings.SplitSeq(list, ",") {
		words := []string{part}
		if _, err := mac.ParseCard(part); err != nil && !octetsWithBlanks(part) {
			words = strings.Fields(part)
		}
		for _, word := range words {
			card, err := mac.ParseCard(word)
			if err != nil {
				return nil, err
			}
			hw := strings.ToUpper(card.String())
			if slices.Contains(macs, hw) {
				continue
			}
			if macs = append(macs, hw); len(macs) > MaxAddrs {
				return nil, fmt.Errorf("a node can have at most %d MAC addresses", MaxAddrs)
			}
		}
	}
	if len(macs) == 0 {
		return nil, errors.New("a node needs a MAC address, such as 52:54:00:12:34:56")
	}
	slices.SortStableFunc(macs, func(a, b string) int { return len(a) - len(b) })
	if _, err := ParseHWAddr(macs[0]); err != nil {
		return nil, err
	}
	return macs, nil
}

// octetsWithBlanks reports whether s begins like "52 54 00", where the blanks separate no addresses.
func octetsWithBlanks(s string) bool { return strings.IndexByte(strings.TrimSpace(s), ' ') == 2 }

// maxVNFS limits the name of a capsule, in bytes.
const maxVNFS = 128

// ParseVNFS checks the name of a capsule, which is also a folder name. It may hold letters, digits, "-",
// "_" and ".", but not begin with "." or "-". Empty means no capsule.
func ParseVNFS(s string) (string, error) {
	if len(s) > maxVNFS || strings.HasPrefix(s, ".") || strings.HasPrefix(s, "-") {
		return "", fmt.Errorf("%.140q is not a valid VNFS name: it must be at most %d bytes long, and must not "+
			"begin with a dot or a hyphen", s, maxVNFS)
	}
	for i := range len(s) {
		c := s[i]
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.' {
			continue
		}
		return "", fmt.Errorf("%.140q is not a valid VNFS name: it contains %q", s, s[i:i+1])
	}
	return s, nil
}
