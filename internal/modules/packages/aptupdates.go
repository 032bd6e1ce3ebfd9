package packages

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/sys/process"
)

// withPhased makes each version of apt show a phased update as the candidate.
const withPhased = "-oAPT::Get::Always-Include-Phased-Updates=true"

// pinned is the reason of a security fix that apt's preferences keep from being the candidate.
const pinned = "pinned"

func (u Update) isPinned() bool { return u.Reason == pinned }

// sameCandidate reports whether both updates lead to apt's candidate for one package.
func (u Update) sameCandidate(v Update) bool {
	return u.samePackage(v) && !u.isPinned() && !v.isPinned()
}

func (a *aptManager) available(ctx context.Context, have inventory, security bool) (offer, error) {
	apt, err := process.Find("apt")
	if err != nil {
		return offer{}, err
	}
	out, err := a.output(ctx, apt, withPhased, "list", "--upgradable")
	o := offer{updates: parseUpgradable(out), security: security}
	if err != nil || !security {
		return o, err
	}
	if out, err = a.output(ctx, a.cache, "policy"); err != nil {
		return o, err
	}
	sources := parseSecuritySources(out)
	var installed []Update
	for _, p := range have.where(Package.present) {
		installed = append(installed, Update{Name: p.Name, Arch: p.Arch, From: p.Version})
	}
	newer, err := a.newerVersions(ctx, installed)
	o.updates = slices.DeleteFunc(o.updates, func(u Update) bool {
		return !slices.ContainsFunc(newer.of(u).sources, func(s string) bool { return sources[s] })
	})

	for _, u := range installed {
		hidden := newer.of(u).hidden
		if i := slices.IndexFunc(hidden, func(h Update) bool { return sources[h.Origin] }); i >= 0 {
			u.To, u.Reason = hidden[i].To, pinned
			o.updates = append(o.updates, u)
		}
	}
	return o, err
}

func (a *aptManager) describeLists(context.Context) listState {
	// A list has its server's date, and that of a stable release is months old. So the newest one counts, but the list
	// of some vendor must not hide that those of security updates are old.
	files := a.m.globLists("/var/lib/apt/lists/*_*security*")
	if len(files) == 0 {
		files = a.m.globLists("/var/lib/apt/lists/*_*")
	}
	return listState{date: findNewestTime(files)}
}

// withoutSkipping returns nil, because apt fetches lists only in refresh.
func (a *aptManager) withoutSkipping() manager { return nil }

func (a *aptManager) installable(ctx context.Context, have inventory, o offer) (updates, held []Update, err error) {
	if updates, err = a.upgrades(ctx, "dist-upgrade"); err != nil {
		return nil, nil, err
	}
	if o.security {
		updates = slices.DeleteFunc(updates, func(u Update) bool { return !slices.ContainsFunc(o.updates, u.sameCandidate) })
	}
	held = slices.DeleteFunc(slices.Clone(o.updates), func(u Update) bool { return slices.ContainsFunc(updates, u.sameCandidate) })
	newer, err := a.newerVersions(ctx, held)
	for i, u := range held {
		switch {
		case u.isPinned():
		case have.named(u.Name).has(Package.held):
			held[i].Reason = "hold"
		case newer.of(u).phased:
			held[i].Reason = "phased"
		default:
			held[i].Reason = "dependencies"
		}
	}
	return updates, held, err
}

// narrow names the packages, since apt has no option for security updates. It takes only what an upgrade of
// all packages would take, so one update that cannot be installed does not stop the others.
func (a *aptManager) narrow(ctx context.Context, t task, updates []Update) (task, bool, error) {
	if !t.security || len(updates) == 0 {
		return t, !t.security, nil
	}
	possible, err := a.upgrades(ctx, withPhased, "--with-new-pkgs", "upgrade")
	t.names = nil
	for _, u := range possible {
		if slices.ContainsFunc(updates, u.sameCandidate) {
			t.names = append(t.names, u.Name+":"+u.Arch)
		}
	}
	return t, len(t.names) > 0, err
}

// upgrades returns the installed packages that a command of apt-get would replace.
func (a *aptManager) upgrades(ctx context.Context, words ...string) ([]Update, error) {
	plan, err := a.simulate(ctx, words...)
	var all []Update
	for _, s := range plan {
		if s.verb == "Inst" && s.from != "" {
			all = append(all, Update{Name: s.name, Arch: s.arch, From: s.from, To: s.to, Origin: s.origin})
		}
	}
	return all, err
}

// parseUpgradable parses the lines of apt list --upgradable, such as
//
//	openssl/stable,stable-security 3.0.15-1 amd64 [upgradable from: 3.0.11-1]
func parseUpgradable(out string) []Update {
	var all []Update
	for line := range strings.Lines(out) {
		line, from, ok := strings.Cut(strings.TrimSpace(line), " [upgradable from: ")
		name, rest, _ := strings.Cut(line, "/")
		if f := strings.Fields(rest); ok && len(f) >= 2 {
			n := len(f) - 2 // a suite may be missing, or have blanks
			all = append(all, Update{Name: name, Arch: f[n+1], From: strings.TrimSuffix(from, "]"), To: f[n], Origin: strings.Join(f[:n], " ")})
		}
	}
	return all
}

// parseSecuritySources returns the sources of security updates in the output of apt-cache policy:
//
//	500 http://deb.debian.org/debian-security bookworm-security/main amd64 Packages
//	    release v=12,o=Debian,a=stable-security,n=bookworm-security,l=Debian-Security,c=main,b=amd64
func parseSecuritySources(out string) map[string]bool {
	found := map[string]bool{}
	for line := range strings.Lines(strings.ReplaceAll(out, "\n     release ", "\trelease ")) {
		line, release, _ := strings.Cut(strings.TrimSpace(line), "\trelease ")
		_, source, _ := strings.Cut(line, " ")
		if f := strings.Fields(source); len(f) > 2 && strings.Contains(f[1], "-security/") {
			found[source] = true // a site's own mirror may keep only the suite's name
		}
		for field := range strings.SplitSeq(strings.ToLower(release), ",") {
			if key, value, _ := strings.Cut(field, "="); (key == "a" || key == "n" || key == "l") && strings.HasSuffix(value, "security") {
				found[source] = true
			}
		}
	}
	return found
}

// newer describes the versions of a package above the installed one, up to the candidate.
type newer struct {
	sources []string // of all of them: a later version from another suite has the security fix too
	phased  bool     // the candidate goes to only a share of all machines
	hidden  []Update // the versions above both, once for each source
}

// newerByName has the keys NAME, and NAME:ARCH for a foreign architecture.
type newerByName map[string]newer

func (n newerByName) of(u Update) newer {
	if found, ok := n[u.Name+":"+u.Arch]; ok {
		return found
	}
	return n[u.Name]
}

func (a *aptManager) newerVersions(ctx context.Context, updates []Update) (newerByName, error) {
	if len(updates) == 0 {
		return nil, nil
	}
	args := []string{withPhased, "policy", "--"}
	for _, u := range updates {
		args = append(args, u.Name+":"+u.Arch)
	}
	out, err := a.output(ctx, a.cache, args...)
	return parseVersionTables(out), err
}

// parseVersionTables parses the output of apt-cache policy NAME…, which has the newest version first:
//
//	openssl:
//	  Candidate: 3.0.15-1
//	  Version table:
//	     3.0.15-1 500 (phased 10%)
//	        500 http://deb.debian.org/debian bookworm/main amd64 Packages
//	 *** 3.0.11-1 100
func parseVersionTables(out string) newerByName {
	all := newerByName{}
	var name, candidate, version string
	var above, between bool
	for line := range strings.Lines(out) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		n := all[name]
		switch {
		case !strings.HasPrefix(line, " "):
			name, candidate, between = strings.TrimSuffix(first, ":"), "", false
			n = newer{}
		case first == "Candidate:":
			candidate, above = rest, true
		case strings.HasPrefix(line, "       "):
			if between {
				n.sources = append(n.sources, rest)
			} else if above {
				n.hidden = append(n.hidden, Update{To: version, Origin: rest})
			}
		case first == "***":
			above, between = false, false
		case first == candidate:
			above, between, n.phased = false, true, strings.Contains(rest, "(phased ")
		default:
			version = first
		}
		all[name] = n
	}
	return all
}
