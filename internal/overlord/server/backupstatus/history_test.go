package backupstatus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"dominion/api/apipb"
)

func TestNoticeTellsWhetherBackupsAreMade(t *testing.T) {
	now := time.Now()
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	for _, tt := range []struct {
		name        string
		history     History
		timer       time.Time
		level, text string
	}{
		{"never set up", History{}, time.Time{}, apipb.NoticeAdvice, "no backup has been made"},
		{"new timer", History{}, ago(2), apipb.NoticeAdvice, "each night"},
		{"timer that never ran", History{}, ago(31), apipb.NoticeWarning, "overdue: no backup has been made"},
		{"fresh", History{Made: ago(25), File: "/mnt/a"}, ago(99), apipb.NoticeInfo, "25h old: /mnt/a"},
		{"overdue", History{Made: ago(72)}, ago(99), apipb.NoticeWarning, "overdue: the last backup is 3d old"},
		{"old, without a timer", History{Made: ago(72)}, time.Time{}, apipb.NoticeInfo, "3d old"},
		{"old, with a new timer", History{Made: ago(72)}, ago(1), apipb.NoticeInfo, "3d old"},
		{"same disk", History{Made: now, SameDisk: true}, time.Time{}, apipb.NoticeInfo, "own disk"},
		{"failed", History{Made: ago(2), Failed: ago(1), Error: "x"}, ago(9), apipb.NoticeWarning, "1h ago failed: x"},
	} {
		if n := tt.history.judge(now, tt.timer); n.Level != tt.level || !strings.Contains(n.Text, tt.text) {
			t.Errorf("%s: %s %q; want %s with %q", tt.name, n.Level, n.Text, tt.level, tt.text)
		}
	}
}

func TestOnlyADailyBackupClearsTheFailureOfADailyOne(t *testing.T) {
	var h History
	for i, step := range []struct {
		err     error
		isDaily bool
		want    string
	}{
		{errors.New("full"), false, "full"},
		{nil, false, ""},
		{errors.New("no key"), true, "no key"},
		{nil, false, "no key"},
		{nil, true, ""},
	} {
		h.NoteAttempt(step.err, step.isDaily)
		if h.Error != step.want || h.Failed.IsZero() != (step.want == "") {
			t.Errorf("after attempt %d: %+v; want the failure %q", i+1, h, step.want)
		}
	}
}
