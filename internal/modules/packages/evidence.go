package packages

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
)

// corePackages tell the distribution's own repositories from additions such as EPEL, which have none of them. The
// C library alone would not do, because a repository of updates may lack it for months.
var corePackages = strings.Fields("glibc libc6 openssl systemd kernel kernel-default linux-libc-dev")

// ownRepos describes the enabled repositories of the distribution itself.
type ownRepos struct {
	names     []string
	markFixes bool // markFixes reports whether one of them marks security fixes.
	// uncovered has those of apt's sources whose component, such as universe, has no source of security fixes.
	uncovered []string
}

// findDoubt returns why a list of security updates proves nothing on this machine, or "".
func (m machine) findDoubt(ctx context.Context, mgr manager, have inventory) (string, error) {
	const unknown = "the security state is unknown: "
	const advice = "; enable the repository of security fixes, or upgrade without security=true"
	own, err := mgr.findOwnRepos(ctx)
	if err != nil || own.markFixes {
		return "", err
	}
	if len(own.names) == 0 {
		return unknown + "no enabled repository contains the distribution's own packages, such as the C library" +
			advice, nil
	}

	// These publish fixes among their other updates. Elsewhere, the repository with the fixes may be missing.
	if m.matchRelease(`(?m)^ID=["']?(centos|opensuse-tumbleweed)`) {
		all, err := mgr.available(ctx, have, false)
		if err != nil || len(all.updates) == 0 {
			return "", err
		}
	}

	slices.Sort(own.names)
	return unknown + "these enabled repositories of the distribution do not mark security fixes, so security=true " +
		"cannot find any: " + few(slices.Compact(own.names), ", ") + advice, nil
}

func (a *aptManager) findOwnRepos(ctx context.Context) (ownRepos, error) {
	policy, err := a.output(ctx, a.cache, "policy")
	if err != nil {
		return ownRepos{}, err
	}
	core, err := a.output(ctx, a.cache, append([]string{"policy"}, corePackages...)...)
	own := parseOwnSources(policy, core)
	if err != nil || !own.markFixes || len(own.uncovered) == 0 {
		return own, err
	}

	// apt does not list an empty component of the security suite. So only a waiting update raises a doubt.
	all, err := a.available(ctx, nil, false)
	if err != nil {
		return own, err
	}
	waiting, err := a.newerVersions(ctx, all.updates)
	unmarked := slices.DeleteFunc(own.uncovered, func(source string) bool {
		isFromSource := func(u Update) bool { return slices.Contains(waiting.of(u).sources, source) }
		return !slices.ContainsFunc(all.updates, isFromSource)
	})
	return ownRepos{names: unmarked, markFixes: len(unmarked) == 0}, err
}

// parseOwnSources takes the output of apt-cache policy, without names and with corePackages. Only the sources with
// the highest priority count: APT::Default-Release "bookworm" hides all updates of bookworm-security.
func parseOwnSources(policy, core string) (own ownRepos) {
	security, highest := parseSecuritySources(policy), math.MinInt
	components := map[string]string{} // by source
	for line := range strings.Lines(strings.ReplaceAll(policy, "\n     release ", "\t")) {
		line, release, _ := strings.Cut(strings.TrimSpace(line), "\t")
		number, source, _ := strings.Cut(line, " ")
		priority, _ := strconv.Atoi(number) // Each line of a source has one.

		// The security suite of a new release is still empty.
		isOfficial := strings.Contains(release, "l=Debian-Security") || strings.Contains(release, "o=Ubuntu,")
		isOwn := strings.HasSuffix(source, " Packages") && (isOfficial || strings.Contains(core, line))
		if !isOwn || priority < highest {
			continue
		}
		if priority > highest {
			own, highest = ownRepos{}, priority
		}
		own.names = append(own.names, source)
		own.markFixes = own.markFixes || security[source]
		_, component, _ := strings.Cut(release, ",c=")
		components[source], _, _ = strings.Cut(component, ",")
	}

	for _, source := range own.names {
		hasItsFixes := func(other string) bool { return security[other] && components[other] == components[source] }
		if !slices.ContainsFunc(own.names, hasItsFixes) {
			own.uncovered = append(own.uncovered, source)
		}
	}
	return own
}

func (d *dnfManager) findOwnRepos(ctx context.Context) (own ownRepos, _ error) {
	words := []string{"--quiet", "repoquery", "--qf", "repo=%{repoid}\n"}
	out, err := d.query(ctx, slices.Concat(d.noExcludes, words, corePackages)...)
	for word := range strings.FieldsSeq(out) {
		if name, ok := strings.CutPrefix(word, "repo="); ok { // Plugins print their own lines.
			own.names = append(own.names, name)
		}
	}
	if err != nil || len(own.names) == 0 {
		return own, err
	}

	// dnf 4 writes "Important/Sec." or "security" in each row, and dnf5 "security".
	words = []string{"--quiet", "--repo=" + strings.Join(own.names, ","), d.advisories, "list", "--all", "--security"}
	out, err = d.query(ctx, slices.Concat(d.noExcludes, words)...)
	own.markFixes = strings.Contains(strings.ToLower(out), "sec")
	return own, err
}

func (z *zypperManager) findOwnRepos(ctx context.Context) (own ownRepos, _ error) {
	core, err := z.query(ctx, append([]string{"search", "--details", "--match-exact"}, corePackages...)...)
	if ignoreStatus(err, zypperNotFound) != nil {
		return own, err
	}
	for _, p := range core.Found {
		if p.Repository != "(System Packages)" {
			own.names = append(own.names, p.Repository)
		}
	}

	patches, err := z.query(ctx, "search", "--details", "--type", "patch")
	isOwn := func(p solvable) bool { return slices.Contains(own.names, p.Repository) }
	own.markFixes = slices.ContainsFunc(patches.Found, isOwn)
	return own, ignoreStatus(err, zypperNotFound)
}
