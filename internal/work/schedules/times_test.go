package schedules

import (
	"strings"
	"testing"
	"time"
)

var newYear = time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC)

func compile(t *testing.T, cron, zone string) *Calendar {
	t.Helper()
	c, err := Times{Cron: cron, Zone: zone, From: newYear, Until: newYear.AddDate(4, 6, 0)}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A daily time is due when the clocks first show it, or a later time of that day.
func TestEachDayHasOneSlotInEveryKindOfZone(t *testing.T) {
	for _, zone := range []string{"Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu", "UTC"} {
		location := loadZone(t, zone)
		for cron, shown := range map[string]string{
			"0 0 * * *": "00:00", "45 1 * * *": "01:45", "15 2 * * *": "02:15", "0 3 * * *": "03:00", "30 23 * * *": "23:30",
		} {
			c, lastDay := compile(t, cron, zone), ""
			for at := newYear; at.Before(newYear.AddDate(1, 0, 9)); at = at.Add(15 * time.Minute) {
				day, clock, _ := strings.Cut(at.In(location).Format(time.DateTime), " ")
				due := day > lastDay && clock >= shown
				if due {
					lastDay = day
				}
				if at.After(newYear) && c.Has(at) != due {
					t.Fatalf("%q: %v is a slot: %v", cron, at.In(location), !due)
				}
			}
		}
	}
}

func TestHourlySlotsIgnoreDaylightSavingTime(t *testing.T) {
	c := compile(t, "0 * * * *", "Europe/Berlin")
	for at := newYear; at.Year() < 2030; at = at.Add(time.Hour) {
		if got := c.Next(at); got.Sub(at) != time.Hour {
			t.Fatalf("%v follows %v", got, at)
		}
	}
}

// Released agents run on these days. A version of the library that disagrees would split a mixed fleet.
func TestSignedWeekdaysKeepTheirReleasedMeaning(t *testing.T) {
	for weekdays, want := range map[string]string{
		"5-1/2": "Sun Mon Fri", "5-1/3": "Sun Fri", "1/2": "Sun Mon Wed Fri",
	} {
		c := compile(t, "0 3 * * "+weekdays, "UTC")
		var days []string
		for at := c.Next(newYear); at.Before(newYear.AddDate(0, 0, 7)); at = c.Next(at) {
			days = append(days, at.Format("Mon"))
		}
		if got := strings.Join(days, " "); got != want {
			t.Errorf("the weekdays %s are %s; want %s", weekdays, got, want)
		}
	}
}

func TestNotationIsThatOfACrontab(t *testing.T) {
	for cron, want := range map[string]string{
		"0 3 * * 7": "2028-01-02", "0 3 13 * fri": "2028-01-07", "0 3 */2 * sun": "2028-01-09", "@monthly": "2028-02-01",
		"0 3 * * tue#2": "2028-01-11", "0 3 L feb *": "2028-02-29", " 0\t3 * * Mon-Fri ": "2028-01-03",
	} {
		if got := compile(t, cron, "").Next(newYear).Format(time.DateOnly); got != want {
			t.Errorf("%q is first due on %s; want %s", cron, got, want)
		}
	}
	for _, cron := range []string{"0 3 30 2 *", "* * * * * *", "60 * * * *", "@reboot", "@every 1s", "TZ=UTC 0 3 * * *"} {
		if _, err := (Times{Cron: cron, From: newYear, Until: newYear.AddDate(1, 0, 0)}).Compile(); err == nil {
			t.Errorf("%q is accepted", cron)
		}
	}
}

func FuzzNextSlotIsLater(f *testing.F) {
	f.Add("*/7 1-3 L * sun#5", "Europe/Berlin", uint32(7e6))
	f.Fuzz(func(t *testing.T, cron, zone string, seconds uint32) {
		c, err := Times{Cron: cron, Zone: zone, From: newYear, Until: newYear.Add(MaxLife)}.Compile()
		if err != nil {
			return
		}
		at := newYear.Add(time.Duration(seconds) * time.Second)
		if next := c.Next(at); !next.IsZero() && (!next.After(at) || !c.Has(next)) {
			t.Fatalf("%v follows %v", next, at)
		}
	})
}

func TestClockIsInDoubtUntilSomethingVouchesForIt(t *testing.T) {
	const day = 24 * time.Hour
	var wrong, passed time.Duration
	c := NewClock(func() (time.Time, time.Duration) { return newYear.Add(passed + wrong), passed }, time.Time{})
	for _, step := range []struct {
		what   string
		change func()
		sure   bool
	}{
		{"at first", func() {}, true},
		{"after a jump", func() { wrong = 9 * day }, false},
		{"after its return", func() { wrong = 0 }, true},
		{"after a jump back", func() { wrong = -2 * day }, false},
		{"a day later", func() { passed += day + time.Minute }, true},
		{"beside the overlord's", func() { c.Hear(newYear.Add(passed), true) }, false},
		{"when it is set right", func() { wrong = 0 }, true},
	} {
		step.change()
		if _, sure := c.Look(); sure != step.sure {
			t.Errorf("%s, the clock is sure: %v", step.what, sure)
		}
	}
}
