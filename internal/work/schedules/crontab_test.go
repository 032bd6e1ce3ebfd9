package schedules

import (
	"strings"
	"testing"
	"time"
)

var cronSpellings = map[string]string{
	" 0 3 * * Mon-Fri":               " 0 3 * * Mon-Fri",
	"00 03 * * Sunday":               "00 03 * * sun",
	"0 3 * January-March Tues,thurs": "0 3 * jan-mar tue,thu",
	"0 3 * * 3L":                     "0 3 * * 3#L",
	"0 3 * * friL,Monday#2":          "0 3 * * fri#L,mon#2",
	"0 3 L July *":                   "0 3 L jul *",
	"*/60 */24 */31 */12 *":          "0 0 1 1 *",
	"5-10/30,59/2 3-3/2 * * *":       "5,59 3 * * *",
	"@DAILY":                         "@daily",
}

func TestSpellingsOfCronBecomeThoseThatAgentsRead(t *testing.T) {
	for text, want := range cronSpellings {
		if got, err := NormalizeCron(text); got != want {
			t.Errorf("NormalizeCron(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestRefusedTimesSayWhatToWrite(t *testing.T) {
	for text, want := range map[string]string{
		"@reboot":                   "systemd unit",
		"@nightly":                  "@daily",
		"@every 5m":                 "--every",
		"@daily /bin/backup":        "use @daily on its own",
		"0 3 * * * root A=1 backup": "the command after --shell --",
		"0 3 * *":                   "fewer than five",
		"CRON_TZ=UTC 0 3 * * *":     "--zone",
		"-0 3 * * *":                "omit the leading dash",
		"0~30 3 * * *":              "--spread",
		"H 3 * * *":                 "--spread",
		"*/90 * * * *":              "--every 90m",
		"*/0 * * * *":               `"*/0" is not a valid minute`,
		"60 24 * * *":               `*/15; "24" is not a valid hour (0 to 23)`,
		"0 3 15W * *":               "is not a valid day",
		"0 3 * * monkey":            "is not a valid weekday",
		"0 3 */100,1-7 * mon":       "mon#1",
		"0 3 */31 * mon":            "cannot combine",
		"0 3 * * 1\u20135":          "typographic dash",
	} {
		if got, err := NormalizeCron(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("NormalizeCron(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestOnlyDayBesideWeekdayIsALikelyMistake(t *testing.T) {
	for text, want := range map[string]int{
		"0 9 13 * fri": 1, "0 9 L * fri": 1, "0 9 1-31 * mon": 1, "0 9 1 * 0-6": 1,
		"": 0, "@weekly": 0, "0 9 1 * *": 0, "0 9 ? * 4": 0, "0 9 1-7 * */7": 0, "0 9 1-31 * 1-7": 0,
	} {
		if got := FindCronMistakes(text); len(got) != want {
			t.Errorf("FindCronMistakes(%q) = %q; want %d", text, got, want)
		}
	}
}

func TestSuggestedTimesMatchBothDayAndWeekday(t *testing.T) {
	for days, weekdays := range map[string]string{"1-7": "4", "8-14,22-28": "6,7", "15-21": "mon-fri"} {
		_, suggested, _ := strings.Cut(FindCronMistakes("0 0 " + days + " * " + weekdays)[0], "--cron ")
		both := compile(t, strings.Trim(suggested, "'"), "")
		byDay := compile(t, "0 0 "+days+" * *", "")
		byWeekday := compile(t, "0 0 * * "+weekdays, "")

		for at := newYear; at.Year() == newYear.Year(); at = at.Add(24 * time.Hour) {
			if both.Has(at) != (byDay.Has(at) && byWeekday.Has(at)) {
				t.Fatalf("%s, for %s and %s, is wrong on %v", suggested, days, weekdays, at)
			}
		}
	}
}

func FuzzNormalizedCronIsReadByAgents(f *testing.F) {
	for text := range cronSpellings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		normal, err := NormalizeCron(text)
		if err != nil || text == "" {
			return
		}
		if _, err := parseCron(normal); err != nil || len(FindCronMistakes(normal)) > 1 {
			t.Fatalf("%q becomes %q: %v", text, normal, err)
		}
	})
}
