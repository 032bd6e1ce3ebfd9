// Package blob caches files by their SHA-256: those uploaded to an overlord for distribution, and
// those it fetched from its parent.
//
// A file comes from a source that can resume at any offset. It is downloaded once for all its
// readers, who read it while it grows. A file is whole once its bytes match its digest; until then
// no reader gets the last byte. On a mismatch the file is removed and its readers get an error. An
// interrupted download resumes where it stopped, even after a restart.
//
// Small files travel together in a Pack, which is cached like a file.
//
// In the directory:
//
//	HEX       a whole file, by its digest in hexadecimal
//	HEX.part  a partial download
//	HEX.up    an upload, by its UploadID until its digest is known
package blob

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Digest is the SHA-256 of a file's bytes.
type Digest [sha256.Size]byte

const digestPrefix = "sha256:"

// ErrDigest is wrapped by every error about a malformed digest.
var ErrDigest = errors.New("not a valid digest")

// ParseDigest parses "sha256:" and 64 lower-case hexadecimal digits. Errors wrap ErrDigest.
func ParseDigest(text string) (d Digest, err error) {
	digits, ok := strings.CutPrefix(text, digestPrefix)
	if !ok || len(digits) != hex.EncodedLen(len(d)) || strings.ContainsAny(digits, "ABCDEF") {
		return d, fmt.Errorf("%w: %.80q; expected sha256: and %d hexadecimal digits", ErrDigest, text, hex.EncodedLen(len(d)))
	}
	if _, err := hex.Decode(d[:], []byte(digits)); err != nil {
		return Digest{}, fmt.Errorf("%w: %.80q: %v", ErrDigest, text, err)
	}
	return d, nil
}

// String returns the form that ParseDigest accepts.
func (d Digest) String() string { return digestPrefix + d.hex() }

func (d Digest) hex() string { return hex.EncodeToString(d[:]) }

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) (err error) {
	*d, err = ParseDigest(string(b))
	return err
}
