package schedules

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dominion/internal/trust/pki"
)

// openWithOffsets reads a daily schedule for 09:35 as any overlord or agent does.
func openWithOffsets(zone string, offsets []Offset) (*Opened, error) {
	times := Times{Cron: "35 9 * * *", Zone: zone, From: newYear, Until: newYear.AddDate(1, 0, 0)}
	body, err := json.Marshal(Document{Name: "trim", Target: "db*", Times: times, Offsets: offsets})
	if err != nil {
		return nil, err
	}
	return Signed{Body: body}.OpenDraft(pki.Verified{})
}

func TestSignedOffsetsDecideWhateverTheReaderKnows(t *testing.T) {
	march := newYear.AddDate(0, 2, 0)
	const hour = 3600
	for name, c := range map[string]struct {
		zone      string
		offsets   []Offset
		inApril   string
		otherFrom time.Time
	}{
		"the same rules":     {"Asia/Tokyo", []Offset{{newYear, 9 * hour}}, "00:35", time.Time{}},
		"other rules":        {"Asia/Tokyo", []Offset{{newYear, 6 * hour}}, "03:35", newYear},
		"a change to come":   {"Asia/Tokyo", []Offset{{newYear, 9 * hour}, {march, 5 * hour}}, "04:35", march},
		"an unknown zone":    {"Asia/Newtown", []Offset{{newYear, 5 * hour}}, "04:35", time.Time{}},
		"signed without any": {"Asia/Tokyo", nil, "00:35", time.Time{}},
	} {
		o, err := openWithOffsets(c.zone, c.offsets)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := o.Next(march.AddDate(0, 1, 0)).Format("15:04"); got != c.inApril {
			t.Errorf("%s: runs at %s UTC; want %s", name, got, c.inApril)
		}
		if got := o.FindOtherRules(newYear); !got.Equal(c.otherFrom) {
			t.Errorf("%s: the rules differ from %v; want %v", name, got, c.otherFrom)
		}
	}
}

func TestSignatureCarriesTheOffsetsOfItsWholeLife(t *testing.T) {
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, zone := range []string{"Europe/Berlin", "Africa/Casablanca", "Australia/Lord_Howe", "Asia/Kathmandu"} {
		times := Times{Cron: "@daily", Zone: zone, From: newYear, Until: newYear.Add(MaxLife)}
		signed, err := Sign(Document{Name: "trim", Target: "db*", Times: times}, nil, nil, key, nil)
		if err != nil {
			t.Fatal(err)
		}
		o, err := signed.OpenDraft(pki.Verified{})
		if err != nil || len(o.Offsets) == 0 || strings.Contains(o.DescribeTimes(), "other rules") {
			t.Fatalf("%s: %+v, %v", zone, o, err)
		}

		location := loadZone(t, zone)
		for at := times.From; at.Before(times.Until); at = at.Add(7 * time.Hour) {
			_, want := at.In(location).Zone()
			if got, _, _ := findPeriod(o.Offsets, at); got != time.Duration(want)*time.Second {
				t.Fatalf("%s at %v: %v; want %d s", zone, at, got, want)
			}
		}
	}
}

func TestImpossibleOffsetsAreRefused(t *testing.T) {
	for name, offsets := range map[string][]Offset{
		"too many":     make([]Offset, maxOffsets+1),
		"too far":      {{newYear, 25 * 3600}},
		"out of order": {{newYear.AddDate(0, 1, 0), 0}, {newYear, 3600}},
	} {
		if _, err := openWithOffsets("Asia/Tokyo", offsets); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzSlotIsLaterWithAnyOffsets(f *testing.F) {
	f.Add(int64(86400), 3600, int64(90000), -7200)
	f.Fuzz(func(t *testing.T, first int64, one int, second int64, other int) {
		at := func(seconds int64) time.Time { return newYear.Add(time.Duration(seconds%(30*86400)) * time.Second) }
		o, err := openWithOffsets("Asia/Tokyo", []Offset{{newYear.AddDate(0, -2, 0), 0}, {at(first), one}, {at(second), other}})
		if err != nil {
			return
		}
		for slot := newYear; slot.Before(newYear.AddDate(0, 1, 2)); {
			next := o.Next(slot)
			if !next.After(slot) {
				t.Fatalf("%v follows %v", next, slot)
			}
			slot = next
		}
	})
}

func loadZone(t *testing.T, name string) *time.Location {
	t.Helper()
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return zone
}
