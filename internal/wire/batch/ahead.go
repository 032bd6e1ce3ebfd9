package batch

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"dominion/internal/sys/linux"
)

// largeRead is the number of bytes after which more are likely to follow.
const largeRead = 8 << 10

var buffers = sync.Pool{New: func() any { return new([Size]byte) }}

// Ahead goes below a TLS connection. While much data arrives over TCP, it reads up to Size bytes at once, in the manner
// of Direct. It has a buffer only while that holds unread bytes, so a connection that waits costs no memory. One
// goroutine may read at a time.
type Ahead struct {
	net.Conn

	isBusy bool
	raw    syscall.RawConn // raw is nil until the connection is first busy.
	try    func(fd uintptr) (done bool)
	buf    *[Size]byte
	unread []byte // unread is a part of buf.
	err    error  // err is the result of try.
}

// Expect treats the next Read as one of a busy connection.
func (a *Ahead) Expect() { a.isBusy = true }

// Read implements net.Conn.
func (a *Ahead) Read(p []byte) (int, error) {
	if len(a.unread) == 0 {
		tcp, isTCP := a.Conn.(*net.TCPConn)
		if !a.isBusy || !isTCP || len(p) == 0 {
			n, err := a.Conn.Read(p)
			a.isBusy = n >= largeRead
			return n, err
		}
		if err := a.fill(tcp); err != nil {
			return 0, err
		}
		a.isBusy = len(a.unread) >= largeRead
	}

	n := copy(p, a.unread)
	a.unread = a.unread[n:]
	a.dropEmptyBuffer()
	return n, nil
}

// fill waits for at least one byte. Its errors are like those of tcp.Read.
func (a *Ahead) fill(tcp *net.TCPConn) (err error) {
	if a.raw == nil {
		a.try = a.tryRead
		if a.raw, err = tcp.SyscallConn(); err != nil {
			return err
		}
	}

	err = a.raw.Read(a.try)
	switch {
	case err != nil:
		err = errors.Unwrap(err)
	case a.err != nil:
		err = os.NewSyscallError("read", a.err)
	case len(a.unread) == 0:
		return io.EOF
	default:
		return nil
	}
	return &net.OpError{Op: "read", Net: "tcp", Source: tcp.LocalAddr(), Addr: tcp.RemoteAddr(), Err: err}
}

func (a *Ahead) tryRead(fd uintptr) bool {
	a.buf = buffers.Get().(*[Size]byte)
	n, err := linux.ReadNow(fd, a.buf[:])
	a.unread, a.err = a.buf[:max(n, 0)], err
	a.dropEmptyBuffer()
	return !errors.Is(err, syscall.EAGAIN)
}

func (a *Ahead) dropEmptyBuffer() {
	if len(a.unread) == 0 {
		buffers.Put(a.buf)
		a.buf, a.unread = nil, nil
	}
}
