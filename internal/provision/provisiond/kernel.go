package provisiond

import (
	"errors"
	"fmt"
	"strings"

	"dominion/internal/provision/mac"
)

// kernelArgs are the dominion.* words of the kernel's command line.
type kernelArgs struct {
	pin     string
	servers []string
	nonce   string
	mac     string // lower case, with colons
}

// Limits of the kernel's command line.
const (
	maxCmdline = 64 << 10
	maxNonce   = 256
	maxServers = 16
)

// errCmdline is wrapped by every error about the kernel's command line.
var errCmdline = errors.New("bad kernel command line")

// parseCmdline parses the dominion.* words of a kernel's command line and ignores the rest. As in the
// kernel, the last of a repeated word wins.
func parseCmdline(line string) (kernelArgs, error) {
	var k kernelArgs
	if len(line) > maxCmdline {
		return k, fmt.Errorf("%w: the line is too long (%d bytes)", errCmdline, len(line))
	}
	for word := range strings.FieldsSeq(line) {
		name, v, ok := strings.Cut(strings.ReplaceAll(word, `"`, ""), "=")
		if !ok || !strings.HasPrefix(name, "dominion.") {
			continue
		}
		switch strings.TrimPrefix(name, "dominion.") {
		case "pin":
			k.pin = v
		case "nonce":
			if len(v) > maxNonce || !plainWord(v) {
				return kernelArgs{}, fmt.Errorf("%w: the value of dominion.nonce is malformed", errCmdline)
			}
			k.nonce = v
		case "mac":
			hw, err := parseMAC(v)
			if err != nil {
				return kernelArgs{}, fmt.Errorf("%w: dominion.mac: %v", errCmdline, err)
			}
			k.mac = hw
		case "server":
			k.servers = nil
			for s := range strings.SplitSeq(v, ",") {
				if s != "" {
					k.servers = append(k.servers, s)
				}
			}
			if len(k.servers) > maxServers {
				return kernelArgs{}, fmt.Errorf("%w: dominion.server names %d servers", errCmdline, len(k.servers))
			}
		}
	}
	return k, nil
}

// parseMAC returns a MAC address as the kernel shows it.
func parseMAC(s string) (string, error) {
	hw, err := mac.Parse(s)
	return hw.String(), err
}

// plainWord reports whether s is non-empty and needs no quoting in a shell, systemd, a header or a URL.
func plainWord(s string) bool {
	for _, c := range []byte(s) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case strings.IndexByte("._:-+/=@[]%,", c) >= 0:
		default:
			return false
		}
	}
	return s != ""
}
