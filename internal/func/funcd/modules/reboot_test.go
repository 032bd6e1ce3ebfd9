package modules

import (
	"testing"
	"time"
)

func TestUntil(t *testing.T) {
	now := time.Date(2026, 12, 31, 23, 0, 30, 0, time.UTC)
	for when, want := range map[string]time.Duration{
		"now": 0, "+0": 0, " +5 ": 5 * time.Minute, "7": 7 * time.Minute, "23:15": 14*time.Minute + 30*time.Second, "00:00": 59*time.Minute + 30*time.Second,
		"23:00": 24*time.Hour - 30*time.Second, "": -1, "soon": -1, "-5": -1, "25:00": -1, "+99999999999": -1, "+307445735": -1,
	} {
		got, ok := until(when, now)
		if !ok {
			got = -1
		}
		if got != want {
			t.Errorf("until(%q) = %v; want %v", when, got, want)
		}
	}
}
