package client

import (
	"context"
	"fmt"
	"iter"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// Pings are the answers to one ping of a target. They can be read only once.
type Pings struct {
	target string
	stream *connect.ServerStreamForClient[apipb.PingEvent]
	counts call.Counts
	last   *apipb.Pong
	end    *apipb.PingEvent // It is a pointer, so that Pings stays comparable.

	// undecided has the folded machines that a filter may include. The overlord is not asked to ping them.
	undecided string
}

// Ping pings every machine of the target over its session, without an order or a job. It waits for
// Options.Timeout; zero means DefaultPing. In a tree the target is resolved as by ResolveTree, and
// each machine is pinged by its own overlord. Close the Pings when done.
func (c *Client) Ping(ctx context.Context) (*Pings, error) {
	if c.opt.MapFile != "" {
		return nil, call.Errorf(call.Invalid, "ping does not support a map file; to use one, call test.ping")
	}
	ctx, c = c.reportByDefault(ctx)
	c, err := c.withReach(ctx)
	if err != nil {
		return nil, err
	}

	resolve, ping := c.Resolve, c.conn.Fleet.Ping
	if c.opt.Delegate {
		resolve, ping = c.ResolveTree, c.conn.Tree.Ping
	}
	if err := c.checkTarget(ctx, plan{live: c.opt.Delegate}); err != nil {
		return nil, err
	}
	wait := c.opt.Timeout
	if wait <= 0 {
		wait = DefaultPing
	}
	req := &apipb.PingRequest{
		Target: c.target, Exclude: c.opt.Exclude, Limit: uint64(c.opt.Limit), TimeoutMs: uint64(max(wait.Milliseconds(), 1)),
	}
	var undecided nameset.Set
	if c.narrows() {
		r, err := resolve(ctx)
		if err != nil {
			return nil, err
		}
		undecided = r.findUndecided()
		req.Narrow = true
		req.Among = nameset.Of(r.Names...).With(r.unreached()...).Without(undecided).String()
	}
	stream, err := ping(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("ping %q: %w", c.target, err)
	}
	return &Pings{target: c.asked(), stream: stream, undecided: undecided.String()}, nil
}

// Close stops listening for answers.
func (p *Pings) Close() error {
	if err := p.stream.Close(); err != nil {
		return fmt.Errorf("leave ping: %w", err)
	}
	return nil
}

// Counts returns the counts so far. Targeted is set only at the end.
func (p *Pings) Counts() call.Counts { return p.counts }

// Via returns the path of the overlord that has the machine of the newest result, such as "dc1/rack1". It is empty
// for the overlord's own machines.
func (p *Pings) Via() string { return p.last.GetVia() }

// Hints returns readable notes on why machines may be missing. They come after the last result.
func (p *Pings) Hints() []string { return p.end.GetHints() }

// Results yields one result per machine as they arrive. Took is the round trip between overlord and
// minion. An error ends the sequence.
func (p *Pings) Results() iter.Seq2[call.Result, error] {
	return func(yield func(call.Result, error) bool) {
		undecided, _ := target.Unfold(p.undecided) // Ping has folded them.
		for _, name := range undecided {
			p.counts.Add(call.Unreachable, 1)
			if !yield(call.Result{Machine: name, Code: call.UnknownName, Detail: errtext.Undecided}, nil) {
				return
			}
		}

		for p.stream.Receive() {
			m := p.stream.Msg()
			for _, pong := range m.GetPongs() {
				r, err := p.take(pong)
				if !yield(r, err) || err != nil {
					return
				}
			}
			if m.GetClosed() != nil {
				p.end = m
				theirs := countsOf(m.GetClosed())
				theirs.Targeted += len(undecided)
				theirs.Unreachable += len(undecided)
				if err := p.close(theirs); err != nil {
					yield(call.Result{}, err)
				}
				return
			}
		}
		err := p.stream.Err()
		if err == nil {
			err = call.Errorf(call.Internal, "the overlord's response is incomplete")
		}
		yield(call.Result{}, err)
	}
}

// take converts and counts one answer, which is untrusted input.
func (p *Pings) take(m *apipb.Pong) (call.Result, error) {
	name, err := call.ParseName(m.GetMachine())
	if err != nil {
		return call.Result{}, call.Errorf(call.Internal, "the overlord sent a result with an invalid machine "+
			"name: %v", err)
	}
	p.last = m
	p.counts.Add(statusOf(m.GetStatus(), m.GetCode()), 1)
	return call.Result{
		Machine: name, Code: call.Code(m.GetCode()), Detail: m.GetDetail(), Took: time.Duration(m.GetTookUs()) * time.Microsecond,
	}, nil
}

func (p *Pings) close(theirs call.Counts) error {
	p.counts.Targeted = theirs.Targeted
	if theirs.Targeted == 0 {
		return call.Errorf(call.NoMatch, "no machine matches %s", p.target)
	}
	if p.counts != theirs || theirs.Done() != theirs.Targeted {
		return call.Errorf(call.Internal, "the overlord reported the totals %+v, but the results received add up "+
			"to %+v", theirs, p.counts)
	}
	return nil
}
