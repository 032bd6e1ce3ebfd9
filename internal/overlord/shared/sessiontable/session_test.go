package sessiontable

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

// A minion that takes no revocation list is heard: after a restore its list may
// be newer than ours.
func TestListNotTaken(t *testing.T) {
	t.Parallel()
	encode := func(r *fleetpb.Result) []byte {
		b, err := proto.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if why := ResultError(encode(&fleetpb.Result{Output: []byte("{}")})); why != "" {
		t.Errorf("taken: %q", why)
	}
	if why := ResultError(encode(&fleetpb.Result{Code: uint32(call.Conflict), Detail: "an older revocation list"})); !strings.Contains(why, "older") {
		t.Errorf("an older one: %q", why)
	}
	if why := ResultError([]byte("x")); why == "" {
		t.Error("noise counts as taken")
	}
}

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
		f := &Fleet{known: map[string]*State{"m01": {Session: old}}}
		var on []*session.Session
		err := f.WithSession("m01", func(s *session.Session) error {
			on = append(on, s)
			if s == newer {
				return nil
			}
			if tt.newer {
				f.known["m01"].Session = newer
			}
			return call.Errorf(tt.code, "the first attempt")
		})
		if call.CodeOf(err) != tt.want || len(on) != tt.attempts {
			t.Errorf("%s: %v after %d attempts; want %s after %d", tt.name, err, len(on), tt.want, tt.attempts)
		}
	}
	if err := new(Fleet).WithSession("m02", nil); call.CodeOf(err) != call.NoSession {
		t.Errorf("without a session: %v", err)
	}
}
