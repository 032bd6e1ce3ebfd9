package cli

import (
	"strings"
	"testing"
)

func TestReadText(t *testing.T) {
	for _, tt := range []struct{ name, in, want string }{
		{"UTF-8", "é\r\n", "é\n"},
		{"marked", "\xef\xbb\xbfé", "é"},
		{"UTF-16, the low byte first", "\xff\xfea\x00\xe9\x00", "aé"},
		{"UTF-16, the high byte first", "\xfe\xff\x00a\x00\xe9", "aé"},
		{"another code page is left to who reads it", "a\xe9", "a\xe9"},
		{"nothing", "", ""},
	} {
		got, err := ReadText(strings.NewReader(tt.in), "-", 10)
		if err != nil || string(got) != tt.want {
			t.Errorf("%s: %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
	if b, err := ReadText(strings.NewReader("12345678901"), "-", 10); err == nil {
		t.Errorf("11 bytes are read as %q; the limit is 10", b)
	}
}
