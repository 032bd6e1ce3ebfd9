package targets

import (
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
)

func TestSearchMatchesWhatItNames(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	if got, err := s.SearchOf(t.Context(), nil); got != nil || err != nil {
		t.Errorf("without a search: %+v, %v", got, err)
	}
	in := &apipb.Search{Operator: "Operator/Alice", Method: "service", Text: "ngin.", UntilMs: 5}
	got, err := s.SearchOf(t.Context(), in)
	must(t, err)
	if got.Operator != "alice" || got.Until.UnixMilli() != 5 || !got.Text.MatchString("NGINX") || got.Machines != nil ||
		!got.Method("service.stop") || got.Method("services.stop") {
		t.Errorf("SearchOf = %+v", got)
	}
	for machine, lists := range map[string]map[string]bool{
		"gone1": {"gone[1-3]": true, "gone2": false},
		"gone*": {"db1,gone2": true, "db1": false, "no list": false},
		"@big":  {"web[1,2]": true, "web2": false},
	} {
		got, err := s.SearchOf(t.Context(), &apipb.Search{Machine: machine})
		must(t, err)
		for list, want := range lists {
			if first, cached := got.Machines(list), got.Machines(list); first != want || cached != want {
				t.Errorf("%s in %s: %t, then %t; want %t", machine, list, first, cached, want)
			}
		}
	}
}

func TestBadSearchNamesItsFault(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for text, in := range map[string]*apipb.Search{
		"--method:":         {Method: "a,,b"},
		"at most 256 bytes": {Text: strings.Repeat("x", maxSearch+1)},
		"closing ): `(`":    {Text: "("},
		`"web["`:            {Machine: "web["},
	} {
		_, err := s.SearchOf(t.Context(), in)
		wantError(t, err, call.Invalid, text)
	}
	_, err := s.SearchOf(t.Context(), &apipb.Search{Machine: "@nosuch"})
	wantError(t, err, call.NotFound, `no group "nosuch"`)
}
