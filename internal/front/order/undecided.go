package order

import (
	"cmp"
	"fmt"

	"dominion/client"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// ListUndecided returns the sorted machines that may match a target, but whose sub-overlord did not say so. They get
// nothing, and count as unreachable.
func ListUndecided(r client.Resolved) []string {
	return nameset.Subtract(r.Unknown, ListMissing(r))
}

// ListMissing returns the sorted names in a target that no machine has.
func ListMissing(r client.Resolved) []string {
	return nameset.Subtract(r.Unknown, r.Unjudged)
}

// DescribeUndecided names some undecided machines, and the sub-overlords that did not answer.
func DescribeUndecided(machines, silent []string) string {
	sites := cmp.Or(phrase.ReadableNames(silent), "their sub-overlord")
	return fmt.Sprintf("unreachable, because %s did not say whether the target includes them: %s",
		sites, phrase.ReadableNames(machines))
}

// DescribeSilent names the sub-overlords whose groups are unknown.
func DescribeSilent(silent []string) string {
	return phrase.ReadableNames(silent) + " did not report the members of its groups: machines may be missing"
}

// TellUndecided names the undecided machines of a target, if it has any.
func TellUndecided(tell func(format string, args ...any), r client.Resolved) {
	if undecided := ListUndecided(r); len(undecided) > 0 {
		tell("%s", DescribeUndecided(undecided, r.Silent))
	}
}

// WithoutUndecided returns r without its undecided machines, for a caller that reports them in another way.
func WithoutUndecided(r client.Resolved) client.Resolved {
	undecided := ListUndecided(r)
	if len(undecided) == 0 {
		return r
	}

	r.Unknown = nameset.Subtract(r.Unknown, undecided)
	r.Unjudged = nameset.Subtract(r.Unjudged, undecided)
	r.Silent = nil
	return r
}
