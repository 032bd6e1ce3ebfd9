package session

import "google.golang.org/protobuf/encoding/protowire"

// FeatureHints says that an agent takes the files of a copy from Call.files, and a sub-overlord from Delegate.files.
const FeatureHints = "hints"

// fieldFiles is the number of Call.files.
const fieldFiles = 45

// WantsHint reports whether the peer uses a hint, and the hint would not wait behind other bytes. So hints never fill
// the queue of a slow peer.
func (s *Session) WantsHint() bool {
	s.wire.mu.Lock()
	isIdle := s.wire.waiting == 0
	s.wire.mu.Unlock()
	return isIdle && s.PeerHas(FeatureHints)
}

// EncodeHint returns the part of a CALL that has a hint.
func EncodeHint(hint []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, fieldFiles, protowire.BytesType), hint)
}
