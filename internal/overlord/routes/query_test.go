package routes

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/coretest"
	"dominion/internal/wire/session"
	"dominion/target"
)

// A condition about machines of the map: each overlord judges its own, and is
// believed about no others.
func TestConditionBelow(t *testing.T) {
	t.Parallel()
	o := opened(t)
	coretest.AddMachine(t, o.Core, "mail1", `{"os":"debian"}`)
	o.Fleet.EnrolledSub("dc1")
	m, err := delegation.Parse([]byte("---\ndc1:\n    r1:\n        web1: {}\n        web2: {}\n    db1: {}\n    db2: {}\nmail1: {}\nmail2: {}\ndc2:\n    ns1: {}\n"))
	if err != nil {
		t.Fatal(err)
	}
	coretest.SetGroup(t, o.Core, "site", "web1", "mail1")
	compile := func(text string) *condition {
		e, err := o.targets.Conditions.Compile(text)
		if err != nil {
			t.Fatal(err)
		}
		c, err := conditionOf(e)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	says := func(names, unjudged string) *session.MatchResult {
		return &session.MatchResult{Names: names, Unjudged: unjudged}
	}
	for _, tt := range []struct {
		name            string
		dc1, r1         *session.MatchResult
		names, unjudged string
		silent          string
	}{
		{name: "all answer", dc1: says("db1", ""), r1: says("web2", "web1"), names: "db1,mail1,web2", unjudged: "mail2,ns1,web1", silent: ""},
		{name: "others' machines", dc1: says("db1,web1,mail2,x", "mail1,web2"), r1: says("db2,mail1", ""), names: "db1,mail1", unjudged: "mail2,ns1"},
		{name: "an older one", dc1: nil, r1: says("web[1,2]", ""), names: "mail1,web[1,2]", unjudged: "db[1,2],mail2,ns1", silent: "dc1"},
		{name: "one that cannot", dc1: &session.MatchResult{Problem: "no"}, r1: says("", ""), names: "mail1", unjudged: "db[1,2],mail2,ns1", silent: "dc1"},
		{name: "no names", dc1: says("web*", ""), r1: says("web1", ""), names: "mail1,web1", unjudged: "db[1,2],mail2,ns1", silent: "dc1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := o.newGroupsFinder(m.Index())
			g.usable = func(hop string) bool { return hop == "dc1" || hop == "mail1" }
			g.asked = true
			cond := compile(`facts.os == "debian"`)
			room := call.MaxMachines
			g.take(nil, delegation.Path{"dc1"}, session.GroupsResult{Match: tt.dc1, Below: map[string]session.GroupsResult{"r1": {Match: tt.r1}}}, &room)
			fit, unjudged, err := g.judge(t.Context(), cond, []string{"db1", "db2", "mail1", "mail2", "ns1", "web1", "web2"})
			if err != nil || target.Fold(fit) != tt.names || target.Fold(unjudged) != tt.unjudged || target.Fold(g.silent()) != tt.silent {
				t.Errorf("judge = %q, unjudged %q, %v, silent %q; want %q, %q, %q", fit, unjudged, err, g.silent(), tt.names, tt.unjudged, tt.silent)
			}
		})
	}
	g := o.newGroupsFinder(m.Index())
	args, err := g.question(t.Context(), []string{"b", "a"}, compile(`"Site" in groups || "other" in groups`))
	if err != nil || fmt.Sprint(args.Names) != "[a b other site]" || len(args.Members) != 1 || args.Members["Site"] != "mail1,web1" {
		t.Errorf("question = %+v, %v", args, err)
	}
	if _, _, err := g.judge(t.Context(), compile(`"other" in groups`), nil); call.CodeOf(err) != call.Invalid {
		t.Errorf("a group that nobody knows: %v; want invalid", err)
	}
}

// The answer of a sub-overlord about a condition.
func TestMatchBelow(t *testing.T) {
	t.Parallel()
	o := opened(t)
	coretest.AddMachine(t, o.Core, "web1", `{"os":"debian"}`)
	coretest.AddMachine(t, o.Core, "web2", `{"os":"alpine"}`)
	coretest.AddMachine(t, o.Core, "web3", "")
	coretest.SetGroup(t, o.Core, "mine", "web2")
	for _, tt := range []struct {
		args            string
		names, unjudged string
		problem         string
	}{
		{args: `{"where":"facts.os == \"debian\""}`, names: "web1", unjudged: "web3"},
		{args: `{"where":"\"top\" in groups", "members":{"top":"web[1,3],x"}}`, names: "web[1,3]"},
		{args: `{"where":"\"mine\" in groups", "members":{"mine":"web3"}}`, names: "web[2,3]"},
		{args: `{"where":"\"none\" in groups"}`},
		{args: `{"where":"facts.nosuch == 1"}`, problem: "there is no fact"},
		{args: `{"where":"\"top\" in groups", "members":{"top":"web*"}}`, problem: "members"},
		{args: `{"where":"\"no such\" in groups"}`, problem: "a space"},
		{args: `{"where":"\"a\" in groups || \"b\" in groups", "members":{"a":"a[1-700000]", "b":"b[1-700000]"}}`, problem: "are more than"},
	} {
		got, err := o.GroupsBelow(t.Context(), []byte(tt.args))
		if err != nil || got.Match == nil || got.Match.Names != tt.names || got.Match.Unjudged != tt.unjudged || !strings.Contains(got.Match.Problem, tt.problem) || (got.Match.Problem == "") != (tt.problem == "") {
			t.Errorf("groupsBelow(%s) = %+v, %v; want %q, %q, %q", tt.args, got.Match, err, tt.names, tt.unjudged, tt.problem)
		}
	}
	if got, err := o.GroupsBelow(t.Context(), []byte(`{"names":["mine"]}`)); err != nil || got.Match != nil {
		t.Errorf("without a condition: %+v, %v", got.Match, err)
	}
}

// Thousands are judged in a fraction of a second.
func TestJudgeMany(t *testing.T) {
	t.Parallel()
	o := opened(t)
	var names []string
	for i := range 3000 {
		names = append(names, fmt.Sprintf("n%04d", i))
	}
	for _, n := range names {
		o.Fleet.Enrolled(n)
	}
	e, err := o.targets.Conditions.Compile(`!has(facts.os) && "all" in groups`)
	if err != nil {
		t.Fatal(err)
	}
	v, err := o.targets.Judge(t.Context(), e, names, map[string][]string{"all": names[1:]}, nil)
	fit, unjudged := v.Fit, v.Unjudged
	if err != nil || len(unjudged) != 0 || !slices.Equal(fit, names[1:]) {
		t.Errorf("judge = %d, %d, %v; want %d", len(fit), len(unjudged), err, len(names)-1)
	}
}
