package routes

import (
	"slices"
	"strings"
	"testing"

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
