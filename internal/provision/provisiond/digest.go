package provisiond

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// digest is a SHA-256.
type digest [sha256.Size]byte

// errDigest is wrapped by every error about a digest header.
var errDigest = errors.New("missing or invalid Digest header")

// String returns "sha-256=BASE64".
func (d digest) String() string { return "sha-256=" + base64.StdEncoding.EncodeToString(d[:]) }

// parseDigest parses the Digest header, a list of ALGORITHM=BASE64 that must have sha-256 exactly once
// (RFC 3230 section 4.3.2, RFC 5843).
func parseDigest(s string) (digest, error) {
	var d digest
	found := false
	if len(s) > 4096 {
		return d, fmt.Errorf("%w: the header is too long (%d bytes)", errDigest, len(s))
	}
	for part := range strings.SplitSeq(s, ",") {
		name, v, _ := strings.Cut(strings.TrimSpace(part), "=")
		if !strings.EqualFold(name, "sha-256") {
			continue
		}
		b, err := base64.StdEncoding.DecodeString(v)
		if err != nil || len(b) != len(d) || base64.StdEncoding.EncodeToString(b) != v || found { // the decoder ignores newlines
			return digest{}, fmt.Errorf("%w: %.100q", errDigest, s)
		}
		found = true
		copy(d[:], b)
	}
	if !found {
		return d, fmt.Errorf("%w: no sha-256 in %.100q", errDigest, s)
	}
	return d, nil
}
