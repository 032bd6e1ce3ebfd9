package batch

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"

	"dominion/internal/linux"
)

// Direct returns a TCP connection whose reads and writes bypass Go's scheduler, and any other unchanged.
// Deadlines and Close work as usual. One goroutine may read, and one may write.
//
// After a pause, each ordinary system call wakes the runtime's monitor thread, which then polls every 20 µs. A
// process that relays bytes pauses thousands of times a second, and would switch threads for that most of the time.
func Direct(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	return &direct{Conn: conn, raw: raw}
}

type direct struct {
	net.Conn
	raw syscall.RawConn
}

func (d *direct) Read(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	waitErr := d.raw.Read(func(fd uintptr) bool {
		n, err = linux.ReadNow(fd, p) // a call that does not block is not interrupted
		return !errors.Is(err, syscall.EAGAIN)
	})
	switch {
	case waitErr != nil:
		return 0, waitErr
	case err != nil:
		return 0, os.NewSyscallError("read", err)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

func (d *direct) Write(p []byte) (n int, err error) {
	waitErr := d.raw.Write(func(fd uintptr) bool {
		for err = nil; err == nil && n < len(p); {
			var more int
			more, err = linux.WriteNow(fd, p[n:])
			n += max(more, 0)
		}
		return !errors.Is(err, syscall.EAGAIN)
	})
	if waitErr != nil {
		return n, waitErr
	}
	return n, os.NewSyscallError("write", err)
}
