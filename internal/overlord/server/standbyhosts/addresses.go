package standbyhosts

import (
	"encoding/json"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"dominion/internal/deploy/install"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
)

const (
	fileHosts   = "hosts"          // JSON: when each other host was last heard of, by address
	headerHosts = "Dominion-Hosts" // on requests between hosts and on their responses
	maxHosts    = 16
	forgetHost  = 30 * 24 * time.Hour
)

// addressBook holds the addresses at which machines reach this overlord's hosts. A host sends its address
// to the host that it joined, which replies with all that it knows. A nil book is empty.
type addressBook struct {
	cfg settings.Config
	dir *pki.Dir
	log *slog.Logger

	mu     sync.Mutex
	listen string
	others map[string]time.Time
}

// openAddressBook loads the saved addresses. ln is nil if this host does not listen yet.
func openAddressBook(o *Host, ln net.Listener) *addressBook {
	b := &addressBook{cfg: o.Config, dir: o.Dir, log: o.Log, listen: o.Config.Listen}
	if text, err := o.Dir.ReadFile(fileHosts); err != nil || json.Unmarshal(text, &b.others) != nil || b.others == nil {
		b.others = make(map[string]time.Time) // the hosts send their addresses again within minutes
	}
	if ln != nil {
		b.ListensOn(ln)
	}
	return b
}

// ListensOn records the address of this host's listener.
func (b *addressBook) ListensOn(ln net.Listener) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listen = ln.Addr().String()
}

// own returns the address of this host.
func (b *addressBook) own() string {
	if b == nil {
		return ""
	}
	b.mu.Lock()
	host, port, _ := net.SplitHostPort(b.listen)
	b.mu.Unlock()
	for _, text := range slices.Concat([]string{b.cfg.Address}, b.cfg.Names, []string{host}) {
		if address, err := install.ParseAddress(text, port); err == nil {
			return address
		}
	}
	return net.JoinHostPort(primaryIP(), port)
}

// all returns own, followed by the addresses of the other hosts.
func (b *addressBook) all(own string) []string {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]string{own}, slices.DeleteFunc(slices.Sorted(maps.Keys(b.others)), func(a string) bool {
		return a == own || time.Since(b.others[a]).Abs() > forgetHost
	})...)
}

// learn notes the addresses that another host has sent.
func (b *addressBook) learn(h http.Header) {
	if b == nil {
		return
	}
	own, changed := b.own(), false
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.others, func(_ string, heard time.Time) bool { return time.Since(heard).Abs() > forgetHost })
	for text := range strings.SplitSeq(h.Get(headerHosts), ",") {
		address, err := install.ParseAddress(text, "")
		heard, known := b.others[address]
		if err == nil && address != own && (known || len(b.others) < maxHosts) && time.Since(heard).Abs() > 24*time.Hour {
			b.others[address], changed = time.Now().UTC(), true
		}
	}
	if !changed {
		return
	}
	text, err := json.Marshal(b.others)
	if err == nil {
		err = b.dir.WriteFile(fileHosts, text)
	}
	if err != nil {
		b.log.Warn("cannot save the addresses of the other hosts", "error", err)
	}
}

// exchange swaps addresses with an authenticated host.
func (b *addressBook) exchange(w http.ResponseWriter, r *http.Request) {
	b.learn(r.Header)
	w.Header().Set(headerHosts, strings.Join(b.all(b.own()), ","))
}

// primaryIP returns an address of the interface with the default route, or else of any other.
func primaryIP() string {
	var addrs []net.Addr
	var routes []procfs.NetRouteLine
	if proc, err := procfs.NewDefaultFS(); err == nil {
		routes, _ = proc.NetRoute() // Any interface serves then.
	}
	for _, route := range routes {
		if route.Destination == 0 && route.Mask == 0 {
			if link, err := net.InterfaceByName(route.Iface); err == nil && addrs == nil {
				addrs, _ = link.Addrs()
			}
		}
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range append(addrs, all...) {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			return p.Addr().String()
		}
	}
	return "127.0.0.1"
}
