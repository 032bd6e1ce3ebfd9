package cli

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseTimes(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2027, 3, 27, 12, 0, 0, 0, berlin) // summer time begins in the night
	for text, want := range map[string]string{
		"23:00": "03-27 22:00", "4:00": "03-28 02:00", "12:00": "03-28 10:00", "+2h": "03-27 13:00", "+1d30min": "03-28 11:30",
		"2027-03-29": "03-28 22:00", "2027-03-29T04:00": "03-29 02:00", "2027-03-29T04:00:00Z": "03-29 04:00",
		"tomorrow 04:00": "03-28 02:00", "Today 11 PM": "03-27 22:00", "1:30pm": "03-27 12:30", "23:00 UTC": "03-27 23:00",
		"2027-03-29 04:00:00 CEST": "03-29 02:00", "9:00 Asia/Kolkata": "03-28 03:30", "23:00 EST": "such as", "UTC": "such as",
		"02:30": "daylight saving time", "2027-03-27 11:00": "in the past", "2h": "+2h", "25:00": "such as",
		"+-1h": "such as", "": "such as",
	} {
		at, err := ParseAt(text, now)
		if got := at.UTC().Format("01-02 15:04"); err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("parseAt(%q) = %s, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]time.Duration{"90s": 90 * time.Second, "1w": 168 * time.Hour, "11:00": time.Hour, "13:00": 23 * time.Hour, "2027-03-27": 12 * time.Hour, "yesterday": 36 * time.Hour} {
		if got, err := ParseSince(text, now); err != nil || now.Sub(got) != want {
			t.Errorf("parseSince(%q) = %s, %v; want %s ago", text, got, err, want)
		}
	}
}

func TestParseUntil(t *testing.T) {
	now := time.Date(2027, 3, 27, 12, 0, 0, 0, time.UTC)
	tuesday := time.Date(2027, 3, 23, 2, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		text  string
		since time.Time
		want  string
	}{
		{"03:00", tuesday, "03-23 03:00"},
		{"1am", tuesday, "03-24 01:00"},
		{"yesterday 03:00", tuesday, "03-26 03:00"},
		{"2h", tuesday, "03-27 10:00"},
		{"13:00", time.Time{}, "03-27 13:00"},
		{"11:00", time.Time{}, "03-27 11:00"},
		{"now", tuesday, "03-27 12:00"},
		{"+1h", time.Time{}, "03-27 13:00"},
		{"2027-03-23", tuesday, "is not after --since"},
		{"soon", tuesday, "--until soon: expected a time"},
	} {
		until, err := ParseUntil(tt.text, tt.since, now)
		got := until.Format("01-02 15:04")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("ParseUntil(%q, %s) = %s; want %s", tt.text, tt.since, got, tt.want)
		}
	}
}
