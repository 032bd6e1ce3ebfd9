package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/wire/stream"
)

// prefetchLife bounds the age of the names that an order is signed for. Reading a secret from a
// terminal, or sending a file, may come between Prefetch and Call.
const prefetchLife = 2 * time.Second

// prefetched is a Resolve response that no order has used yet.
type prefetched struct {
	req    *apipb.ResolveRequest
	method string
	resp   *apipb.ResolveResponse
	at     time.Time
	isRead bool // isRead reports whether a Resolve has had it. Only another Prefetch makes it usable again.
}

func (p *prefetched) answers(req *apipb.ResolveRequest) bool {
	return p != nil && time.Since(p.at) <= prefetchLife && proto.Equal(p.req, req)
}

// Prefetch fetches in one request everything that an order needs: the machines, the method's schema, and
// whether the overlord delegates by default. Conn.Schema, Conn.Delegates, and the next Resolve or Call
// with the same target and options then need no request for them. Prefetch only saves time. It returns an
// error if the overlord cannot be asked, and leaves other errors to those functions.
//
// For a terminal or tunnel, it also begins to dial the connection that OpenStream needs.
func (c *Client) Prefetch(ctx context.Context, method string) error {
	if stream.Opens(method) {
		c.conn.prepareSpare(ctx)
	}
	if c.opt.MapFile != "" || c.opt.Rerun != "" || c.opt.Narrow { // these requests are costly to make twice
		return nil
	}
	req := c.resolveRequest(plan{}, narrowing{})
	if c.conn.reusePrefetched(req, method) {
		return nil
	}
	req.Method = method
	resp, err := c.conn.Fleet.Resolve(ctx, req)
	switch call.CodeOf(err) {
	case call.OK:
	case call.Invalid, call.NotFound, call.NoMatch, call.TooMany, call.Failed:
		return nil
	default:
		return fmt.Errorf("resolve %q: %w", c.target, err)
	}
	req.Method = ""
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.conn.prefetched = &prefetched{req: req, method: method, resp: resp, at: time.Now()}
	if resp.Modules == nil { // Conn.Schema asks again, and gets the error.
		return nil
	}
	cat, err := c.conn.readCatalogue(resp.Modules)
	if err == nil {
		c.conn.remember(method, cat)
	}
	return err
}

// takePrefetched returns the prefetched answer to a request, once; nil if there is none.
func (c *Conn) takePrefetched(req *apipb.ResolveRequest) *apipb.ResolveResponse {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.prefetched
	if !p.answers(req) || p.isRead {
		c.prefetched = nil
		return nil
	}
	p.isRead = true
	return p.resp
}

// reusePrefetched reports whether the last Prefetch is recent and asked the same, and makes its answer usable again.
// So a command may check its target before it prepares the order.
func (c *Conn) reusePrefetched(req *apipb.ResolveRequest, method string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.prefetched
	if !p.answers(req) || p.method != method {
		return false
	}
	p.isRead = false
	return true
}

// dropPrefetched makes the next order ask again, because this one may change the answer.
func (c *Conn) dropPrefetched() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefetched = nil
}
