// Package batch saves system calls on a TLS connection that carries much data. crypto/tls makes one or two
// for each record of 16 KiB, and they cost more than the encryption.
package batch

import (
	"bufio"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
)

// Size is the number of bytes that are worth one system call.
const Size = 128 << 10

// Conn goes below a TLS connection. It passes everything through, except during the methods of TLS.
type Conn struct {
	net.Conn

	in     *bufio.Reader // nil until TLS.Read; belongs to the reader, like noWait
	noWait bool

	mu      sync.Mutex
	holding bool
	out     []byte
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	switch {
	case c.in == nil:
		return c.Conn.Read(p)
	case c.noWait && c.in.Buffered() == 0:
		return 0, os.ErrDeadlineExceeded // crypto/tls can read on after a timeout
	}
	return c.in.Read(p)
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.holding {
		return c.Conn.Write(p)
	}
	c.out = append(c.out, p...)
	return len(p), nil
}

// TLS is a TLS connection over a Conn. One goroutine may read, and one may write.
type TLS struct {
	*tls.Conn
	Below *Conn
}

// Read returns all records that have arrived, as far as they fit.
func (t TLS) Read(p []byte) (int, error) {
	c := t.Below
	if c.in == nil {
		c.in = bufio.NewReaderSize(c.Conn, Size)
	}
	n, err := t.Conn.Read(p)
	for c.noWait = true; err == nil && n < len(p); {
		var more int
		more, err = t.Conn.Read(p[n:])
		n += more
	}
	if c.noWait = false; n > 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return n, err
}

// Write sends all records of p with one write.
func (t TLS) Write(p []byte) (int, error) {
	c := t.Below
	c.mu.Lock()
	c.holding, c.out = true, c.out[:0]
	c.mu.Unlock()
	n, err := t.Conn.Write(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holding = false; err == nil {
		_, err = c.Conn.Write(c.out)
	}
	return n, err
}

// Close closes the connection without a TLS alert, which would wait for a peer that does not read.
func (t TLS) Close() error { return t.Below.Close() }
