package pace

import (
	"errors"
	"testing"
	"time"
)

func FuzzParseArrival(f *testing.F) {
	for _, seed := range []string{FormatArrival(9, time.Second), "", "1", "-1 1", "1 9223372036854775807", "1 2 3"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		offset, clock, err := ParseArrival(text)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not wrap ErrMalformed", err)
			}
			return
		}
		again, clockAgain, err := ParseArrival(FormatArrival(offset, clock))
		if offset < 0 || clock < 0 || again != offset || clockAgain != clock || err != nil {
			t.Fatalf("%q gives %d and %s, and then %d and %s, %v", text, offset, clock, again, clockAgain, err)
		}
	})
}
