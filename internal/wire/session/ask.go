package session

import (
	"context"
	"encoding/json"
	"fmt"

	"dominion/call"
	"dominion/internal/sys/retry"
)

// Ask calls a method of the table, and repeats the call as the table says while the peer is busy. A repeated call can
// arrive after a later one, so a sender of state must make one call at a time.
//
// It encodes args as JSON, but sends a []byte unchanged and nothing for nil. Likewise result points to a value for
// the JSON of the answer, points to a []byte, or is nil. Errors are those of Call.
//
// If args is a func() any, each attempt sends what it returns then, so that a repeated call has the newest state.
func (s *Session) Ask(ctx context.Context, method string, args, result any) error {
	var answer []byte
	err := RepeatWhileBusy(ctx, s.direction(), method, func() error {
		encoded, err := encodeArgs(args)
		if err != nil {
			return fmt.Errorf("encode the arguments of %s: %w", method, err)
		}
		answer, err = s.Call(ctx, method, encoded)
		return err
	})
	if err != nil || result == nil {
		return err
	}

	if raw, ok := result.(*[]byte); ok {
		*raw = answer
	} else if err := json.Unmarshal(answer, result); err != nil {
		return call.Errorf(call.Invalid, "cannot decode the response to %s: %v", method, err)
	}
	return nil
}

func encodeArgs(args any) ([]byte, error) {
	if newest, ok := args.(func() any); ok {
		args = newest()
	}
	if raw, ok := args.([]byte); ok || args == nil {
		return raw, nil
	}
	return json.Marshal(args)
}

// direction returns the direction of the calls that this side makes.
func (s *Session) direction() Direction {
	if s.opt.Answer {
		return Down
	}
	return Up
}

// RepeatWhileBusy repeats an attempt as the table says for a method. It is for callers of Start.
func RepeatWhileBusy(ctx context.Context, direction Direction, method string, attempt func() error) error {
	m, ok := FindMethod(direction, method)
	if !ok {
		return attempt()
	}
	return m.Busy.Do(ctx, retry.IsBusy, attempt)
}
