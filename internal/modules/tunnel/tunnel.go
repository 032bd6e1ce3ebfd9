// Package tunnel joins an operator's stream to a TCP port of this machine.
package tunnel

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dominion/internal/modules/sockets"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/retry"
	"dominion/internal/wire/batch"
	"dominion/internal/wire/stream"
	"dominion/module"
)

// The kernel signals neither that a server has closed a half-closed connection, nor that it has confirmed all input.
// So the pauses between two looks double from the first value to the second.
const (
	firstLook, slowestLook       = 100 * time.Millisecond, 5 * time.Second
	firstConfirm, slowestConfirm = time.Millisecond, 100 * time.Millisecond
)

// In is the input of connect.
type In struct {
	Port    int    `json:"port" doc:"the TCP port" required:"true" min:"1" max:"65535"`
	Address string `json:"address" doc:"which of the machine's own IP addresses to connect to. The default is loopback or, if the port is not open there, the only address on which the port listens" max:"45"`
}

// Out is the output of connect.
type Out struct {
	In  int64 `json:"in_bytes" doc:"bytes from the operator to the port"`
	Out int64 `json:"out_bytes" doc:"bytes from the port to the operator"`
}

// Module returns the module.
func Module(serve stream.Server) module.Module {
	connect := func(ctx context.Context, env *module.Env, in In) (Out, error) {
		c := &connection{inputOver: make(chan struct{})}
		open := func(stream.Size, []byte) (stream.Endpoint, error) { return c, c.dial(ctx, in) }
		err := serve(ctx, env, stream.Target{Open: open, AwaitClosed: c.awaitClosed, WasReset: c.wasReset})
		return c.counts, err
	}
	return module.Module{Name: "tunnel", Doc: "Tunnels to the TCP ports of a machine.", Methods: []module.Method{
		module.Func("connect",
			"Opens a tunnel to a TCP port of the machine; dominion connect and dominion forward call it.",
			module.Change, connect, module.MethodOptions{Timeout: -1}),
	}}
}

// connection is the stream.Endpoint of a tunnel. Its exit status is 1 if the TCP connection broke, or
// input did not reach the server.
type connection struct {
	tcp    *net.TCPConn
	data   net.Conn // tcp, for reads and writes
	counts Out      // each field belongs to the goroutine of its direction
	broken atomic.Bool
	closed atomic.Bool // The server has read all input so far, and has closed the connection.
	reset  atomic.Bool // The connection broke before the server had ended its output.

	writing   sync.Mutex // Input holds it until it has noted its error.
	once      sync.Once
	inputOver chan struct{} // closed when no more input can be delivered
}

// dial connects to the port. Until the input has ended, every close is a reset, even that of a killed agent. So the
// server does not take a part of the input for the whole.
func (c *connection) dial(ctx context.Context, in In) error {
	conn, err := dialPort(ctx, in.Address, uint16(in.Port))
	if err != nil {
		return err
	}
	c.tcp, c.data = conn.(*net.TCPConn), batch.Direct(conn)
	_ = c.tcp.SetLinger(0) // It fails only after Close.
	return nil
}

func (c *connection) Read(p []byte) (int, error) {
	n, err := c.data.Read(p)
	c.counts.Out += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		c.reset.Store(true)
		c.fail()
		err = io.EOF // the operator still gets the earlier output
	}
	return n, err
}

func (c *connection) Input(p []byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	n, err := c.data.Write(p)
	if errors.Is(err, syscall.ECONNRESET) { // After the server's orderly end it is EPIPE.
		c.reset.Store(true)
	}
	if c.counts.In += int64(n); err != nil || c.closed.Load() {
		c.fail()
	}
}

// wasReset reports whether a reset has ended the output. The kernel tells only one call of a reset. If that is a write,
// Read sees an orderly end.
func (c *connection) wasReset() bool {
	connected := false
	if raw, err := c.tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // It fails only after Close.
			_, err := syscall.Getpeername(int(fd))
			connected = err == nil
		})
	}
	if !connected { // Otherwise a write may block.
		c.writing.Lock()
		defer c.writing.Unlock()
	}
	return c.reset.Load()
}

func (c *connection) EndInput() {
	_ = c.tcp.SetLinger(-1) // It fails only after Close.
	_ = c.tcp.CloseWrite()  // It fails after a reset, which Read or Wait reports.
	c.once.Do(func() { close(c.inputOver) })
}

func (c *connection) fail() {
	c.broken.Store(true)
	c.once.Do(func() { close(c.inputOver) })
}

func (c *connection) Resize(stream.Size) {}

// unconfirmed returns the number of bytes that the server's socket has not confirmed. It notes a reset.
func (c *connection) unconfirmed() (n int) {
	var errno int
	raw, err := c.tcp.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { // Neither call fails on an open TCP socket.
			n, _ = linux.Unacknowledged(int(fd))
			errno, _ = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR)
		})
	}
	if err != nil || errno != 0 {
		c.fail()
	}
	return n
}

// awaitClosed tells a server that has closed the connection from one that still reads. TCP shows both as the end of
// the output, but the server's socket is on this machine.
func (c *connection) awaitClosed() bool {
	server, own := c.tcp.RemoteAddr().(*net.TCPAddr).AddrPort(), c.tcp.LocalAddr().(*net.TCPAddr).AddrPort()
	backoff := retry.Backoff{First: firstLook, Most: slowestLook}
	for {
		select {
		case <-c.inputOver:
			return false
		case <-time.After(backoff.Next()):
		}
		gone := sockets.Closed(server, own)
		c.closed.Store(gone) // From here on Input notes a loss, and unconfirmed finds an earlier one.
		if c.unconfirmed() == 0 && gone {
			return !c.broken.Load()
		}
		c.closed.Store(false)
	}
}

// Wait returns 0 only when the server's socket has all input. A write succeeds even if the server has closed.
func (c *connection) Wait() byte {
	<-c.inputOver
	backoff := retry.Backoff{First: firstConfirm, Most: slowestConfirm}
	for !c.broken.Load() && !c.closed.Load() {
		if c.unconfirmed() <= 1 { // The server need not confirm the end.
			break
		}
		time.Sleep(backoff.Next())
	}
	if c.broken.Load() {
		return 1
	}
	return 0
}

func (c *connection) Close() {
	_ = c.tcp.Close() // Input and Read have reported any loss
	c.fail()
}
