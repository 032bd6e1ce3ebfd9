package roster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/internal/trust/sshsig"
)

// The namespaces of signatures.
const (
	KeeperSpace   = "dominion-roster"
	AuthorSpace   = "dominion-order"
	ApproverSpace = "dominion-approval"
)

const maxSignatures = 2 * maxKeepers

// MaxVersion is the size of the largest encoded version in bytes.
const MaxVersion = MaxText + maxSignatures*(sshsig.Max+8)

// ErrFork is wrapped by the error for two versions with one serial.
var ErrFork = errors.New("two different rosters have the same serial number")

// Version is a roster with valid signatures, which may be too few. It is immutable.
type Version struct {
	*Roster
	signatures map[sshsig.Key][]byte
}

// Open decodes a version, and verifies each signature. Every error wraps ErrRoster.
func Open(encoded []byte) (*Version, error) {
	var m fleetpb.RosterVersion
	if len(encoded) > MaxVersion || proto.Unmarshal(encoded, &m) != nil || len(m.Signatures) > maxSignatures {
		return nil, fmt.Errorf("%w: the data is damaged or too large", ErrRoster)
	}
	r, err := Parse(m.Text)
	if err != nil {
		return nil, err
	}
	v, err := (&Version{Roster: r}).With(m.Signatures...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRoster, err)
	}
	return v, nil
}

// With returns the version with more signatures.
func (v *Version) With(signatures ...[]byte) (*Version, error) {
	out := &Version{v.Roster, make(map[sshsig.Key][]byte)}
	maps.Copy(out.signatures, v.signatures)
	for _, signature := range signatures {
		key, err := v.message.Verify(signature, KeeperSpace)
		if err != nil {
			return nil, err
		}
		out.signatures[key] = signature
	}
	return out, nil
}

// Signatures returns all signatures in a fixed order.
func (v *Version) Signatures() (all [][]byte) {
	for _, key := range slices.Sorted(maps.Keys(v.signatures)) {
		all = append(all, v.signatures[key])
	}
	return all
}

// Encode reverses Open.
func (v *Version) Encode() []byte {
	encoded, _ := proto.Marshal(&fleetpb.RosterVersion{Text: v.Text, Signatures: v.Signatures()}) // Bytes always encode.
	return encoded
}

// SignedBy returns one signature for each keeper of a roster who has signed this version.
func (v *Version) SignedBy(r *Roster) map[string][]byte {
	by := make(map[string][]byte)
	for _, key := range slices.Sorted(maps.Keys(v.signatures)) {
		if name := r.owners[key]; slices.Contains(r.Keepers, name) {
			by[name] = v.signatures[key]
		}
	}
	return by
}

// ListJudges returns the rosters whose quorums the version needs. previous may be nil.
func (v *Version) ListJudges(previous *Version) []*Roster {
	if previous == nil {
		return []*Roster{v.Roster}
	}
	return []*Roster{previous.Roster, v.Roster}
}

// Trim returns the version without the signatures that count for nothing. previous may be nil.
func (v *Version) Trim(previous *Version) *Version {
	var counted [][]byte
	for _, r := range v.ListJudges(previous) {
		counted = slices.AppendSeq(counted, maps.Values(v.SignedBy(r)))
	}
	out, _ := (&Version{Roster: v.Roster}).With(counted...) // They were verified before.
	return out
}

// CheckQuorums says whose signatures are missing. With a nil previous it counts only the version's own keepers.
func (v *Version) CheckQuorums(previous *Version) error {
	var lacks []string
	for _, r := range v.ListJudges(previous) {
		if by := v.SignedBy(r); len(by) < r.Quorum {
			others := slices.DeleteFunc(slices.Clone(r.Keepers), func(name string) bool { return by[name] != nil })
			lacks = append(lacks, fmt.Sprintf("%d more of: %s", r.Quorum-len(by), strings.Join(others, ", ")))
			if !slices.Equal(r.KeysOf(others...), v.KeysOf(others...)) {
				lacks[0] += fmt.Sprint(", with their keys of version ", r.Serial)
			}
		}
	}
	if lacks == nil {
		return nil
	}
	return fmt.Errorf("version %d needs %s", v.Serial, strings.Join(slices.Compact(lacks), "; by its own rules "))
}

// CheckPlace returns nil if the version is the one after previous, or the first one after nil.
func (v *Version) CheckPlace(previous *Version) error {
	switch {
	case previous == nil && v.Serial == 1:
		return nil
	case previous == nil:
		return fmt.Errorf("version %d is not the first version, and the previous one is missing", v.Serial)
	case v.Serial == previous.Serial+1 && v.Previous == previous.Digest && v.Fleet == previous.Fleet:
		return nil
	case v.Fleet != previous.Fleet:
		return fmt.Errorf("version %d belongs to a different roster, whose first version is %s",
			v.Serial, Shorten(v.Fleet))
	case v.Serial-previous.Serial <= 1 && v.Digest != previous.Digest &&
		len(v.SignedBy(previous.Roster)) >= previous.Quorum:
		return fmt.Errorf("%w, %d: keepers have signed %s, which contradicts %s", ErrFork, previous.Serial,
			Shorten(v.Digest), Shorten(previous.Digest))
	}
	return fmt.Errorf("version %d (%s) does not follow version %d (%s)", v.Serial, Shorten(v.Digest),
		previous.Serial, Shorten(previous.Digest))
}

// Follow opens the version that replaces previous, which is nil before the first.
func Follow(previous *Version, encoded []byte) (*Version, error) {
	v, err := Open(encoded)
	if err == nil {
		err = v.CheckPlace(previous)
	}
	if err == nil {
		err = v.CheckQuorums(previous)
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// OpenTrusted opens a version for which its source vouches.
func OpenTrusted(encoded []byte) (*Version, error) {
	v, err := Open(encoded)
	if err == nil {
		err = v.CheckQuorums(nil)
	}
	if err != nil {
		return nil, err
	}
	return v, nil
}

// Number returns the serial, which is 0 for nil.
func (v *Version) Number() uint64 {
	if v == nil {
		return 0
	}
	return v.Serial
}
