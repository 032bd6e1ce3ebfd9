// Package tunnel joins an operator's stream to a TCP port of this machine.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dominion/internal/batch"
	"dominion/internal/stream"
	"dominion/module"
)

const dialTime = 10 * time.Second

// In is the input of connect.
type In struct {
	Port int `json:"port" doc:"the TCP port on the loopback address" required:"true" min:"1" max:"65535"`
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
		err := serve(ctx, env, stream.Target{Open: func(stream.Size) (stream.Endpoint, error) { return c, c.dial(ctx, in.Port) }})
		return c.counts, err
	}
	return module.Module{Name: "tunnel", Doc: "Tunnels to the TCP ports of a machine.", Methods: []module.Method{
		module.Func("connect", "Joins a stream to a port; dominion connect and dominion forward call it.", module.Change, connect, module.MethodOptions{Timeout: -1}),
	}}
}

// connection is the stream.Endpoint of a tunnel. Its exit status is 1 if the TCP connection broke.
type connection struct {
	tcp    *net.TCPConn
	data   net.Conn // tcp, for reads and writes
	counts Out      // each field belongs to the goroutine of its direction
	broken atomic.Bool
	whole  atomic.Bool // the operator has ended the input

	once      sync.Once
	inputOver chan struct{} // closed when no more input can be delivered
}

// dial connects to the IPv4 loopback address, or else to that of IPv6.
func (c *connection) dial(ctx context.Context, port int) error {
	d := net.Dialer{Timeout: dialTime}
	conn, err := d.DialContext(ctx, "tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		conn, _ = d.DialContext(ctx, "tcp", "[::1]:"+strconv.Itoa(port)) // the first error says more
	}
	var ok bool
	switch c.tcp, ok = conn.(*net.TCPConn); {
	case ok:
		c.data = batch.Direct(conn)
		return nil
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("connection refused: nothing listens on port %d of localhost", port)
	}
	return err
}

func (c *connection) Read(p []byte) (int, error) {
	n, err := c.data.Read(p)
	c.counts.Out += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		c.fail()
		err = io.EOF // the operator still gets the earlier output
	}
	return n, err
}

func (c *connection) Input(p []byte) {
	n, err := c.data.Write(p)
	if c.counts.In += int64(n); err != nil {
		c.fail()
	}
}

func (c *connection) EndInput() {
	c.whole.Store(true)
	_ = c.tcp.CloseWrite() // fails if the peer has closed, and then Read or Input knows more
	c.once.Do(func() { close(c.inputOver) })
}

func (c *connection) fail() {
	c.broken.Store(true)
	c.once.Do(func() { close(c.inputOver) })
}

func (c *connection) Resize(stream.Size) {}

func (c *connection) Wait() byte {
	if <-c.inputOver; c.broken.Load() {
		return 1
	}
	return 0
}

// Close resets a connection whose input was cut, so that the server does not take it for complete.
func (c *connection) Close() {
	if !c.whole.Load() {
		_ = c.tcp.SetLinger(0) // fails only if it is closed
	}
	_ = c.tcp.Close() // Input and Read have reported any loss
	c.fail()
}
