package client

import (
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/internal/sys/retry"
)

// timeouts limit the wait for a silent overlord. The connection can stay open although the overlord's
// process is stopped or its host is gone.
type timeouts struct {
	stream time.Duration // for a stream's next message; jobs, lists and verifications send one every few seconds
	ping   time.Duration // for a ping's end after its own timeout
	answer time.Duration // for a response, if the caller's context has no deadline
	whole  time.Duration // for a response that requires reading the whole audit log, or waiting for BMCs
	first  time.Duration // first backoff after a broken connection; it doubles each time
	most   time.Duration // longest backoff
}

func defaultTimeouts() *timeouts {
	return &timeouts{
		stream: 45 * time.Second, ping: 10 * time.Second, answer: 30 * time.Second, whole: 30 * time.Minute,
		first: 200 * time.Millisecond, most: 5 * time.Second,
	}
}

func (p *timeouts) newBackoff() retry.Backoff { return retry.Backoff{First: p.first, Most: p.most} }

// unary returns the timeout of a unary request.
func (p *timeouts) unary(procedure string) time.Duration {
	switch procedure {
	case apipbconnect.AuditServiceRecoverProcedure, apipbconnect.RecoveryServiceRecoverProcedure,
		apipbconnect.NodeControlServicePowerProcedure, apipbconnect.NodeControlServiceImportNodesProcedure,
		apipbconnect.HistoryServiceRedactProcedure, apipbconnect.ScheduleControlServiceRedactScheduleProcedure:
		return p.whole
	}
	return p.answer
}

// silent returns the error for an overlord that sent nothing for limit.
func (m errorMapper) silent(limit time.Duration) *call.Error {
	if limit > time.Second {
		limit = limit.Round(time.Second)
	}
	return call.Errorf(call.Unavailable, "the overlord at %s has not responded for %s", m.where, limit)
}

// mappedConn is a stream with mapped errors and an idle timeout. Only the time spent waiting for the
// overlord counts, so a slow reader does not trigger the timeout.
type mappedConn struct {
	connect.StreamingClientConn
	mapper errorMapper
	cause  func(error) error       // explains an error
	end    context.CancelCauseFunc // cancels the stream

	heard   bool      // a message has arrived
	pingEnd time.Time // deadline of a ping; zero for other streams
}

// Send implements connect.StreamingClientConn. It waits for the response to begin.
func (c *mappedConn) Send(m any) error {
	if ping, ok := m.(*apipb.PingRequest); ok {
		wait := time.Duration(ping.GetTimeoutMs()) * time.Millisecond
		if wait == 0 {
			wait = DefaultPing
		}
		c.pingEnd = time.Now().Add(wait + c.mapper.timeouts.ping)
	}
	return c.watch(func() error { return c.StreamingClientConn.Send(m) })
}

// Receive implements connect.StreamingClientConn. It skips the heartbeats in a list of audit records.
func (c *mappedConn) Receive(m any) error {
	for {
		if err := c.watch(func() error { return c.StreamingClientConn.Receive(m) }); err != nil {
			return err
		}
		c.heard = true
		if r, ok := m.(*apipb.AuditRecord); !ok || len(r.GetLeafHash()) > 0 {
			return nil
		}
	}
}

// CloseResponse implements connect.StreamingClientConn.
func (c *mappedConn) CloseResponse() error {
	defer c.end(nil)
	return c.StreamingClientConn.CloseResponse()
}

// watch cancels the stream if do takes too long, and maps do's error.
func (c *mappedConn) watch(do func() error) error {
	limit, begun := c.limit(), c.heard
	late := time.AfterFunc(limit, func() {
		e := c.mapper.silent(limit)
		if c.Spec().Procedure == apipbconnect.FleetServiceCallProcedure && !begun {
			e.Detail += "; if it received the order, the job continues there"
		}
		c.end(&brokenError{e})
	})
	defer late.Stop()
	err := do()
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return c.cause(err)
}

func (c *mappedConn) limit() time.Duration {
	if c.pingEnd.IsZero() {
		return c.mapper.timeouts.stream
	}
	return max(time.Until(c.pingEnd), c.mapper.timeouts.ping)
}
