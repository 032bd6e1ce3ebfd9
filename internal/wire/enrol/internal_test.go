package enrol

import (
	"math"
	"strconv"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/call"
)

func TestRetry(t *testing.T) {
	for ms, want := range map[uint64]time.Duration{
		0: DefaultRetry, 1: minRetry, 10_000: 10 * time.Second, math.MaxUint64: maxRetry,
	} {
		if got := retry(ms); got != want {
			t.Errorf("retry(%d) = %v; want %v", ms, got, want)
		}
	}
}

// More requests than can be decided at a time are turned away at once.
func TestHandlerBound(t *testing.T) {
	s := &service{deciding: make(chan struct{}, 1)}
	s.deciding <- struct{}{}
	_, err := s.Request(t.Context(), &apipb.EnrolRequest{})
	if call.CodeOf(err) != call.Busy {
		t.Errorf("Request = %v; want busy", err)
	}
}

// A flood of refusals makes none forgotten, and takes bounded memory.
func TestRefusalsInAFlood(t *testing.T) {
	var r refusals
	now := time.Now()
	r.add("web1", now)
	for i := range maxRefused + 10 {
		r.add(strconv.Itoa(i), now.Add(time.Hour))
	}
	if !r.has("web1", now.Add(refusedFor-time.Minute)) || len(r.when) != maxRefused {
		t.Errorf("web1 is forgotten, or %d refusals are remembered; want %d", len(r.when), maxRefused)
	}
	r.add("web2", now.Add(refusedFor))
	if r.has("web1", now.Add(refusedFor)) || !r.has("web2", now.Add(refusedFor)) {
		t.Error("a refusal of yesterday counts, or makes no room for one of today")
	}
}
