package provisioning

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"dominion/internal/overlord/shared/serving"
)

// fileLegacyAddress holds the address of the old protocol while the overlord runs.
const fileLegacyAddress = "legacy_address"

const arpTable = "/proc/net/arp"

// neighbour looks up MAC addresses in a table such as /proc/net/arp. Package procfs fails on a whole table if one
// address is not a MAC, and omits the type:
//
//	IP address       HW type     Flags       HW address            Mask     Device
//	10.1.0.7         0x1         0x2         52:54:00:00:00:07     *        eth0
func neighbour(table string) func(netip.Addr) (string, bool) {
	const (
		ether    = "0x1"
		complete = 2 // ATF_COM
	)
	return func(addr netip.Addr) (string, bool) {
		f, err := os.Open(table)
		if err != nil {
			return "", false
		}
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			w := strings.Fields(lines.Text())
			if len(w) < 4 || w[1] != ether {
				continue
			}
			flags, err := strconv.ParseUint(w[2], 0, 32)
			if a, aerr := netip.ParseAddr(w[0]); aerr == nil && err == nil && a == addr && flags&complete != 0 {
				return w[3], true
			}
		}
		return "", false
	}
}

// ListenLegacy opens the port of the old protocol. The listener is nil if that protocol is off.
func (ns *Service) ListenLegacy() (net.Listener, error) {
	if ns.prov == nil || ns.prov.cfg.LegacyListen == "" {
		return nil, nil
	}
	ln, err := net.Listen("tcp", ns.prov.cfg.LegacyListen)
	if err != nil {
		return nil, fmt.Errorf("listen for the legacy provisioning protocol: %w", err)
	}
	if err := ns.Dir.UpdateFile(fileLegacyAddress, []byte(ln.Addr().String()+"\n")); err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// ServeLegacy serves the old protocol until ctx ends.
func (ns *Service) ServeLegacy(ctx context.Context, ln net.Listener) error {
	ns.Log.Warn("the legacy provisioning protocol is enabled; it has no authentication and no encryption", "address",
		ln.Addr().String(), "rules", cmp.Or(ns.prov.cfg.Rules, "documented"))
	return serving.IgnoreClosed(ns.prov.service.ServeLegacy(ctx, ln, time.Duration(ns.Config.Grace)))
}
