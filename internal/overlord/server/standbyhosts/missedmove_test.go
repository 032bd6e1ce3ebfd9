package standbyhosts

import (
	"strings"
	"testing"
)

func TestHostThatHasFollowedAMoveCountsOnce(t *testing.T) {
	for name, tt := range map[string]struct{ movedTo, known, want string }{
		"the standby has moved":     {"a b2", "a b b2", "a b2"},
		"it has not moved yet":      {"a b2", "a b", "a b"},
		"a third host has joined":   {"a b2", "a b b2 c", "a b2 c"},
		"the move has left one out": {"a", "a b", "a b"},
		"the move has other names":  {"x y", "a b", "a b"},
	} {
		r := &moveRecord{Addresses: strings.Fields(tt.movedTo), Hosts: []string{"a", "b"}}
		if got := strings.Join(r.dropReplaced(strings.Fields(tt.known)), " "); got != tt.want {
			t.Errorf("%s: hosts = %q; want %q", name, got, tt.want)
		}
	}
}
