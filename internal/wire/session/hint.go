package session

import "google.golang.org/protobuf/encoding/protowire"

// fieldFiles is the number of Call.files.
const fieldFiles = 45

// WantsHint reports whether a hint would not wait behind other bytes. So hints never fill the queue of a slow peer.
func (s *Session) WantsHint() bool {
	s.wire.mu.Lock()
	defer s.wire.mu.Unlock()
	return s.wire.waiting == 0
}

// EncodeHint returns the part of a CALL that has a hint.
func EncodeHint(hint []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, fieldFiles, protowire.BytesType), hint)
}
