package errkind

import (
	"fmt"
	"testing"

	"dominion/call"
)

func TestKindDecidesAndTextIsOnlyTheFallback(t *testing.T) {
	reworded := call.Errorf(call.Unavailable, "other words")
	standby := call.Errorf(call.Unavailable, "this host of overlord/dc1 stands by; ask another one")

	for name, tt := range map[string]struct {
		err     error
		kind    Kind
		subject string
	}{
		"no error":        {Mark(nil, Standby), "", ""},
		"no kind":         {reworded, "", ""},
		"wrapped":         {fmt.Errorf("ask: %w", Mark(reworded, Standby)), "standby", ""},
		"subject":         {MarkAbout(reworded, DeniedOn, "db1"), "denied-on", "db1"},
		"misleading text": {Mark(standby, NewKeyFits), NewKeyFits, ""},
		"a later kind":    {Mark(standby, "later"), "", ""},
		"text alone":      {Mark(standby, ""), "", ""},
	} {
		for _, kind := range []Kind{Standby, NewKeyFits, DeniedOn, Unconfirmed} {
			subject, ok := Find(tt.err, kind)
			if ok != (kind == tt.kind) || ok && subject != tt.subject {
				t.Errorf("%s: Find(%s) = %q, %t; want %q with %q", name, kind, subject, ok, tt.kind, tt.subject)
			}
		}
	}
}

func TestMarkKeepsTextAndCode(t *testing.T) {
	err := Mark(call.Errorf(call.Denied, "no"), DeniedOn)
	if err.Error() != "denied: no" || call.CodeOf(err) != call.Denied {
		t.Errorf("Mark = %q with the code %s", err, call.CodeOf(err))
	}
}
