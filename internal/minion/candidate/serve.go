package candidate

import (
	"context"
	"fmt"
	"time"

	"dominion/confd"
	"dominion/internal/sys/retry"
)

// Waits between attempts to open the socket, doubling each time. Failures are not reported until
// listenSoon, because another goroutine closes the previous key's socket just after its server ends.
const (
	listenFirst = 10 * time.Millisecond
	listenSoon  = 200 * time.Millisecond
	listenMost  = 10 * time.Second
)

// Run answers queries until ctx ends, whenever there is something to serve. It retries a socket that
// cannot be opened, so a port in use does not stop the agent.
func (c *Candidate) Run(ctx context.Context) {
	c.note(func() { c.running = true })
	defer c.note(func() { c.running, c.bound = false, nil })
	backoff, said := retry.Backoff{First: listenFirst, Most: listenMost}, ""
	for ctx.Err() == nil {
		s := c.wanted()
		if s == nil {
			backoff.Reset()
			said = ""
			select {
			case <-c.swap:
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		served, err := c.serve(ctx, s)
		if served && (err == nil || time.Since(began) > listenMost) { // keep backing off if the socket fails right after opening
			backoff.Reset()
			said = ""
		}
		if err == nil {
			continue
		}
		wait := backoff.Next()
		if why := err.Error(); why != said && wait > listenSoon {
			said = why
			c.note(func() { c.deaf = why })
			c.log.Error("cannot serve confd queries; retrying", "address", c.opt.Listen, "error", err)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-c.swap: // setServer has cleared c.deaf
			said = ""
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// serve opens the socket and answers queries. served reports whether the socket was opened. The error is
// nil if the server was replaced or ctx has ended.
func (c *Candidate) serve(ctx context.Context, s *confd.Server) (served bool, err error) {
	conn, err := confd.Listen(ctx, c.opt.Listen)
	if err != nil {
		return false, err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	c.note(func() { c.bound, c.address, c.deaf = s, conn.LocalAddr().String(), "" })
	c.log.Info("answering confd queries", "address", conn.LocalAddr().String())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx, conn) }()
	for {
		select {
		case <-c.swap:
			if c.wanted() == s {
				continue
			}
			stop()
			if err := <-done; err != nil { // harmless: this server has stopped anyway
				c.log.Debug("the previous confd server stopped with an error", "error", err)
			}
			c.note(func() { c.bound = nil })
			return true, nil
		case err := <-done:
			c.note(func() { c.bound = nil })
			if err != nil {
				err = fmt.Errorf("answer confd queries: %w", err)
			}
			return true, err
		}
	}
}

// wanted returns the server that should run, or nil.
func (c *Candidate) wanted() *confd.Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.server
}

// note runs change under the lock and wakes settle.
func (c *Candidate) note(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	close(c.turn)
	c.turn = make(chan struct{})
}

// settle waits up to settleTime until Run has opened the socket for the current server, or has failed to.
func (c *Candidate) settle(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, settleTime)
	defer stop()
	for {
		c.mu.Lock()
		settled, turn := !c.running || c.bound == c.server || c.deaf != "", c.turn
		c.mu.Unlock()
		if settled {
			return
		}
		select {
		case <-turn:
		case <-ctx.Done():
			return
		}
	}
}
