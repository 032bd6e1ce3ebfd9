// Package release reads the version that a build of dominion reports. tools/version.sh describes the forms.
package release

import (
	"slices"
	"strings"
)

// Oldest is the oldest release that works with this program as an agent, an overlord or a command.
const Oldest = "0.7.0"

// oldestCommit is the commit of Oldest. Its builds report 0.6.0 with a suffix, such as 0.6.0+300.g9862f20.
const oldestCommit = "9862f20"

// withoutGit is what the sources from 0.6.0 up to Oldest report if they are built without their history.
const withoutGit = "0.6.0+0"

// olderBeginnings are how the versions of older releases begin: by their number, or by their commit if the checkout
// had no tags.
var olderBeginnings = []string{
	"0.1.", "0.2.", "0.3.", "0.4.", "0.5.", "0.6.",
	"ae6d57e", "6c72aff", "428b84a", "77fadbc", "8543cf8", "d490443", "4938506",
}

// IsUnsupported reports whether a version is known to be older than Oldest. It is false for a version that does not
// tell, such as "devel"; see IsKnown.
func IsUnsupported(version string) bool {
	version = trimDecoration(version)
	mayBeOldest := strings.Contains(version, oldestCommit) || version == withoutGit
	if mayBeOldest {
		return false
	}
	return slices.ContainsFunc(olderBeginnings, func(b string) bool { return strings.HasPrefix(version, b) })
}

// IsKnown reports whether a version tells on which side of Oldest it lies.
func IsKnown(version string) bool {
	version = trimDecoration(version)
	isNumbered := strings.Count(version, ".") >= 2 && !strings.HasPrefix(version, "0.0.0") && version != withoutGit
	return isNumbered || strings.Contains(version, oldestCommit) || IsUnsupported(version)
}

// trimDecoration removes what Go puts before a tag or a commit.
func trimDecoration(version string) string {
	return strings.TrimPrefix(strings.TrimPrefix(version, "devel-"), "v")
}
