package overlord

import (
	"testing"

	"dominion/call"
	"dominion/internal/session"
)

// What is begun on a session whose place a newer one takes in that moment is begun on the
// newer one; what fails for another reason, or without a newer one, is not.
func TestOnTheNewestSession(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		code     call.Code // of the first attempt
		newer    bool
		attempts int
		want     call.Code
	}{
		{"it ended", call.NoSession, true, 2, call.OK},
		{"it was lost", call.SessionLost, true, 2, call.OK},
		{"it ended for good", call.NoSession, false, 1, call.NoSession},
		{"a refusal", call.Busy, true, 1, call.Busy},
	} {
		old, newer := new(session.Session), new(session.Session)
		f := &fleet{known: map[string]*minionState{"m01": {session: old}}}
		var on []*session.Session
		err := f.on("m01", func(s *session.Session) error {
			on = append(on, s)
			if s == newer {
				return nil
			}
			if tt.newer {
				f.known["m01"].session = newer
			}
			return call.Errorf(tt.code, "the first attempt")
		})
		if call.CodeOf(err) != tt.want || len(on) != tt.attempts {
			t.Errorf("%s: %v after %d attempts; want %s after %d", tt.name, err, len(on), tt.want, tt.attempts)
		}
	}
	if err := new(fleet).on("m02", nil); call.CodeOf(err) != call.NoSession {
		t.Errorf("without a session: %v", err)
	}
}
