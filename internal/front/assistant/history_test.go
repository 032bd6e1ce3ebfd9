package assistant

import "testing"

func TestHistoryRefusesOnlyARangeThatEndsBeforeItBegins(t *testing.T) {
	for _, tt := range []struct {
		since, until string
		isValid      bool
	}{
		{"", "", true},
		{"2h", "", true},
		{"", "2h", true},
		{"2h", "1h", true},
		{"1h", "2h", false},
		{"2999-01-01", "", false},
	} {
		_, err := buildInventoryRequest(historyArguments{Changes: true, Since: tt.since, Until: tt.until})
		if (err == nil) != tt.isValid {
			t.Errorf("since %q until %q: %v; want valid: %t", tt.since, tt.until, err, tt.isValid)
		}
	}
}
