package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/module"
)

const (
	attachTime = 30 * time.Second // for the operator's program to connect
	quietLimit = 10 * time.Minute // after this a session is replaced despite pending calls
	// streamQuietLimit replaces quietLimit while a stream is open, because a new session would cut it.
	streamQuietLimit = 24 * time.Hour
)

// ErrNeedsStream is the error of a terminal or tunnel that was called as a plain method.
var ErrNeedsStream = &call.Error{Code: call.Invalid, Detail: "this method cannot be called directly; use dominion " +
	"shell, connect, forward or job replay"}

// streams holds the calls that have a terminal or tunnel, or wait for their operator.
type streams struct {
	max         int
	certificate func(overlord string) (*tls.Certificate, error) // the machine's own

	mu    sync.Mutex
	open  map[*Work]chan attachRequest
	added chan struct{} // added is nil unless somebody has called watchAdditions since the last add.
}

// attachRequest is an overlord's session.attach, handed to the call that waits for it.
type attachRequest struct {
	accept func() (*session.Duplex, error)
	first  []byte     // first has the first bytes of the stream, if they came with the request.
	done   chan error // capacity 1; gets the error of accept
}

// add takes a place for w. One operator's calls may fill share of the agent's workers, and a terminal needs a
// worker too.
func (s *streams) add(w *Work, share int) (<-chan attachRequest, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) >= s.max {
		return nil, call.Errorf(call.Busy, "this machine has reached its limit of %d terminals and tunnels (max_streams)", s.max)
	}
	if method := w.verdict.order.Method; method != stream.MethodTerminal {
		if most := stream.Places(method, min(s.max, share)); len(s.open) >= most {
			return nil, call.Errorf(call.Busy, "this machine has %d open terminals and tunnels; the rest of its "+
				"limit of %d is reserved for terminals (max_streams)", len(s.open), s.max)
		}
	}
	if s.open == nil {
		s.open = make(map[*Work]chan attachRequest)
	}
	s.open[w] = make(chan attachRequest)
	if s.added != nil {
		close(s.added)
		s.added = nil
	}
	return s.open[w], nil
}

func (s *streams) remove(w *Work) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, w)
}

func (s *streams) all() []*Work {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.open))
}

// requestsOf returns the channel of a job that came by l, or nil.
func (s *streams) requestsOf(l *Link, job string) chan<- attachRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w, requests := range s.open {
		if w.link == l && w.verdict.order.Job.String() == job {
			return requests
		}
	}
	return nil
}

// QuietLimit returns how long the session with a renewed certificate waits for pending calls.
func (a *Agent) QuietLimit() time.Duration {
	if len(a.streams.all()) > 0 {
		return streamQuietLimit
	}
	return quietLimit
}

// ServeStream implements stream.Server. The call has passed all checks of an order.
func (a *Agent) ServeStream(ctx context.Context, env *module.Env, to stream.Target) error {
	w := a.workers.find(env.Job)
	if w == nil || w.link == nil || env.Stdout == nil {
		return ErrNeedsStream
	}
	cert, err := a.streams.certificate(w.overlord)
	if err != nil {
		return err
	}
	requests, err := a.streams.add(w, shareOf(a.workers.running))
	if err != nil {
		return err
	}
	defer a.streams.remove(w)
	a.endStreams()
	// Nobody can revoke a certificate that has expired.
	ctx, cancel := context.WithTimeoutCause(ctx, w.verdict.cert.NotAfter.Add(call.Tolerance).Sub(a.now()), errors.New("the operator's certificate has expired"))
	defer cancel()
	var watching sync.WaitGroup
	watching.Go(func() { a.watchRights(ctx, w) })
	// Live output never fails. It waits for credit, and an operator who has asked early must not wait with it.
	watching.Go(func() { _, _ = io.WriteString(env.Stdout, "waiting for the operator's stream\n") })
	defer watching.Wait()
	defer cancel()
	carrier, first, err := awaitOperator(ctx, requests)
	if err != nil {
		return err
	}
	carried, stop := carrier.Context(ctx) // the endpoint may block the goroutine that reads the carrier
	defer stop()
	err = stream.Serve(carried, stream.Prepend(first, carrier), env.Job, *cert, w.verdict.cert, to)
	if e, ok := errors.AsType[*session.StreamError](carrier.Err()); ok && (errors.Is(err, stream.ErrCut) || errors.Is(err, e)) {
		return call.Errorf(call.Failed, "the stream was interrupted: %s", e.Reason)
	}
	if err != nil { // the code of a lost session would say that the call never ran
		return call.Errorf(call.Failed, "%s", call.DetailOf(err))
	}
	return nil
}

// watchRights ends a stream when the time takes its right away: that of a request, or of a condition in the roster or
// the policy. Such a condition may come while the stream is open, and a single timer would miss a clock that is set.
func (a *Agent) watchRights(ctx context.Context, w *Work) {
	for await.Sleep(ctx, timedLook) == nil {
		if !a.verifier.dependsOnTime(w.verdict.claim) {
			continue
		}
		if err := a.MayRunCall(w); err != nil {
			a.refuse(w, err)
			return
		}
	}
}

// awaitOperator returns the carrier of a call's stream, and the bytes that came before it.
func awaitOperator(ctx context.Context, requests <-chan attachRequest) (_ *session.Duplex, first []byte, _ error) {
	late := time.NewTimer(attachTime)
	defer late.Stop()
	select {
	case r := <-requests:
		carrier, err := r.accept()
		if r.done <- err; err != nil {
			return nil, nil, call.Errorf(call.Failed, "%s", call.DetailOf(err))
		}
		return carrier, r.first, nil
	case <-late.C:
		return nil, nil, call.Errorf(call.Failed,
			"the operator did not connect within %s; use dominion shell, connect, forward or job replay", attachTime)
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
}

// endStreams ends all streams if the agent shuts down.
func (a *Agent) endStreams() {
	a.mu.Lock()
	leaving := a.leaving
	a.mu.Unlock()
	if leaving {
		a.CutStreams(call.Errorf(call.Cancelled, "this machine's agent is shutting down"))
	}
}

// CutStreams ends all terminals and tunnels.
func (a *Agent) CutStreams(why error) {
	for _, w := range a.streams.all() {
		a.refuse(w, why)
	}
}
