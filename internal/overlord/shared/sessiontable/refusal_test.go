package sessiontable

import (
	"strings"
	"testing"
	"time"
)

// A machine refuses orders for as long as one reason for it lasts, and gets its event only after a while.
func TestRefusal(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		name string
		r    refusal
		want string
	}{
		{"nothing", refusal{}, ""},
		{"clocks that nearly agree", refusal{ahead: -5 * time.Minute, birth: now.Add(5 * time.Minute)}, ""},
		{"a clock ahead", refusal{ahead: 6 * time.Minute}, "6m0s ahead of"},
		{"a clock behind", refusal{ahead: -time.Hour, audit: "an older copy"}, "1h0m0s behind"},
		{"a clock that cannot be", refusal{ahead: aheadOf(-1<<63, now)}, "behind"},
		{"the audit log", refusal{audit: "an older copy"}, "audit log: an older copy"},
		{"a broken journal", refusal{own: "unavailable: the disk lost data"}, "changes something: unavailable: the disk lost data"},
		{"a journal of the future", refusal{birth: now.Add(time.Hour)}, "until 2026-01-01T01:00:00Z"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := tt.r.Why(now); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
				t.Errorf("why = %q; want %q in it", got, tt.want)
			}
		})
	}

	r := refusal{audit: "an older copy"}
	r.updateSince(now)
	if r.HasLasted(now) {
		t.Error("an event is due at once")
	}
	later := now.Add(refusalAfter)
	r.updateSince(later)
	if !r.HasLasted(later) || !r.Since.Equal(now) {
		t.Errorf("after a while the refusal is %+v; want an event, since %s", r, now)
	}
	r.audit = ""
	r.updateSince(later)
	if r.HasLasted(later) || !r.Since.IsZero() {
		t.Errorf("at the end the refusal is %+v", r)
	}
}
