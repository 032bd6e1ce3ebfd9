package bundle

import (
	"crypto/sha256"
	"encoding/binary"

	"dominion/blob"
)

// Limits of a hint.
const (
	MaxHintManifest = 128 << 10 // MaxHintManifest is the size of a manifest that is too large for a hint.
	MaxHintContent  = 128 << 10 // MaxHintContent limits the bytes of the manifest's files together.
	maxHintFiles    = 2048      // A manifest in a hint cannot list so many.
	maxHint         = MaxHintManifest + MaxHintContent + maxHintFiles*sizeBytes
)

// sizeBytes is the length of the size before a block, and before a file of a hint.
const sizeBytes = 4

// AppendHint adds a file to a hint.
func AppendHint(hint, content []byte) []byte { return blob.AppendPacked(hint, content) }

// ReadHint returns the files of a hint by their SHA-256, so a file that is found by a signed digest is verified. They
// alias the hint. A malformed hint has no files.
func ReadHint(hint []byte) map[blob.Digest][]byte {
	if len(hint) == 0 || len(hint) > maxHint {
		return nil
	}
	files := make(map[blob.Digest][]byte)
	for count := 0; len(hint) > 0; count++ {
		if len(hint) < sizeBytes || count == maxHintFiles {
			return nil
		}
		size, rest := binary.BigEndian.Uint32(hint), hint[sizeBytes:]
		if uint64(size) > uint64(len(rest)) {
			return nil
		}
		files[sha256.Sum256(rest[:size])], hint = rest[:size:size], rest[size:]
	}
	return files
}
