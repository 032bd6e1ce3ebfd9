package routes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/wire/session"
	"dominion/target"
)

func TestParentsBadQuestionIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, "mid")
	s.Fleet.Enrolled("web")
	s.Fleet.EnrolledSub("low")
	late, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	path := func(hops ...string) []byte { return encoded(map[string]any{"path": hops}) }
	for _, method := range []string{session.MethodMap, session.MethodPings} {
		ask := func(args []byte) error { return errOf(s.answer(t.Context(), method, args)) }
		wantCode(t, ask([]byte("7")), call.Invalid, "arguments: ")
		wantCode(t, ask(path(slices.Repeat([]string{"low"}, call.MaxHops+1)...)), call.Invalid, "the limit")
		wantCode(t, ask(path("../x")), call.Invalid, "path: ")
		wantCode(t, ask(path("web")), call.NotFound, "web is not a sub-overlord of overlord/mid")
		wantCode(t, ask(path("low")), call.NoSession, "low is not connected to overlord/mid")
		wantCode(t, errOf(s.answer(late, method, path("low"))), call.Timeout, "the timeout expired before")
	}
	after := encoded(session.MapArgs{After: strings.Repeat("a", call.MaxName+1)})
	wantCode(t, errOf(s.MapBelow(t.Context(), after)), call.Invalid, "page starts is too long")
	many := encoded(session.PingsArgs{Names: make([]string, session.MaxPings+1)})
	wantCode(t, errOf(s.PingBelow(t.Context(), many)), call.Invalid, "the limit")
}

func TestRestoredOverlordTellsOnlyNamesAndStates(t *testing.T) {
	t.Parallel()
	s := newSite(t, "mid")
	coretest.PutCert(t, s.Core, "minion/web", "01", -time.Hour, 0, "")
	s.Fleet.Enrolled("web")
	s.Storage.Hold(t.Context(), "a test")
	page := must(s.MapBelow(t.Context(), encoded(session.MapArgs{Details: true})))
	if m := page.Machines[0]; page.Detailed || m.Detail != nil || m.Fingerprint != "sha256:01" {
		t.Errorf("page %+v; want the machine's key, and no details", page)
	}
	part, err := s.StopInHold(s.MachinesPart())
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range part.FromParent {
		wantCode(t, errOf(route.Answer(t.Context(), nil, []byte("{}"))), call.Unavailable, "was restored")
	}
}

func TestMachinesAreDescribedInTheOrderAsked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "top")
		s.join("up", nil, nil)
		s.Fleet.Enrolled("away")
		s.join("removed", nil, nil)
		check(t, s.Storage.Arrived(t.Context(), s.Fleet.Forget("removed")))
		names := []string{"up", "removed", "away"}
		var rows []string
		for _, m := range must(s.Machines(t.Context(), names, false, true)) {
			rows = append(rows, fmt.Sprint(m.Name, " ", m.Connected, m.LastSeenMs > 0, len(m.Chain), " ", m.Problem))
		}
		wantLines(t, "machines", rows, "up true true 2 ", "removed false true 0 ", "away false false 0 "+neverSeen)
		if got := must(s.describe(t.Context(), names)); len(got) != 2 {
			t.Errorf("the map gets %+v; want no machine that was just removed", got)
		}
	})
}

func TestNamesThatDoNotFitInAnAnswerAreRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, "mid")
	tail, names := strings.Repeat("."+strings.Repeat("x", 60), 4), make([]string, 6500)
	for i := range names {
		names[i] = fmt.Sprintf("%c%c%c%s", 'a'+i/676, 'a'+i/26%26, 'a'+i%26, tail) // Digits would be folded.
	}
	s.Fleet.Load(names, nil)
	s.setLiveGroup("all", "*", "")
	coretest.SetGroup(t, s.Core, "listed", names...)
	s.Fleet.EnrolledSub("low")
	s.remember("low", "a1")
	wantCode(t, errOf(s.foldedGroups(t.Context())), call.TooMany, "lists of its groups")
	wantCode(t, errOf(s.byMap("*", `"listed" in groups`)), call.TooMany, "target instead, as in @listed")
	wantCode(t, errOf(s.targets.GroupsBelow(t.Context(), []byte(`{"where":"name != \"\""}`))), call.TooMany, "machine names")
}

func TestMalformedPongsAreRefused(t *testing.T) {
	t.Parallel()
	wantCode(t, errOf(decodePongs([]byte("["), 0)), call.Invalid, "unexpected end")
}

func TestScopeOfAnOrderHasItsRoutes(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	scope := func(names string, delegate bool) (*fleetpb.Branch, error) {
		whom, _, err := s.ScopeOf(&apipb.CallRequest{Names: names, Delegate: delegate})
		return whom.Reach, err
	}
	wantCode(t, errOf(scope("web[", false)), call.Invalid, "names: ")
	s.Fleet.EnrolledSub("mid")
	s.remember("mid", "web1", "web2")
	if below := must(scope("web1", true)).GetBelow(); len(below) != 1 || below[0].Machines != "web1" {
		t.Errorf("by the map: %v; want web1 below mid", below)
	}
	if reach := must(scope("web1", false)); reach != nil {
		t.Errorf("without the map: %v; want no routes", reach)
	}
	for _, tt := range []struct {
		names, via string
		code       call.Code
		want       string
	}{
		{"web[", "top", call.Invalid, "names: "},
		{"web[1,2]", "top", call.BadOrder, "sent 2 machine names, but the order was signed for 1"},
		{"web1", "\xff", call.Invalid, "the routes cannot be read"},
	} {
		_, _, err := s.ScopeBelow(&fleetpb.Delegate{Names: tt.names, Via: []string{tt.via}}, 1)
		wantCode(t, err, tt.code, tt.want)
	}
}

func TestHintsExplainUnknownNames(t *testing.T) {
	t.Parallel()
	s := newSite(t, "top")
	listHints := func(expr string, unknown []string) []string {
		return s.Hints(t.Context(), expr, must(target.Parse(expr)), unknown)
	}
	wantLines(t, "without a tree", listHints("*", []string{"web1"}))
	s.Fleet.EnrolledSub("mid")
	coretest.SetGroup(t, s.Core, "web", "web1")
	s.remember("mid", "web1")
	wantLines(t, "names", listHints("own,web,web1", []string{"own", "web", "web1"}),
		"web: it is a group; did you mean @web?", "web1: it is below mid: add --delegate")
	wantLines(t, "a pattern", listHints("w*", nil),
		"left out, because they are below sub-overlords: web1; add --delegate")
	wantLines(t, "all", listHints("*", nil),
		"left out, because they are below sub-overlords: web1; add --delegate")
}
