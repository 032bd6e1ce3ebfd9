package mapchoice

import "testing"

func TestNewestChoiceWins(t *testing.T) {
	if none, newest := Of(t.Context()), Of(With(With(t.Context(), File), Live)); none != "" || newest != Live {
		t.Errorf("the choices are %q and %q; want none and %q", none, newest, Live)
	}
}
