package roster

import (
	"fmt"

	"dominion/target"
)

// isForeign reports whether some machines have a version that is neither r nor one before it. r may be nil.
func isForeign(r *Roster, s State) bool {
	switch {
	case s.Serial == 0 || r != nil && s.Digest == r.Digest:
		return false
	case r == nil:
		return true
	}
	return s.IsForeign || s.Serial >= r.Serial
}

// isOfOtherFleet reports whether some machines are known to have a roster with another first version.
func isOfOtherFleet(r *Roster, s State) bool {
	return r != nil && s.Serial > 0 && s.Fleet != "" && s.Fleet != Shorten(r.Fleet)
}

// DescribeForeign says what is wrong with machines whose version is not in r's chain, or returns "". r may be nil.
func DescribeForeign(r *Roster, s State) string {
	switch {
	case isOfOtherFleet(r, s):
		return fmt.Sprintf("another roster, whose first version is %s; only root on the machine can remove it", s.Fleet)
	case isForeign(r, s):
		return fmt.Sprintf("version %d (%s), which the overlord does not have; see: dominion roster publish --help",
			s.Serial, Shorten(s.Digest))
	}
	return ""
}

// CheckNoFork refuses the successor of previous while machines have a version of the same roster that is not in its
// chain, as after a restore. Those machines would never take it, and would refuse everybody who has seen it.
func CheckNoFork(previous, next *Roster, states []Holders) error {
	for _, s := range states {
		if !isForeign(previous, s.State) || isOfOtherFleet(previous, s.State) || s.Digest == next.Digest {
			continue
		}
		names, _ := target.Unfold(s.Machines) // A bad list is no reason to sign.
		return fmt.Errorf("version %d (%s) is in force on %.200s, but the overlord does not have it, which can "+
			"happen after a restore. Signing now would split the roster, and lock its people out of those machines. "+
			"Anybody who has seen that version can bring it back with: dominion roster publish",
			s.Serial, Shorten(s.Digest), target.Fold(names))
	}
	return nil
}
