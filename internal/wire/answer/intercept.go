package answer

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
)

var _ connect.Interceptor = (*Checker)(nil)

// WrapUnary implements connect.Interceptor.
func (c *Checker) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := next(ctx, req)
		if err != nil {
			return nil, err
		}
		if err := c.checkAny(resp.Any()); err != nil {
			return nil, err
		}
		return resp, nil
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (c *Checker) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		return &checkedStream{StreamingClientConn: next(ctx, spec), checker: c}
	}
}

// WrapStreamingHandler implements connect.Interceptor; clients have no handlers.
func (c *Checker) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// checkAny empties a message that fails, because a stream still offers its last message after an error.
func (c *Checker) checkAny(received any) error {
	m, ok := received.(proto.Message)
	if !ok {
		return fmt.Errorf("check the response: %T is not a protobuf message", received)
	}
	if err := c.Check(m); err != nil {
		proto.Reset(m)
		return err
	}
	return nil
}

type checkedStream struct {
	connect.StreamingClientConn
	checker *Checker
}

// Receive implements connect.StreamingClientConn.
func (s *checkedStream) Receive(m any) error {
	if err := s.StreamingClientConn.Receive(m); err != nil {
		return err
	}
	return s.checker.checkAny(m)
}
