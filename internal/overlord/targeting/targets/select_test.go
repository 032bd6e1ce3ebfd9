package targets

import (
	"context"
	"errors"
	"testing"

	"dominion/call"
	"dominion/target"
)

func TestBadTargetNamesItsFault(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for text, q := range map[string]query{
		`"web["`:   {Target: "web["},
		"exclude:": {Target: "*", exclude: "web["},
		"nosuch":   {Target: "@nosuch"},
		`"a b"`:    {Target: "*", where: `"a b" in groups`},
	} {
		_, err := s.Select(t.Context(), q, 0)
		wantError(t, err, call.Invalid, text)
	}
}

func TestLimitCountsTheMachinesThatMatch(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	_, err := s.Select(t.Context(), query{Target: "*"}, 2)
	wantError(t, err, call.TooMany, "names 3 machines")
	for _, q := range []query{{Target: "@big"}, {Target: "*", where: "size(groups) == 2"}} {
		if got, err := s.Select(t.Context(), q, 1); err != nil || target.Fold(got.Names) != "web1" || !got.UsedGroups {
			t.Errorf("Select(%+v) = %+v, %v; want web1, by groups", q, got, err)
		}
	}
}

func TestJudgingThatIsCutOffTellsTheCause(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	ctx, end := context.WithCancelCause(t.Context())
	cause := call.Errorf(call.TooMany, "it took too long")
	end(cause)
	if got, err := s.Select(ctx, query{Target: "*", where: "true"}, 0); !errors.Is(err, cause) {
		t.Errorf("Select = %+v, %v; want the cause", got, err)
	}
}
