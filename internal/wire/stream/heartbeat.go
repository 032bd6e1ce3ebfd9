package stream

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"
)

// HeartbeatHeader asks for heartbeats in the request for a stream, and grants them in the answer. Its value is "1".
const HeartbeatHeader = "Dominion-Heartbeat"

const (
	heartbeatEvery = 15 * time.Second
	silentAfter    = 45 * time.Second
	lengthSize     = 4
)

var errSilent = errors.New("the connection between operator and overlord timed out after 45s without data")

// heartbeats keep proxies and balancers from closing a quiet stream. Once the outer TLS has ended, a Link that has
// them sends pieces: a length, and as many bytes. An empty piece is a heartbeat. No reader above the Link sees it,
// so the stream still counts as idle.
type heartbeats struct {
	on bool

	left  int64 // The reader owns this number of unread bytes in the current piece.
	heard bool  // The reader owns this flag. The peer's heartbeats begin with its first piece.

	out   []byte                     // Link.mu guards it.
	timer atomic.Pointer[time.Timer] // The first piece starts it.
}

// UseHeartbeats turns heartbeats on. Both ends must call it, before the outer TLS ends.
func (l *Link) UseHeartbeats() { l.beats.on = true }

// writePiece needs l.mu. The heartbeats begin only now, because a peer that has not yet read the end of the outer
// TLS would lose them.
func (l *Link) writePiece(p []byte) (int, error) {
	b := &l.beats
	if b.timer.Load() == nil {
		b.timer.Store(time.AfterFunc(heartbeatEvery, l.sendHeartbeat))
	}
	b.out = append(binary.BigEndian.AppendUint32(b.out[:0], uint32(len(p))), p...)
	n, err := l.tcp.Write(b.out)
	return max(n-lengthSize, 0), err
}

func (l *Link) sendHeartbeat() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := l.writePiece(nil); err == nil { // The reader reports a broken connection.
		l.beats.timer.Load().Reset(heartbeatEvery)
	}
}

func (b *heartbeats) stop() {
	if timer := b.timer.Load(); timer != nil {
		timer.Stop()
	}
}

// readPiece skips heartbeats. Only the time in which it waits counts as the peer's silence.
func (l *Link) readPiece(p []byte) (int, error) {
	b := &l.beats
	for b.left == 0 {
		l.limitSilence(lengthSize)
		var length [lengthSize]byte
		if _, err := io.ReadFull(l.ahead, length[:]); err != nil {
			return 0, orSilent(err)
		}
		b.left, b.heard = int64(binary.BigEndian.Uint32(length[:])), true
	}
	l.limitSilence(1)
	n, err := l.ahead.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, orSilent(err)
}

// limitSilence sets the deadline if a read of n bytes has to wait for the peer.
func (l *Link) limitSilence(n int) {
	if l.beats.heard && l.ahead.Buffered() < n {
		_ = l.tcp.SetReadDeadline(time.Now().Add(silentAfter)) // If this fails, so does the read.
	}
}

func orSilent(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errSilent
	}
	return err
}
