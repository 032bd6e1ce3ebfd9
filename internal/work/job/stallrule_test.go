package job

import (
	"testing"
	"time"
)

func TestGraceFollowsTheLengthOfAStall(t *testing.T) {
	t.Parallel()
	const second = time.Second
	now := time.Unix(1e9, 0)
	long := stall{woke: now.Add(-10 * second), graceEnd: now.Add(80 * second)}
	for _, tt := range []struct {
		name   string
		latest stall
		gap    time.Duration
		want   stall
	}{
		{"a look in time is no stall", stall{}, 1200 * time.Millisecond, stall{}},
		{"it keeps an earlier stall", long, second, long},
		{"a short stall", stall{}, 3 * second, stall{now, now.Add(6 * second)}},
		{"a long stall", stall{}, time.Hour, stall{now, now.Add(90 * second)}},
		{"a short stall does not shorten the grace", long, 2 * second, stall{now, long.graceEnd}},
	} {
		if got := noteLook(tt.latest, now.Add(-tt.gap), now, time.Second); got != tt.want {
			t.Errorf("%s: noteLook = %v; want %v", tt.name, got, tt.want)
		}
	}
}

func TestStallPostponesOnlyTheDeadlinesOfItsRuns(t *testing.T) {
	t.Parallel()
	at := func(seconds int64) time.Time { return time.Unix(1e9+seconds, 0) }
	latest := stall{woke: at(100), graceEnd: at(190)}
	for _, tt := range []struct {
		name           string
		deadline, made time.Time
		isCancelled    bool
		want           time.Time
	}{
		{"a deadline within the stall", at(60), at(0), false, at(190)},
		{"a deadline just after it", at(101), at(0), false, at(190)},
		{"a deadline after the grace", at(200), at(0), false, at(200)},
		{"no deadline", time.Time{}, at(0), false, time.Time{}},
		{"a run that began after the stall", at(110), at(105), false, at(110)},
		{"a cancelled run", at(60), at(0), true, at(130)},
	} {
		if got := latest.postpone(tt.deadline, tt.made, tt.isCancelled); !got.Equal(tt.want) {
			t.Errorf("%s: postpone = %v; want %v", tt.name, got, tt.want)
		}
	}
}
