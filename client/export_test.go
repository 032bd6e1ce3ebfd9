package client

import (
	"context"
	"net/http"
	"time"
)

// Patience sets how long a connection waits for a silent overlord; it is for
// connections that were not used yet.
func (c *Conn) Patience(stream, ping, answer time.Duration) {
	*c.timeouts = timeouts{stream: stream, ping: ping, answer: answer, whole: answer, first: time.Millisecond, most: 50 * time.Millisecond}
}

// PingEvery sets when a silent TLS connection is given up.
func (c *Conn) PingEvery(after, wait time.Duration) {
	c.transports.newest.HTTP2 = &http.HTTP2Config{SendPingTimeout: after, PingTimeout: wait}
}

// Clock sets what the connection takes for the time when it looks at its certificate.
func (c *Conn) Clock(now func() time.Time) { c.renewal.clock = now }

// Look is the look at the certificate that comes once an hour.
func (c *Conn) Look(ctx context.Context) error { return c.renewIfDue(ctx) }

// CheckManifests is checkManifests.
var CheckManifests = checkManifests
