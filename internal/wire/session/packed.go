package session

import (
	"fmt"

	"dominion/internal/wire/compress"
)

// mostShrinkage bounds the ratio that the pacer believes. Otherwise megabytes of zeros would count as nothing in
// flight, and a call would wait until a busy receiver has expanded them all.
const mostShrinkage = 32

// shouldPack reports whether the stream's next block is worth compressing.
func (st *Stream) shouldPack() bool {
	switch st.name {
	case upStream, downStream: // They are encrypted.
		return false
	case "order", "events": // They have arguments or the results of several machines; see docs/protocol/threats.md.
		return false
	}
	p := st.s.pacer.Load()
	return p != nil && p.IsSlow()
}

// sendPacked sends at most MaxData bytes as one PACKED frame, or as DATA if they do not shrink.
func (st *Stream) sendPacked(block []byte) error {
	if !st.s.pool.compression.Allow(len(block)) {
		return st.sendData(block)
	}
	buf := bufPool.Get().(*[bufSize]byte)
	defer bufPool.Put(buf)
	packed, isSmaller := st.encoder.Shrink(buf[:0], block)
	if !isSmaller {
		return st.sendData(block)
	}

	if err := st.awaitTurn(); err != nil {
		return err
	}
	defer st.s.wire.giveRoom()
	if _, err := st.awaitRoom(); err != nil {
		return err
	}
	if err := st.s.write(TypePacked, st.id, packed); err != nil {
		return err
	}
	st.s.noteSent(len(block), max(len(packed), len(block)/mostShrinkage))
	return nil
}

// onPacked expands a frame to at most MaxData bytes, which need credit like any DATA.
func (s *Session) onPacked(id uint64, body []byte) error {
	if s.stream(id) == nil {
		return s.late(TypePacked, id)
	}

	buf := bufPool.Get().(*[bufSize]byte)
	n, err := compress.Expand(buf[:MaxData], body)
	if err != nil {
		bufPool.Put(buf)
		return fmt.Errorf("%w: PACKED for stream %d: %v", ErrProtocol, id, err)
	}
	kept, err := s.onData(id, buf[:n], buf)
	if !kept {
		bufPool.Put(buf)
	}
	return err
}
