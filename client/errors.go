package client

import (
	"context"
	"errors"
	"io"
	"net/url"
	"strings"
	"syscall"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/call"
	"dominion/internal/text/errkind"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/frommemory"
	"dominion/internal/wire/mapchoice"
)

// errorMapper converts Connect's errors to *call.Error.
type errorMapper struct {
	where string // the overlord, as messages name it
	// alert reconnects to learn why a connection broke. A server's TLS alert about our certificate is lost
	// if we were already writing. It may be nil.
	alert func(context.Context) error
	// timeouts is shared with the Conn, so that a test can shorten them. Required.
	timeouts *timeouts
}

var _ connect.Interceptor = errorMapper{}

// WrapUnary implements connect.Interceptor.
func (m errorMapper) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if _, limited := ctx.Deadline(); !limited {
			limit := m.timeouts.unary(req.Spec().Procedure)
			var stop context.CancelFunc
			ctx, stop = context.WithTimeoutCause(ctx, limit, &brokenError{m.silent(limit)})
			defer stop()
		}
		if frommemory.IsWanted(ctx) {
			req.Header().Set(frommemory.Header, "1")
		}
		if choice := mapchoice.Of(ctx); choice != "" {
			req.Header().Set(mapchoice.Header, choice)
		}
		resp, err := next(ctx, req)
		if err != nil {
			return nil, m.error(ctx, err)
		}
		return resp, nil
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (m errorMapper) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		watched, end := context.WithCancelCause(ctx)
		return &mappedConn{
			StreamingClientConn: next(watched, spec), mapper: m, end: end,
			cause: func(err error) error {
				if e, ok := errors.AsType[*brokenError](context.Cause(watched)); ok && ctx.Err() == nil {
					return e // the overlord fell silent
				}
				return m.error(ctx, err)
			},
		}
	}
}

// WrapStreamingHandler implements connect.Interceptor; clients have none.
func (m errorMapper) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// error returns the *call.Error that the overlord sent, or one that explains why the request failed. If
// ctx has ended, it returns the cause unchanged.
func (m errorMapper) error(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	ce, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return err
	}
	if e := apierr.FromPeer(err); e != nil {
		return errkind.Restore(ctx, ce, e)
	}
	return m.local(ctx, ce)
}

// lostPing is net/http's message for an unanswered HTTP/2 ping. Only its text identifies that error.
const lostPing = "http2: client connection lost"

// brokenError marks a failure of the connection, not of the request. A retry may help.
type brokenError struct{ err *call.Error }

// Error returns the error's own text.
func (e *brokenError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *brokenError) Unwrap() error { return e.err }

// IsBroken reports whether the connection to the overlord failed, so that a retry may help.
func IsBroken(err error) bool {
	_, ok := errors.AsType[*brokenError](err)
	return ok
}

// local explains a client-side error, such as a refused or broken connection, or a server certificate that
// is not an overlord's.
func (m errorMapper) local(ctx context.Context, ce *connect.Error) error {
	e := m.explain(ctx, ce)
	if e.Code == call.Denied || e.Code == call.Invalid || errors.Is(ce, pki.ErrUntrusted) {
		return e // a retry would fail too
	}
	return &brokenError{e}
}

// withoutURL returns an error's text without the request's URL, which tells a user nothing.
func withoutURL(ce *connect.Error) string {
	if e, ok := errors.AsType[*url.Error](ce); ok {
		return e.Err.Error()
	}
	return ce.Message()
}

func (m errorMapper) explain(ctx context.Context, ce *connect.Error) *call.Error {
	if e, ok := errors.AsType[*call.Error](ce.Unwrap()); ok {
		return e
	}
	if e, ok := errors.AsType[*dial.Error](ce); ok { // No alert was lost, and a proxy may count wrong logins.
		return call.Errorf(call.Unavailable, "no overlord answers at %s: %v", m.where, e)
	}
	if strings.Contains(ce.Message(), lostPing) {
		return call.Errorf(call.Unavailable, "the overlord at %s stopped responding: no heartbeat on the connection",
			m.where)
	}
	alert := dial.Alert(ce)
	if alert == nil && m.alert != nil && ce.Code() != connect.CodeDeadlineExceeded {
		alert = dial.Alert(m.alert(ctx))
	}
	switch {
	case alert != nil:
		return call.Errorf(call.Denied,
			"the overlord at %s rejected this operator's certificate (%v): it may be revoked or expired; dominion "+
				"operator list on the overlord shows its state", m.where, alert)
	case ce.Code() == connect.CodeDeadlineExceeded:
		return call.Errorf(call.Timeout, "request to the overlord at %s failed: %s", m.where, withoutURL(ce))
	case ce.Code() == connect.CodeUnimplemented:
		return call.Errorf(call.Internal, "request to the overlord at %s failed: %s; if the overlord is older than "+
			"this program, upgrade it", m.where, withoutURL(ce))
	case ce.Code() == connect.CodeUnavailable:
		return call.Errorf(call.Unavailable, "no overlord answers at %s: %s", m.where, withoutURL(ce))
	}
	for _, broken := range []error{syscall.ECONNRESET, syscall.EPIPE, io.EOF, io.ErrUnexpectedEOF} {
		if errors.Is(ce, broken) {
			return call.Errorf(call.Unavailable, "the overlord at %s closed the connection: %s", m.where, broken)
		}
	}
	return call.Errorf(call.Internal, "request to the overlord at %s failed: %s", m.where, withoutURL(ce))
}
