package copysource

import (
	"errors"
	"testing"

	"dominion/internal/work/callargs"
)

func TestOnlyAnUnlimitedDeletionNeedsTheNameOfItsSource(t *testing.T) {
	for _, tt := range []struct {
		in   callargs.PutIn
		to   string
		want error
	}{
		{callargs.PutIn{Path: "/www"}, "/www", nil},
		{callargs.PutIn{Path: "/www/", Delete: true}, "/www/site", nil},
		{callargs.PutIn{Path: "/www", Delete: true, MaxDelete: "0"}, "/www", nil},
		{callargs.PutIn{Path: "/www", Delete: true}, "/www", ErrOtherName},
		{callargs.PutIn{Path: "/www/site/..", Delete: true}, "/www/site/..", ErrOtherName},
	} {
		if to, err := Resolve("site/", tt.in); to != tt.to || !errors.Is(err, tt.want) {
			t.Errorf("Resolve(%+v) = %q, %v; want %q, %v", tt.in, to, err, tt.to, tt.want)
		}
	}
}
