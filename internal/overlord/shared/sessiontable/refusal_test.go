package sessiontable

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
)

// A machine refuses orders for as long as one reason for it lasts, and is told of once.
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
	if _, due := r.Event("m01", now); due {
		t.Error("there is an event at once")
	}
	r.updateSince(now.Add(refusalAfter))
	if e, due := r.Event("m01", now.Add(refusalAfter)); !due || e.Level != int(event.Critical) || !e.Since.Equal(now) || !strings.Contains(e.Text, "older copy") {
		t.Errorf("after a while the event is %+v, %v", e, due)
	}
	r.told = true
	if _, due := r.Event("m01", now.Add(time.Hour)); due {
		t.Error("there is a second event")
	}
	r.audit = ""
	r.updateSince(now)
	if e, due := r.Event("m01", now); !due || e.Level != int(event.OK) {
		t.Errorf("at the end the event is %+v, %v", e, due)
	}
}
