package copy

import (
	"testing"
	"unicode/utf8"

	"dominion/blob"
)

func FuzzResume(f *testing.F) {
	for _, seed := range []string{"1 2 3 a b ", "1 2 3 /caf%E9", "1 2 3 caf%E9", "1 2 3 /", "-1 2 3 a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseResume(text)
		if err != nil || blob.CheckPath(r.Path) != nil {
			return
		}
		if again, err := ParseResume(r.String()); err != nil || again != r || !utf8.ValidString(r.String()) {
			t.Fatalf("%q is read as %+v, and then as %+v, %v", text, r, again, err)
		}
	})
}
