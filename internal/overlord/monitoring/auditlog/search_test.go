package auditlog

import (
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
)

func TestSearchMatchesWhatItNames(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	if got, err := CompileSearch(t.Context(), s.targets, nil); got != nil || err != nil {
		t.Errorf("without a search: %+v, %v", got, err)
	}
	in := &apipb.Search{Operator: "Operator/Alice", Method: "service", Text: "ngin.", UntilMs: 5}
	got, err := CompileSearch(t.Context(), s.targets, in)
	must(t, err)
	if got.Operator != "alice" || got.Until.UnixMilli() != 5 || !got.Text.MatchString("NGINX") || got.Machines != nil ||
		!got.Method("service.stop") || got.Method("services.stop") {
		t.Errorf("CompileSearch = %+v", got)
	}
}

func TestBadSearchNamesItsFault(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.Config.Groups.Dir = t.TempDir()
	for text, in := range map[string]*apipb.Search{
		"--method:":          {Method: "a,,b"},
		"limit is 256 bytes": {Text: strings.Repeat("x", maxSearch+1)},
		"closing ): `(`":     {Text: "("},
		`"web["`:             {Machine: "web["},
	} {
		_, err := CompileSearch(t.Context(), s.targets, in)
		wantCodedError(t, err, call.Invalid, text)
	}
	_, err := CompileSearch(t.Context(), s.targets, &apipb.Search{Machine: "@nosuch"})
	wantCodedError(t, err, call.NotFound, `group "nosuch" not found`)
}

func wantCodedError(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	wantError(t, err, text)
	if call.CodeOf(err) != code {
		t.Errorf("got %v; want the code %s", err, code)
	}
}
