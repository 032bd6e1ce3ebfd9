package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/wire/stream"
)

const (
	// probeAfter is when an unused spare sends a request. An overlord closes a connection without any after 10 s, and
	// waits for it when it stops.
	probeAfter = time.Second
	// spareLife is how long a spare is kept after that. Balancers often close a connection that is idle for a minute.
	spareLife = 45 * time.Second
)

var errSpareExpired = errors.New("the spare connection expired unused")

// A spare is a connection to the overlord that is dialled before a stream needs it. It may be dead by then.
type spare struct {
	wanted  chan struct{}      // wanted is closed by the stream that takes the connection.
	settled chan struct{}      // settled is closed when conn and err are set: once it is wanted, or has failed.
	drop    context.CancelFunc // drop closes the connection.

	conn io.ReadWriteCloser
	err  error
}

// prepareSpare begins to dial for the next stream, unless there is a spare. The overlord's socket needs none.
func (c *Conn) prepareSpare(ctx context.Context) {
	old := c.spare.Load()
	if c.Local() || old != nil && !await.Closed(old.settled) {
		return
	}
	if s := c.dialSpare(ctx); !c.spare.CompareAndSwap(old, s) {
		s.drop()
	}
}

// takeSpare returns the spare, or begins to dial one. Its connection closes when life ends.
func (c *Conn) takeSpare(life context.Context) *spare {
	s := c.spare.Swap(nil)
	if s == nil || await.Closed(s.settled) {
		s = c.dialSpare(life)
	}
	close(s.wanted)
	context.AfterFunc(life, s.drop)
	return s
}

func (c *Conn) dropSpare() {
	if s := c.spare.Swap(nil); s != nil {
		s.drop()
	}
}

func (c *Conn) dialSpare(ctx context.Context) *spare {
	ctx, drop := context.WithCancel(context.WithoutCancel(ctx))
	s := &spare{wanted: make(chan struct{}), settled: make(chan struct{}), drop: drop}
	go func() { // It ends with drop at the latest.
		defer close(s.settled)
		if s.conn, s.err = c.dialCarrier(ctx); s.err == nil {
			s.err = c.holdSpare(ctx, s)
		}
		if s.err != nil {
			drop()
		}
	}()
	return s
}

// holdSpare keeps a new connection open until it is wanted.
func (c *Conn) holdSpare(ctx context.Context, s *spare) error {
	if err := s.awaitTaker(ctx, probeAfter); !errors.Is(err, errSpareExpired) {
		return err
	}
	if err := c.probeSpare(ctx, s.conn); err != nil {
		return fmt.Errorf("check the spare connection: %w", err)
	}
	return s.awaitTaker(ctx, spareLife)
}

func (s *spare) awaitTaker(ctx context.Context, limit time.Duration) error {
	select {
	case <-s.wanted:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(limit):
		return errSpareExpired
	}
}

// probeSpare makes a request without any effect. Its status does not matter.
func (c *Conn) probeSpare(ctx context.Context, conn io.ReadWriteCloser) error {
	defer time.AfterFunc(dialWait, func() { conn.Close() }).Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, c.base+stream.Path, nil)
	if err != nil {
		return err
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxAnswer)), req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
