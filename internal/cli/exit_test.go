package cli

import (
	"errors"
	"fmt"
	"testing"

	"dominion/call"
	"dominion/client"
)

func TestVerdict(t *testing.T) {
	ran := func(err error) error { return Ran(fmt.Errorf("ask: %w", err)) }
	for _, tt := range []struct {
		name string
		err  error
		code int
		text string
	}{
		{"wrong words", errors.New("unknown flag"), ExitUsage, "unknown flag"},
		{"usage", ran(Usagef("no")), ExitUsage, "no"},
		{"any", ran(errors.New("disk")), ExitFailed, "ask: disk"},
		{"no match", ran(call.Errorf(call.NoMatch, "no machine matches %q", "x")), ExitNoMatch, `no machine matches "x"; list the enrolled machines with: dominion machines`},
		{"invalid", ran(call.Errorf(call.Invalid, "field")), ExitUsage, "field"},
		{"denied", ran(call.Errorf(call.Denied, "policy")), ExitFailed, "ask: denied: policy"},
		{"not found", ran(call.Errorf(call.NotFound, "no token")), ExitFailed, "no token"},
		{"without detail", ran(&call.Error{Code: call.Unavailable}), ExitFailed, "ask: unavailable"},
		{
			"lost", ran(&client.JobError{What: "lost track of it", Err: call.Errorf(call.Unavailable, "closed")}), ExitFailed,
			"ask: job 00000000-0000-0000-0000-000000000000: lost track of it: closed",
		},
		{"interrupted", ran(ErrInterrupted), ExitInterrupted, "interrupted"},
		{"incomplete", ran(ExitWith(ExitIncomplete, "")), ExitIncomplete, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if code, text := Verdict(tt.err); code != tt.code || text != tt.text {
				t.Errorf("verdict = %d, %q; want %d, %q", code, text, tt.code, tt.text)
			}
		})
	}
}
