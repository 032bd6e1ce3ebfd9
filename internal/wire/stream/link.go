package stream

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"dominion/internal/wire/batch"
)

// maxEarly bounds what may arrive while a Link is unwrapped. A machine sends at most an alert then.
const maxEarly = 4 << 10

// Link is the connection that carries a stream between the operator and the overlord. It begins with the
// TLS of the API, which hides and protects the handshake with the machine. After that handshake all bytes
// are encrypted already. So both ends leave the outer TLS, and save a third of a tunnel's encryption.
//
// One goroutine may read, and one may write.
type Link struct {
	tcp   net.Conn
	ahead *bufio.Reader // of tcp; belongs to the reader, like early
	early bytes.Buffer
	beats heartbeats

	mu    sync.Mutex // held during a write
	outer *tls.Conn  // nil once it has ended; only the reader changes it
}

// NewLink returns the Link on a TLS connection. tcp is the connection below it.
func NewLink(outer *tls.Conn, tcp net.Conn) *Link {
	tcp = batch.Direct(tcp)
	return &Link{outer: outer, tcp: tcp, ahead: bufio.NewReaderSize(tcp, batch.Size)}
}

// Unwrap is the operator's step: it sends close_notify, and waits for that of the overlord. Call it between the
// handshake and START. No side has anything to send then, so crypto/tls reads no bytes beyond its end.
func (l *Link) Unwrap() error {
	outer := l.outer
	if outer == nil { // the overlord has ended it already
		return nil
	}
	err := l.endOuter()
	if err == nil {
		_, err = l.early.ReadFrom(io.LimitReader(outer, maxEarly))
	}
	return cut(err)
}

func (l *Link) endOuter() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.outer.CloseWrite()
	l.outer = nil
	if err == nil {
		err = l.tcp.SetWriteDeadline(time.Time{}) // CloseWrite has set one, to fail all later writes
	}
	if err != nil {
		return fmt.Errorf("shut down the outer TLS connection: %w", err)
	}
	return nil
}

// Read implements io.Reader. It answers the peer's close_notify, and goes on without the outer TLS.
func (l *Link) Read(p []byte) (int, error) {
	if l.early.Len() > 0 {
		return l.early.Read(p)
	}
	if l.outer == nil {
		return l.readBare(p)
	}
	n, err := l.outer.Read(p)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	if l.endOuter() != nil { // the end was that of the TCP connection
		return n, io.EOF
	}
	if n == 0 {
		return l.readBare(p)
	}
	return n, nil
}

func (l *Link) readBare(p []byte) (int, error) {
	if l.beats.on {
		return l.readPiece(p)
	}
	return l.ahead.Read(p)
}

// Write implements io.Writer.
func (l *Link) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.outer != nil {
		return l.outer.Write(p)
	}
	if l.beats.on {
		return l.writePiece(p)
	}
	return l.tcp.Write(p)
}

// Close closes the connection without a TLS alert, which would wait for a peer that does not read.
func (l *Link) Close() error {
	l.beats.stop()
	return l.tcp.Close()
}
