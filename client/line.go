package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// DefaultReconnect is how long a job retries a broken connection.
const DefaultReconnect = 10 * time.Minute

// eventStream is the part of Connect's client stream that a job reads.
type eventStream interface {
	Receive() bool
	Msg() *apipb.CallEvent
	Err() error
	Close() error
}

// reconnector opens a job's stream, and reopens it after the connection breaks. The job's reader owns it.
type reconnector struct {
	order  func() (eventStream, error)                         // sends the order; nil for a watched job
	open   func(seen uint64, recent bool) (eventStream, error) // opens the stream after the first seen groups
	pause  func(time.Duration) error                           // sleeps; fails once the caller's context has ended
	cancel func() (Cancelled, error)

	readOutput func(*apipb.ReadOutputRequest) (*connect.ServerStreamForClient[apipb.OutputPage], error)

	heartbeat func(every time.Duration, alive func() bool) (stop func())
	recent    bool // a watch asks for recent output

	limit time.Duration // how long to retry; negative: never

	seen    uint64        // groups of results received
	since   time.Time     // start of the outage; zero once there is progress
	backoff retry.Backoff // pauses of this outage
	resumed bool          // Resumed was delivered for this outage
	cause   error         // of the latest break
}

// newLine returns the line of a job. The job's events end with ctx.
func (c *Conn) newLine(ctx context.Context, id call.JobID, limit time.Duration, now bool) reconnector {
	if limit == 0 {
		limit = DefaultReconnect
	}
	return reconnector{
		open: func(seen uint64, recent bool) (eventStream, error) {
			req := &apipb.WatchRequest{Job: id.String(), Seen: seen, Now: now, Recent: recent}
			return c.Fleet.Watch(ctx, req)
		},
		heartbeat: func(every time.Duration, alive func() bool) func() {
			return c.startHeartbeat(ctx, id, every, alive)
		},
		readOutput: func(req *apipb.ReadOutputRequest) (*connect.ServerStreamForClient[apipb.OutputPage], error) {
			return c.History.ReadOutput(ctx, req)
		},

		pause:   func(d time.Duration) error { return await.Sleep(ctx, d) },
		cancel:  func() (Cancelled, error) { return c.CancelJob(ctx, id) },
		limit:   limit,
		backoff: c.timeouts.newBackoff(),
	}
}

// watch opens a stream that continues after the groups that were received.
func (l *reconnector) watch() (eventStream, error) {
	return l.open(l.seen, l.recent)
}

// resetBackoff records progress, which ends the outage and resets the backoff.
func (l *reconnector) resetBackoff() {
	l.since, l.resumed = time.Time{}, false
	l.backoff.Reset()
}

// firstMessage reads a new stream's first message.
func firstMessage(s eventStream, err error) (eventStream, *apipb.CallEvent, error) {
	if err != nil {
		return nil, nil, err
	}
	if s.Receive() {
		return s, s.Msg(), nil
	}
	if err = s.Err(); err == nil {
		err = call.Errorf(call.Internal, "the overlord closed its response before accepting the order")
	}
	_ = s.Close() // err matters more
	return nil, nil, err
}

// start opens the stream for the first time. A broken connection is left to Events to retry, unless
// reconnecting is disabled.
func (j *Job) start(open func() (eventStream, error)) error {
	stream, m, err := firstMessage(open())
	switch {
	case err == nil:
	case j.line.limit >= 0 && j.line.pause(0) == nil && IsBroken(err):
		j.first = append(j.first, j.lost(err))
		return nil
	default:
		return err
	}
	j.stream = stream
	return j.queue(m)
}

// queue queues a stream's first message for Events.
func (j *Job) queue(m *apipb.CallEvent) error {
	e, err := j.take(m)
	if err != nil {
		j.drop()
		return err
	}
	if e != nil {
		j.first = append(j.first, e)
	}
	return nil
}

func (j *Job) drop() {
	j.endHeartbeat()
	if j.stream != nil {
		_ = j.stream.Close() // it has ended, or we abandon it
		j.stream = nil
	}
}

// next returns the next event, or nil if there is nothing to report. An error is final.
func (j *Job) next() (Event, error) {
	if j.stream == nil {
		return j.reopen()
	}
	if j.stream.Receive() {
		e, err := j.take(j.stream.Msg())
		if err != nil {
			return nil, &JobError{ID: j.ID, Err: err}
		}
		return e, nil
	}
	err := j.stream.Err()
	j.drop()
	if j.line.limit < 0 || j.line.pause(0) != nil || !transient(err) {
		return nil, j.broken(err)
	}
	return j.lost(err), nil
}

// transient reports whether a stream may be reopened after err: the connection broke, or the overlord is
// stopping or starting.
func transient(err error) bool {
	if IsBroken(err) {
		return true
	}
	if _, final := errors.AsType[*refusedError](err); final {
		return false
	}
	e, ok := errors.AsType[*call.Error](err)
	return ok && (e.Code == call.Unavailable || e.Code == call.Cancelled || e.Code == call.Busy)
}

// lost records that the connection broke. It returns a *Reconnecting once per outage, and otherwise nil.
func (j *Job) lost(err error) Event {
	l := &j.line
	l.cause = err
	if !l.since.IsZero() {
		return nil
	}
	l.since = time.Now()
	e := &Reconnecting{Err: err, OutputLost: j.live}
	j.live = false // report it only once
	return e
}

// reopen retries the stream with backoff until it opens or the limit is reached.
func (j *Job) reopen() (Event, error) {
	l := &j.line
	if l.since.IsZero() {
		return nil, j.broken(l.cause) // it has ended
	}
	for {
		left := l.limit - time.Since(l.since)
		if left <= 0 {
			return nil, j.giveUp()
		}
		if err := l.pause(min(l.backoff.Next(), left)); err != nil {
			return nil, j.broken(err)
		}
		m, err := j.open()
		switch {
		case err == nil:
			if err := j.queue(m); err != nil {
				return nil, &JobError{ID: j.ID, Err: err}
			}
			return j.resumed(), nil
		case l.pause(0) != nil || !transient(err):
			return nil, j.broken(err)
		}
		l.cause = err
	}
}

func (j *Job) giveUp() error {
	err := j.line.cause
	j.line.since = time.Time{}
	return &JobError{ID: j.ID, What: j.lostSight(), Lost: true, Err: fmt.Errorf("gave up after %s: %w", j.line.limit, err)}
}

// resumed returns a *Resumed once per outage. The event of the stream's first message follows it.
func (j *Job) resumed() Event {
	l := &j.line
	if l.resumed {
		return nil
	}
	l.resumed = !l.since.IsZero() // without progress, a further break is the same outage
	return &Resumed{}
}

// open makes one attempt to watch the job. If the order never reached the overlord, open resends the same
// bytes, which is safe because no machine runs a job twice.
func (j *Job) open() (*apipb.CallEvent, error) {
	l := &j.line
	stream, m, err := firstMessage(l.watch())
	if call.CodeOf(err) == call.NotFound && l.order != nil && !j.accepted.Load() {
		if j.withdrawn.Load() {
			return nil, &refusedError{call.Errorf(call.Cancelled, "the order was cancelled before the overlord "+
				"received it; nothing was run")}
		}
		stream, m, err = j.sendAgain()
	}
	if err == nil && !j.accepted.Load() && j.withdrawn.Load() {
		// Cancel was called before the overlord had the job.
		if _, cerr := l.cancel(); cerr != nil && call.CodeOf(cerr) != call.NotFound {
			_ = stream.Close() // cerr matters more
			err = cerr
		}
	}
	if err != nil {
		return nil, err
	}
	j.accepted.Store(true)
	j.stream = stream
	return m, nil
}

// refusedError means that a resent order was refused, or was cancelled before it could be resent. It is
// final whatever its code, as it would be on the first attempt.
type refusedError struct{ err error }

// Error returns the error's own text.
func (e *refusedError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *refusedError) Unwrap() error { return e.err }

func (j *Job) sendAgain() (eventStream, *apipb.CallEvent, error) {
	stream, m, err := firstMessage(j.line.order())
	switch {
	case err == nil, IsBroken(err), call.CodeOf(err) == call.Cancelled:
		return stream, m, err
	case call.CodeOf(err) == call.Repeated: // the order had arrived after all; the next attempt watches it
		return nil, nil, &brokenError{call.Errorf(call.Unavailable, "%v", err)}
	}
	return nil, nil, &refusedError{err}
}
