package routes

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/delegation"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/wire/session"
)

func TestProblemsOfASubOverlordAreBounded(t *testing.T) {
	all := slices.Repeat([]session.MapProblem{{Text: strings.Repeat("x\n", 5000)}}, 50)
	got := limitProblems(append(all, session.MapProblem{Text: "restore", IsFailure: true}))
	if len(got) != maxProblems || got[0].Text != "restore" || !strings.HasPrefix(got[maxProblems-1].Text, "42 more") ||
		len(got[1].Text) > maxProblemText || strings.Contains(got[1].Text, "\n") {
		t.Errorf("limitProblems = %v", got)
	}
}

func TestLimitedViewGetsNoTextOfASubOverlord(t *testing.T) {
	problems := []session.MapProblem{{Text: "rules: not confirmed by db1"}, {Text: "store: db1", IsFailure: true}}
	if got := describeProblems(problems[:1], false); got != nil {
		t.Errorf("a warning gives %q; want nothing", got)
	}
	if got := describeProblems(problems, false); len(got) != 1 || strings.Contains(got[0], "db1") {
		t.Errorf("a failure gives %q; want one line without names", got)
	}
}

func TestSilentSubOverlordClearsNoGapOfTheMap(t *testing.T) {
	t.Parallel()
	rt := newSite(t, "top")
	rt.Fleet.EnrolledSub("site")
	coretest.WriteFile(t, rt.Core, fileMap, "{site}")

	for _, step := range []struct {
		name string
		site delegation.Node
		want int
	}{
		{"a new machine", delegation.Node{Below: []delegation.Node{{Name: "web1"}}}, 1},
		{"a restart of site", delegation.Node{Problem: "offline"}, 1},
		{"the machine's removal", delegation.Node{}, 0},
	} {
		step.site.Name, step.site.Overlord, step.site.Life = "site", true, delegation.Alive
		live := delegation.Map{Self: delegation.Node{Name: "top", Below: []delegation.Node{step.site}}}
		rt.Directory.SetSites(rt.listSites(live, live.Index(), nil), time.Now(), nil)
		rt.noteGaps()
		if got := rt.Notices(); len(got) != step.want {
			t.Errorf("after %s: %v; want %d notices", step.name, got, step.want)
		}
	}
}
