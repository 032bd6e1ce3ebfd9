package document

import (
	"testing"
	"time"

	"dominion/internal/text/plainjson"
)

func TestAnyOutputBecomesValidJSON(t *testing.T) {
	for in, want := range map[string]string{
		``: `null`, `{"a":1}`: `{"a":1}`, `1,"b":2`: `"1,\"b\":2"`,
	} {
		if got := string(Raw([]byte(in))); got != want {
			t.Errorf("Raw(%q) = %q; want %q", in, got, want)
		}
	}
}

func TestPartialFirstLineIsDroppedUnlessItIsAll(t *testing.T) {
	for in, want := range map[string]string{
		"ne\ntwo\n": "two\n", "ne\n": "ne\n", "ne": "ne",
	} {
		if got := string(FromLineStart([]byte(in))); got != want {
			t.Errorf("FromLineStart(%q) = %q; want %q", in, got, want)
		}
	}
}

func TestTimesAreUTCOrNull(t *testing.T) {
	noon := time.Date(2027, 1, 5, 12, 0, 0, 0, time.FixedZone("", 3600))
	got, err := plainjson.Marshal([]any{Time(noon), TimeOfMs(noon.UnixMilli()), Time(time.Time{}), TimeOfMs(0)})
	if want := `["2027-01-05T11:00:00Z","2027-01-05T11:00:00Z",null,null]`; err != nil || string(got) != want {
		t.Errorf("Marshal = %s, %v; want %s", got, err, want)
	}
}
