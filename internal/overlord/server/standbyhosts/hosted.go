package standbyhosts

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"dominion/call"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/session"
	"dominion/module"
	"dominion/target"
)

// fileHosted lists, folded, the machines that run on an overlord's host. The next start and `dominion
// config check` read it.
const fileHosted = "hosted"

// hosted tracks the machines on overlords' hosts. Root on one of them can steal an overlord's keys.
type hosted struct {
	standbys sync.Map // netip.Addr of hosts that fetched the keys

	mu       sync.Mutex
	machines []string // sorted
}

// hostNames returns the names that an agent on a host of this overlord is likely to have.
func hostNames(c settings.Config) []string {
	own, _ := os.Hostname() // on an error the other names still count
	short, _, _ := strings.Cut(own, ".")
	first, _, _ := net.SplitHostPort(c.Join)
	var out []string
	for _, text := range append([]string{c.Name, own, short, first}, c.Names...) {
		if name, err := call.ParseName(text); err == nil && net.ParseIP(text) == nil {
			out = append(out, name)
		}
	}
	return nameset.Sort(out)
}

// readHosted returns the names in fileHosted. There are none before the first start.
func readHosted(state string) []string {
	b, _ := os.ReadFile(filepath.Join(state, fileHosted))
	names, _ := target.Unfold(strings.TrimSpace(string(b)))
	return names
}

// onOurHost reports whether a session comes from a host of this overlord, or from a sub-overlord.
func (hs *Host) onOurHost(s *session.Session, own map[netip.Addr]bool) bool {
	var from netip.Addr
	if a, ok := s.RemoteAddr().(*net.TCPAddr); ok {
		from = a.AddrPort().Addr().Unmap()
	}
	_, standby := hs.hosted.standbys.Load(from)
	return s.Peer().Role == pki.Overlord || from.IsLoopback() || own[from] || standby
}

// hostAddresses returns the addresses of this host, and of the one that it joined.
func (hs *Host) hostAddresses() map[netip.Addr]bool {
	own := make(map[netip.Addr]bool)
	addrs, _ := net.InterfaceAddrs() // without them, loopback and names still count
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own[p.Addr()] = true
		}
	}
	if hs.joinedTo != nil {
		own[serving.IPOf(hs.joinedTo.Address)] = true
	}
	return own
}

// FindHosted returns the machines on overlords' hosts. After a change it saves them and logs warnings.
func (hs *Host) FindHosted() []string {
	h := &hs.hosted
	h.mu.Lock()
	defer h.mu.Unlock()
	now, names, own := slices.Clone(hs.Directory.Now().ListOverlords().List()), hostNames(hs.Config), hs.hostAddresses()
	for _, name := range slices.Concat(h.machines, names) {
		if m, enrolled := hs.Fleet.State(name); enrolled && (m.Session == nil || slices.Contains(names, name)) {
			now = append(now, name)
		}
	}
	for _, s := range hs.Fleet.Sessions() {
		if hs.onOurHost(s, own) {
			now = append(now, s.Peer().Name)
		}
	}
	if now = nameset.Sort(now); !slices.Equal(now, h.machines) {
		h.machines = now
		if err := hs.Dir.ReplaceFile(fileHosted, []byte(target.Fold(now)+"\n")); err != nil {
			hs.Log.Debug("cannot save the list of machines that run on overlord hosts", "error", err)
		}
		hs.logPolicy(hostWarnings(hs.access.OwnPolicy(), hs.methods.Table, now, nil))
	}
	return now
}

// WarnOfPolicy logs the lines of a newly loaded policy that expose an overlord's keys.
func (hs *Host) WarnOfPolicy() {
	hs.hosted.mu.Lock()
	defer hs.hosted.mu.Unlock()
	hs.logPolicy(hostWarnings(hs.access.OwnPolicy(), hs.methods.Table, hs.hosted.machines, hostNames(hs.Config)))
}

func (hs *Host) logPolicy(warnings []string) {
	for _, w := range warnings {
		hs.Log.Warn("the policy may grant more access than intended", "warning", w)
	}
}

// PolicyWarnings returns, for status, the policy lines that expose an overlord's keys.
func (hs *Host) PolicyWarnings() []string {
	if hs.access.OwnPolicy() == nil {
		return nil
	}
	return hostWarnings(hs.access.OwnPolicy(), hs.methods.Table, hs.FindHosted(), nil)
}

// hostWarnings describes the policy lines that expose an overlord's keys. It checks the machines known to
// run on its host, and then the names that an agent there is likely to have.
func hostWarnings(p *policy.Policy, table *module.Table, known, likely []string) (out []string) {
	if p == nil {
		return nil
	}
	methods := make(map[policy.Power][]string)
	for _, s := range table.Schemas() {
		if s.Name == "check.run" { // Its plugins run without privileges, unless root on that host decides otherwise.
			continue
		}
		power := policy.PowerOf(s.Name, s.Effect == module.Read)
		methods[power] = append(methods[power], s.Name)
	}
	told := make(map[int]bool)
	tell := func(machines []string, where string) {
		for _, power := range []policy.Power{policy.Root, policy.Secrets} {
			for _, g := range p.Grants(methods[power], machines) {
				if told[g.Line] {
					continue
				}
				told[g.Line] = true
				out = append(out, fmt.Sprintf("policy line %d lets %s %s on the host of an overlord (%s%s) and take its keys, for example by %s; if that is not intended, remove the host from the line's targets",
					g.Line, g.Operators, power, where, truncate.Bytes(target.Fold(g.Machines), 200), strings.Join(g.Methods[:min(3, len(g.Methods))], ", ")))
			}
		}
	}
	tell(known, "")
	tell(likely, "if an agent runs there as ")
	return out
}

// PolicyWarningsOf reads a configuration's policy and describes the lines that expose an overlord's keys.
// It does not start the overlord.
func PolicyWarningsOf(c settings.Config) ([]string, error) {
	c, err := c.WithDefaults()
	if err != nil {
		return nil, err
	}
	p, err := policy.Load(cmp.Or(c.Policy, filepath.Join(c.State, statedir.Policy)))
	if err = cmp.Or(err, p.Misread()); err != nil {
		return nil, err
	}
	table, err := module.NewTable(minion.Modules(nil, nil))
	if err != nil {
		return nil, err
	}
	return hostWarnings(p, table, readHosted(c.State), hostNames(c)), nil
}
