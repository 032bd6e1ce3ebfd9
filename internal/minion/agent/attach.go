package agent

import (
	"context"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
)

// serveAttach answers session.attach. The call may wait for its order, so the overlord can cancel it.
func (l *Link) serveAttach(id uint64, c *fleetpb.Call) {
	ctx, cancel := context.WithTimeout(l.life, attachTime)
	l.attaches.Store(id, cancel)
	forget := func() {
		l.attaches.Delete(id)
		cancel()
	}

	isStarted := l.startAnswer(id, c, nil, func() (any, error) {
		defer forget()
		return struct{}{}, l.attach(ctx, id, c)
	})
	if !isStarted {
		forget()
	}
}

// cancelAttach stops the call id, if that is a session.attach in progress.
func (l *Link) cancelAttach(id uint64) {
	if cancel, ok := l.attaches.Load(id); ok {
		cancel.(context.CancelFunc)()
	}
}

// attach hands a stream to a call on this machine, or to its overlord for a machine below.
func (l *Link) attach(ctx context.Context, id uint64, c *fleetpb.Call) error {
	var in session.AttachArgs
	if err := DecodeArgs(c.Args, &in); err != nil {
		return err
	}
	if len(in.First) > stream.MaxFirst {
		return call.Errorf(call.Invalid, "the initial data of the stream is larger than %d bytes", stream.MaxFirst)
	}

	accept := func() (*session.Duplex, error) { return l.session.AcceptAttach(ctx, id, in.Window) }
	requests := l.agent.streams.requestsOf(l, in.Job)
	switch {
	case requests != nil:
	case len(in.First) > 0 && !in.IsBelow:
		requests = l.agent.streams.awaitRequests(ctx, l, in.Job)
	case l.agent.host != nil:
		return l.agent.host.Attach(ctx, in, accept)
	}

	if requests != nil {
		r := attachRequest{accept: accept, first: in.First, done: make(chan error, 1)}
		select {
		case requests <- r:
			return <-r.done
		case <-ctx.Done():
		}
	}
	return call.Errorf(call.Denied, "that job is not waiting for a terminal or tunnel connection on this machine")
}

// awaitRequests is requestsOf for a call that may not have passed its checks yet. It returns nil when ctx ends.
func (s *streams) awaitRequests(ctx context.Context, l *Link, job string) chan<- attachRequest {
	for {
		added := s.watchAdditions()
		if requests := s.requestsOf(l, job); requests != nil {
			return requests
		}
		select {
		case <-added:
		case <-ctx.Done():
			return nil
		}
	}
}

// watchAdditions returns a channel that the next successful add closes.
func (s *streams) watchAdditions() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.added == nil {
		s.added = make(chan struct{})
	}
	return s.added
}
