package where

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/internal/machine/inventory"
	"dominion/internal/text/lazyregexp"
)

var (
	epochShape = lazyregexp.New(`^[1-9][0-9]{0,8}$`)
	// repackSuffix finds what Debian appends to an upstream version whose files it has filtered.
	repackSuffix = lazyregexp.New(`[+.~](dfsg|ds|repack)[0-9.]{0,8}$`)
)

// doubtPackages evaluates the condition as it was probably meant, and keeps the doubts that change the result. So a
// condition that already takes care of a case gets no warning.
func (e *Expr) doubtPackages(ctx context.Context, m Machine, matches bool) (doubts []Doubt) {
	if m.Packages == nil {
		return nil
	}

	var tried []Doubt
	for _, t := range e.packages.tests {
		unfinished := Doubt{Kind: doubtUnfinished, Subject: t.key()}
		if t.isUnfinished(m.Packages) && !slices.Contains(doubts, unfinished) {
			doubts = append(doubts, unfinished)
		}

		for _, doubt := range t.listSuspicions(m.Packages) {
			if slices.Contains(tried, doubt) || len(tried) == MaxDoubts {
				continue
			}
			tried = append(tried, doubt)

			meant := *e
			meant.packages.tests = nil
			for _, written := range e.packages.tests {
				meant.packages.tests = append(meant.packages.tests, written.correct(doubt))
			}
			would, lacks, err := meant.Judge(ctx, m)
			if lacks == nil && err == nil && would != matches {
				doubts = append(doubts, doubt)
			}
		}
	}
	return doubts
}

// listSuspicions returns the doubts that a machine's versions may raise.
func (t packageTest) listSuspicions(have *Packages) (doubts []Doubt) {
	if t.operator == "" {
		return nil
	}

	installed := t.listInstalled(have)
	for _, version := range installed {
		epoch, upstream, _ := inventory.SplitVersion(version)
		if epochShape().MatchString(epoch) {
			doubts = append(doubts, Doubt{doubtEpoch, t.key(), epoch})
		} else if slices.ContainsFunc(t.versions, func(v string) bool { return strings.Contains(v, ":") }) {
			doubts = append(doubts, Doubt{Kind: doubtNoEpoch, Subject: t.key()})
		}
		if suffix := repackSuffix().FindString(upstream); suffix != "" {
			doubts = append(doubts, Doubt{doubtSuffix, t.key(), suffix})
		}
	}

	// A package may be numbered unlike its source, so only a further version shows a package that pkg() misses.
	sources, _ := have.Sources.Find(t.name)
	if !t.isSource && len(strings.Fields(sources)) > len(installed) {
		doubts = append(doubts, Doubt{Kind: doubtSource, Subject: t.key()})
	}
	return doubts
}

// correct returns the test as a doubt would have it. It ignores a malformed doubt.
func (t packageTest) correct(d Doubt) packageTest {
	if t.operator == "" || d.Subject != t.key() {
		return t
	}

	t.isSource = t.isSource || d.Kind == doubtSource
	t.versions = slices.Clone(t.versions)
	for i, version := range t.versions {
		epoch, upstream, release := inventory.SplitVersion(version)
		isPlain := release == "" && !repackSuffix().MatchString(upstream)
		switch {
		case d.Kind == doubtEpoch && epoch == "" && epochShape().MatchString(d.Detail):
			t.versions[i] = d.Detail + ":" + version
		case d.Kind == doubtNoEpoch:
			t.versions[i] = strings.TrimPrefix(version, epoch+":")
		case d.Kind == doubtSuffix && isPlain:
			t.versions[i] = version + repackSuffix().FindString(d.Detail)
		}
	}
	return t
}

// describePackageDoubt returns "" unless the doubt is about a package of the expression.
func (e *Expr) describePackageDoubt(d Doubt, machines string) string {
	var fixes []string
	for _, t := range e.packages.tests {
		if d.Kind == doubtUnfinished && d.Subject == t.key() {
			return fmt.Sprintf("%s is only partly installed on %s, so its version is unknown; to finish it, call "+
				"package.install or package.upgrade without the condition", t.name, machines)
		}
		if fixed := t.correct(d).String(); fixed != t.String() {
			fixes = append(fixes, fixed)
		}
	}

	switch fix := strings.Join(fixes, " and "); {
	case fix == "":
		return ""
	case d.Kind == doubtSource:
		return fmt.Sprintf("pkg(%q) misses packages on %s that are built from that source under other names; "+
			"to test only this package, put pkg(%[1]q) && first; to test them all, use %[3]s", d.Subject, machines, fix)
	case d.Kind == doubtEpoch:
		return fmt.Sprintf("%s has an epoch on %s, so it counts as newer than any version without one; "+
			"for these machines, use %s", d.Subject, machines, fix)
	case d.Kind == doubtNoEpoch:
		return fmt.Sprintf("%s has no epoch on %s, so it counts as older than any version with one; "+
			"if they run another distribution, also test facts.os", d.Subject, machines)
	default:
		return fmt.Sprintf("the version of %s has a suffix on %s, so it differs from the upstream version; "+
			"for these machines, use %s", d.Subject, machines, fix)
	}
}
