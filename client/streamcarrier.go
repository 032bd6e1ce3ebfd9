package client

import (
	"context"
	"io"
	"time"

	"dominion/call"
	"dominion/internal/wire/stream"
)

// spareTime is how long the request on a spare may stay unanswered although the machine waits. A NAT may have
// forgotten that connection, or its host may be gone.
const spareTime = time.Second

// A carrier is the connection of one stream. Its first Write asks the overlord for the stream, so that these bytes
// travel with the request. That Write must return before any other call but Close.
type carrier struct {
	open func(first []byte) (upgraded, error)
	cut  context.CancelFunc

	upgraded
	failure error // failure is the error of open, which the layers above would take for a lost connection.
}

func (c *carrier) Write(p []byte) (int, error) {
	if c.ReadWriteCloser != nil {
		return c.ReadWriteCloser.Write(p)
	}
	if c.failure == nil {
		c.upgraded, c.failure = c.open(p)
	}
	if c.failure != nil {
		return 0, c.failure
	}
	return len(p), nil
}

func (c *carrier) Close() error {
	c.cut()
	return nil
}

// A streamRequest is what the overlord needs to join a connection to a job's machine.
type streamRequest struct {
	job   call.JobID
	first []byte
}

// upgraded is a connection that the overlord has joined to a machine.
type upgraded struct {
	io.ReadWriteCloser
	link *stream.Link // link is nil on the overlord's socket.
}

// requestStream asks for a stream on a spare at once, while the order is on its way. That fails if the spare is dead.
// So it asks again on a new connection, once the machine waits. Only one request can succeed, because a job has one
// stream. The connection closes when life ends.
func (c *Conn) requestStream(
	life context.Context, s *spare, waiting <-chan struct{}, request streamRequest,
) (upgraded, error) {
	second, dropSecond := context.WithCancel(life)
	var early upgraded
	var earlyErr error
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		if early, earlyErr = c.requestOnSpare(life, s, request); earlyErr == nil {
			dropSecond()
		} else {
			s.drop()
		}
	}()

	var late upgraded
	err := awaitSecondTry(second, waiting, answered)
	if err == nil {
		late, err = c.requestOnNewConn(second, request)
	}
	if err == nil {
		s.drop()
		<-answered
		return late, nil
	}

	giveUp := time.AfterFunc(dialWait, s.drop) // The spare may only be slow.
	<-answered
	giveUp.Stop()
	switch {
	case earlyErr == nil:
		return early, nil
	case call.CodeOf(err) == call.Conflict: // The first request was in the way.
		return c.requestOnNewConn(life, request)
	}
	return upgraded{}, err
}

func (c *Conn) requestOnSpare(life context.Context, s *spare, request streamRequest) (upgraded, error) {
	<-s.settled
	if s.err != nil {
		return upgraded{}, s.err
	}
	return c.upgradeConn(life, s.conn, request)
}

func (c *Conn) requestOnNewConn(life context.Context, request streamRequest) (upgraded, error) {
	conn, err := c.dialCarrier(life)
	if err != nil {
		return upgraded{}, err
	}
	return c.upgradeConn(life, conn, request)
}

// awaitSecondTry returns when the machine waits, and the first request is answered or overdue.
func awaitSecondTry(ctx context.Context, waiting, answered <-chan struct{}) error {
	select {
	case <-waiting:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-answered:
	case <-time.After(spareTime):
	}
	return ctx.Err()
}
