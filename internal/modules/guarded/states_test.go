package guarded

import (
	"slices"
	"strings"
	"testing"
)

var stageNames = strings.Fields("check keep place validate act reconnect commit files services regain " +
	"done refused undone stuck")

// follow returns the stages from s to the outcome, if those with some names fail.
func follow(s state, f facts, failing string) string {
	var passed []string
	for ; !s.isOver(); s = s.advance(f, slices.Contains(strings.Fields(failing), stageNames[s.stage])) {
		passed = append(passed, stageNames[s.stage])
	}
	return strings.Join(append(passed, stageNames[s.stage]), " ")
}

func TestStagesLeadToTheNewStateOrToTheOld(t *testing.T) {
	all := facts{isChanged: true, hasActions: true, mustReconnect: true}
	same := facts{hasActions: true, mustReconnect: true}
	const placed = "check keep place validate "
	for _, c := range []struct {
		name          string
		facts         facts
		failing, want string
	}{
		{"success", all, "", placed + "act reconnect commit done"},
		{"only a validator", facts{isChanged: true}, "", placed + "commit done"},
		{"only a connection", facts{isChanged: true, mustReconnect: true}, "", placed + "reconnect commit done"},
		{"no file changes", same, "", placed + "commit done"},
		{"a bad file is in place", same, "validate", placed + "files refused"},
		{"a bad new file", all, "check", "check refused"},
		{"no room for the old files", all, "keep", "check keep refused"},
		{"no room for the new files", all, "place", "check keep place files undone"},
		{"a bad whole", all, "validate", placed + "files undone"},
		{"an action fails", all, "act", placed + "act files services regain undone"},
		{"cut off", all, "reconnect", placed + "act reconnect files services regain undone"},
		{"cut off for good", all, "reconnect regain", placed + "act reconnect files services regain stuck"},
		{"no connection is asked for", facts{isChanged: true, hasActions: true}, "act", placed + "act files services undone"},
		{"no commit", all, "commit", placed + "act reconnect commit files services regain undone"},
		{"edited before an action", all, "validate files", placed + "files stuck"},
		{"edited after an action", all, "act files", placed + "act files services regain stuck"},
		{"a service stays dead", all, "act services", placed + "act files services regain stuck"},
	} {
		if got := follow(state{stage: stageCheck}, c.facts, c.failing); got != c.want {
			t.Errorf("%s: %s; want %s", c.name, got, c.want)
		}
	}
}

func TestNextProcessUndoesOnlyAChangeThatHasBegun(t *testing.T) {
	acting := facts{isChanged: true, hasActions: true}
	for _, c := range []struct {
		phase         phase
		facts         facts
		failing, want string
	}{
		{phaseNone, acting, "", "refused"},
		{phasePlanned, acting, "", "refused"},
		{phaseBegun, acting, "", "files services undone"},
		{phaseBegun, acting, "services", "files services stuck"},
		{phaseBegun, facts{isChanged: true}, "", "files undone"},
		{phaseBegun, facts{hasActions: true}, "", "files refused"},
		{phaseDone, acting, "", "done"},
		{phaseUndone, acting, "", "undone"},
		{phaseRetried, acting, "", "files services undone"},
		{phaseLastTry, acting, "", "stuck"},
		{phaseStuck, acting, "", "stuck"},
	} {
		if got := follow(resumeState(c.phase, c.facts), c.facts, c.failing); got != c.want {
			t.Errorf("%s with %+v: %s; want %s", c.phase, c.facts, got, c.want)
		}
	}
}
