package session

import (
	"crypto/tls"
	"net"
	"slices"
	"sync"
)

// Below returns the TCP connection below a TLS connection from Listener.HTTP.
func Below(conn *tls.Conn) net.Conn {
	if w, ok := conn.NetConn().(*wire); ok {
		return w.Conn
	}
	return conn.NetConn()
}

// batchChunk is the payload of a DATA frame in a batch. With the header it fills exactly two TLS records.
const batchChunk = 2*dataChunk + HeaderSize

var heldPool = sync.Pool{New: func() any { return new([]byte) }}

// writeData sends p as DATA frames with one write. The caller holds the wire's token for DATA. Frames of
// other goroutines join the batch.
func (s *Session) writeData(id uint64, p []byte) error {
	if len(p) <= dataChunk {
		return s.write(TypeData, id, p)
	}
	held := heldPool.Get().(*[]byte)
	defer heldPool.Put(held)
	s.wire.hold(held)
	defer s.wire.release()
	for part := range slices.Chunk(p, batchChunk) {
		if err := s.write(TypeData, id, part); err != nil {
			return err
		}
	}
	return nil
}

// hold collects all writes in buf until release is called. It ends an earlier hold.
func (w *wire) hold(buf *[]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.releaseHeld()
	*buf, w.held = (*buf)[:0], buf
}

func (w *wire) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.releaseHeld()
}

// releaseHeld writes the held bytes. The caller holds w.mu.
func (w *wire) releaseHeld() {
	if held := w.held; held != nil {
		w.held = nil
		_, _ = w.writeLocked(*held) // an error closes the connection, which ends the session
	}
}
