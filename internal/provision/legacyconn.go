package provision

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dominion/internal/provision/nodescript"
	"dominion/internal/text/truncate"
)

// legacyAction names refusals of the old protocol in the audit log.
const legacyAction = "node.script over the old protocol"

// serve answers one connection.
func (l *legacyServer) serve(ctx context.Context, c *legacyConn) {
	defer c.Close()
	defer l.leave(c)
	if c.send([]byte(nodescript.WireStart), c.times.write) != nil {
		return
	}
	b, err := c.receive()
	if err != nil {
		return // the client left or sent nothing
	}
	req, err := ParseLegacy(b)
	switch {
	case err != nil:
		l.refuse(ctx, c, invalid(err))
	case req.State == legacyPing:
		c.pong(req)
	case req.State == legacyLog:
		l.message(ctx, c, req)
	default:
		l.script(ctx, c, req)
	}
}

// pong echoes the words of a ping.
func (c *legacyConn) pong(req LegacyRequest) {
	text := legacyPing
	if len(req.Words) > 0 {
		text = strings.Join(req.Words, " ")
	}
	if c.send([]byte(text+"\n"), c.times.write) == nil {
		c.finish()
	}
}

// refuse ends a refused request. A denied or busy client is kept waiting, so that it does not retry at
// once. Other refusals end at once, since waiting would only waste the client's time.
func (l *legacyServer) refuse(ctx context.Context, c *legacyConn, err error) {
	s := l.s
	if f, ok := errors.AsType[*Refusal](err); ok && s.old.again(f.node+" "+c.from.String()+" "+f.why+f.Detail, s.cfg.Now()) {
		again := *f
		again.quiet = true
		err = &again
	}
	switch f := s.refuseTo(ctx, c.RemoteAddr().String(), legacyAction, err); {
	case f.notAdded:
		if c.send([]byte("echo \"Could not add node to DB.\"\n"), c.times.write) == nil {
			c.finish()
		}
	case f.Status == http.StatusNotFound, f.Status >= http.StatusInternalServerError:
		c.finish()
	default:
		c.linger()
	}
}

// message logs the text of a node's log request.
func (l *legacyServer) message(ctx context.Context, c *legacyConn, req LegacyRequest) {
	s := l.s
	var n Node
	err := s.cfg.Store.View(ctx, func(v View) error {
		a, err := s.legacyAsker(v, req, c.from)
		if err != nil {
			return err
		}
		var ok bool
		if n, ok, err = v.NodeOf(a.hwaddr); err == nil && (!ok || n.held()) {
			err = denied(a.hwaddr, "log: no approved node has this MAC address")
		}
		return err
	})
	if err != nil {
		l.refuse(ctx, c, err)
		return
	}
	if more, ok := s.messages.Take(); ok {
		s.cfg.Log.Info("log message from a node", "node", n.Name, "from", c.from.String(), "text",
			truncate.Bytes(strings.Join(req.Words, " "), 1000), "left_out", more)
	}
	c.finish()
}

// errCrowded refuses a request at maxLegacyCrowd or maxLegacyOfNode.
var errCrowded = errors.New("too many concurrent requests over the legacy Perceus protocol")

// script answers a request for a script.
func (l *legacyServer) script(ctx context.Context, c *legacyConn, req LegacyRequest) {
	s := l.s
	var (
		n     Node
		made  *nodescript.Script
		begun bool
	)
	err := c.withHeartbeat(ctx, func(ctx context.Context) error {
		a, asks, err := s.legacyAsks(ctx, req, c.from)
		if n = asks; err != nil {
			return err
		}
		if begun = l.begin(c, n.Name); !begun {
			return errCrowded
		}
		made, err = l.assemble(ctx, c, a, n)
		return err
	})
	var lost error
	if err == nil {
		_, boot := s.cfg.At(c.reached)
		lost = c.send(legacyReply(s.cfg.Legacy.Rules, made.Text, boot), c.times.read)
	}
	if begun {
		l.done(c, n.Name)
	}
	switch {
	case errors.Is(err, errCrowded):
		s.cfg.Log.Warn("a node must retry its request over the legacy Perceus protocol", "reason", err, "node",
			n.Name, "from", c.from.String())
		c.linger()
	case err != nil:
		l.refuse(ctx, c, err)
	case lost != nil:
		s.cfg.Log.Warn("cannot deliver a script over the legacy Perceus protocol", "node", n.Name, "from",
			c.from.String(), "error", lost)
	default:
		c.finish()
	}
}

// withHeartbeat runs work and sends the client heartbeats meanwhile. New nodes may have to queue, and scripts
// can be slow.
func (c *legacyConn) withHeartbeat(ctx context.Context, work func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.times.assembly, errors.New("timed out while assembling the node "+
		"script"))
	defer cancel()
	ready := make(chan error, 1)
	go func() { ready <- work(ctx) }()
	alive := time.NewTicker(c.times.alive)
	defer alive.Stop()
	for {
		select {
		case err := <-ready:
			return err
		case <-alive.C:
			if c.send([]byte(legacyWait), c.times.write) != nil {
				cancel()
				<-ready //nolint:errcheck // it was told to end
				return busy(c.from.String(), "the client disconnected")
			}
		}
	}
}

// assemble builds a script and records that the node gets it.
func (l *legacyServer) assemble(ctx context.Context, c *legacyConn, a legacyAsk, n Node) (*nodescript.Script, error) {
	n.Addr = c.from
	made, err := l.s.assemble(ctx, n, c.reached.String(), a.State)
	if err != nil {
		return nil, fmt.Errorf("assemble the script of %s in state %s: %w", n.Name, a.State, err)
	}
	return made, l.s.legacyHand(ctx, a, made)
}
