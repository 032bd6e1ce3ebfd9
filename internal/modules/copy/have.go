package copy

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
)

// Have describes the files that the receiver of a fetch has already. It divides them into groups, and has a Sum for
// each. A machine divides its own files in the same way, and leaves out the groups with one of those sums.
type Have struct {
	Umask fs.FileMode // Umask has the permissions that the receiver takes away.
	Large int64       // Large is the size from which a file is a group of its own.
	Run   int64       // Run is the average number of other files and directories in a group.
	Sums  []Sum
}

// Sum is the start of the SHA-256 of a group's first entry, and then the start of that of the whole group.
type Sum [SumSize]byte

// The sizes of a Sum and of its first part, in bytes.
const (
	SumSize   = 21
	sumPrefix = 5
)

// HaveKey returns the key of GetIn.Resume for a machine's Have.
func HaveKey(machine string) string { return "have/" + machine }

// String returns the text that ParseHave reads.
func (h Have) String() string {
	var sums []byte
	for _, sum := range h.Sums {
		sums = append(sums, sum[:]...)
	}
	return fmt.Sprintf("1 %d %d %d %s", uint32(h.Umask), h.Large, h.Run, base64.RawURLEncoding.EncodeToString(sums))
}

// ParseHave parses the result of Have.String.
func ParseHave(text string) (Have, error) {
	malformed := call.Errorf(call.Invalid, "resume: %.100q is not a valid list of checksums", text)
	parts := strings.SplitN(text, " ", 5)
	if len(parts) != 5 {
		return Have{}, malformed
	}

	// The comparison at the end finds whatever these steps could not read.
	umask, _ := strconv.ParseUint(parts[1], 10, 9)
	h := Have{Umask: fs.FileMode(umask)}
	h.Large, _ = strconv.ParseInt(parts[2], 10, 64)
	h.Run, _ = strconv.ParseInt(parts[3], 10, 64)
	sums, _ := base64.RawURLEncoding.DecodeString(parts[4])
	for ; len(sums) >= SumSize; sums = sums[SumSize:] {
		h.Sums = append(h.Sums, Sum(sums))
	}
	if h.Large < 1 || h.Run < 1 || h.String() != text {
		return Have{}, malformed
	}
	return h, nil
}

// sumSet is a sorted list of sums.
type sumSet []Sum

func newSumSet(sums []Sum) sumSet {
	return slices.SortedFunc(slices.Values(sums), func(a, b Sum) int { return bytes.Compare(a[:], b[:]) })
}

// hasPrefix reports whether a sum begins with some bytes.
func (s sumSet) hasPrefix(prefix []byte) bool {
	_, found := slices.BinarySearchFunc(s, prefix, func(sum Sum, prefix []byte) int {
		return bytes.Compare(sum[:len(prefix)], prefix)
	})
	return found
}
