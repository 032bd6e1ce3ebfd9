package ui

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestEscape(t *testing.T) {
	for _, tt := range []struct{ name, in, text, line string }{
		{"plain", "Grüße, 世界", "Grüße, 世界", "Grüße, 世界"},
		{"lines and tabs", "a\n\tb", "a\n\tb", `a\n\tb`},
		{"terminal escape", "\x1b[31mred\x1b[0m", `\x1b[31mred\x1b[0m`, `\x1b[31mred\x1b[0m`},
		{"title", "\x1b]0;x\a", `\x1b]0;x\x07`, `\x1b]0;x\x07`},
		{"C1 control", "\u009b31m", `\u009b31m`, `\u009b31m`},
		{"carriage return", "good\rbad", `good\rbad`, `good\rbad`},
		{"backspace and delete", "a\b\x7f", `a\x08\x7f`, `a\x08\x7f`},
		{"text direction", "a\u202eb\u2066", `a\u202eb\u2066`, `a\u202eb\u2066`},
		{"hidden", "a\u200bb\ufeff\U000e0041", `a\u200bb\ufeff\U000e0041`, `a\u200bb\ufeff\U000e0041`},
		{"line separators", "a\u2028b\u2029", `a\u2028b\u2029`, `a\u2028b\u2029`},
		{"not UTF-8", "a\xff\xc3", `a\xff\xc3`, `a\xff\xc3`},
		{"replacement character", "\ufffd", "\ufffd", "\ufffd"},
		{"no-break space", "a\u00a0b", "a\u00a0b", "a\u00a0b"},
		{"NUL", "\x00", `\x00`, `\x00`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := EscapeText(tt.in); got != tt.text {
				t.Errorf("escapeText(%q) = %q; want %q", tt.in, got, tt.text)
			}
			if got := EscapeLine(tt.in); got != tt.line {
				t.Errorf("escapeLine(%q) = %q; want %q", tt.in, got, tt.line)
			}
		})
	}
}

func TestPlainRunHasExactlyTheVisibleASCII(t *testing.T) {
	for c := range 256 {
		want := 1
		if c < utf8.RuneSelf && IsVisible(rune(c)) {
			want = 3
		}
		if got := countPlain([]byte{'a', byte(c), 'z'}); got != want {
			t.Errorf("countPlain with the byte %#x in the middle = %d; want %d", c, got, want)
		}
	}
}

func FuzzEscape(f *testing.F) {
	f.Add([]byte("a\x1b[31m\xff\u202e\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, r := range EscapeText(string(b)) {
			if !IsVisible(r) && r != '\n' && r != '\t' {
				t.Fatalf("escapeText(%q) lets %U through", b, r)
			}
		}
		if l := EscapeLine(string(b)); strings.ContainsAny(l, "\n\t") || !utf8.ValidString(l) {
			t.Fatalf("escapeLine(%q) = %q", b, l)
		}
	})
}

// FuzzEscapeJSON: what is shown says the same as what came, and is harmless.
func FuzzEscapeJSON(f *testing.F) {
	f.Add([]byte(`{"a": "\x7f\u009b é", "b": [1, null]}`))
	f.Add([]byte("\"\U000e0041\xff\""))
	f.Fuzz(func(t *testing.T, b []byte) {
		if !json.Valid(b) {
			return
		}
		got := EscapeJSON(b)
		for _, r := range string(got) {
			if !IsVisible(r) && r != '\n' && r != '\t' && r != '\r' {
				t.Fatalf("escapeJSON(%q) lets %U through", b, r)
			}
		}
		var want, have any
		if err := json.Unmarshal(b, &want); err != nil {
			return // numbers out of range
		}
		if err := json.Unmarshal(got, &have); err != nil || !reflect.DeepEqual(want, have) {
			t.Fatalf("escapeJSON(%q) = %q, which says %v (%v); want %v", b, got, have, err, want)
		}
	})
}
