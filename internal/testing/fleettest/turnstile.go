package fleettest

import (
	"net"
	"runtime"
	"time"
)

// An order to a large crowd wakes all its machines at once, and each checks the signature. Their heartbeats would wait
// behind that work until the overlord closes the sessions. Real machines have their own processors.

const (
	// largestHeartbeat has room for a PING with a few acknowledgements, but not for an order.
	largestHeartbeat = 200
	// longestTurn replaces session.DeadAfter in a large crowd, because a waiting machine reads no heartbeat.
	longestTurn = 10 * time.Minute
)

// turnstile keeps the scheduler's queue short. It needs a capacity of one.
type turnstile chan struct{}

// pass lets one caller through each time that the other runnable goroutines have run.
func (t turnstile) pass() {
	t <- struct{}{}
	runtime.Gosched()
	<-t
}

// pacedConn sends its reader through a turnstile with everything but heartbeats.
type pacedConn struct {
	*net.TCPConn
	turns turnstile // It is nil during the handshake, so that a restart remains a storm.
}

// Read implements net.Conn.
func (c *pacedConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if c.turns != nil && n > largestHeartbeat {
		c.turns.pass()
	}
	return n, err
}
