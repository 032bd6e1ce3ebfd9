package copy

import (
	"testing"

	"dominion/call"
)

func FuzzHave(f *testing.F) {
	f.Add(Have{Umask: 0o22, Large: 1, Run: 7, Sums: []Sum{{1}, {2}}}.String())
	for _, seed := range []string{"1 0 1 1 ", "1 0 1 0 ", "1 512 1 1 ", "2 0 1 1 ", "1 0 1 1 AAAA"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		h, err := ParseHave(text)
		if err != nil && call.CodeOf(err) != call.Invalid {
			t.Fatalf("error %v is not Invalid", err)
		}
		if err == nil && (h.String() != text || h.Run < 1 || h.Umask > 0o777) {
			t.Fatalf("%q is read as %+v", text, h)
		}
	})
}
