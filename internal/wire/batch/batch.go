// Package batch saves system calls on a connection that carries much data. crypto/tls makes one or two for
// each record of 16 KiB, and they cost more than the encryption.
package batch

import (
	"crypto/tls"
	"net"
	"sync"
)

// Size is the number of bytes that are worth one system call. Larger batches are slower: they leave the
// processor's cache.
const Size = 128 << 10

// Conn goes below a TLS connection. It passes everything through, except during WriteAll.
type Conn struct {
	net.Conn

	mu      sync.Mutex
	holding bool
	out     []byte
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

// WriteAll writes parts to above, the TLS connection over c, and sends all records with one write. Only one
// goroutine may call it at a time.
func (c *Conn) WriteAll(above *tls.Conn, parts ...[]byte) (err error) {
	c.mu.Lock()
	c.holding, c.out = true, c.out[:0]
	c.mu.Unlock()
	for i := 0; i < len(parts) && err == nil; i++ {
		_, err = above.Write(parts[i])
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holding = false; err == nil {
		_, err = c.Conn.Write(c.out)
	}
	return err
}

// Write writes p to conn, with WriteAll if that is a TLS connection over a Conn. After an error, a part of p may have
// been sent.
func Write(conn net.Conn, p []byte) (int, error) {
	above, ok := conn.(*tls.Conn)
	if !ok {
		return conn.Write(p)
	}
	below, ok := above.NetConn().(*Conn)
	if !ok {
		return conn.Write(p)
	}
	if err := below.WriteAll(above, p); err != nil {
		return 0, err
	}
	return len(p), nil
}
