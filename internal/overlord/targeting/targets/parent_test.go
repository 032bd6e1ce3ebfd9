package targets

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/where"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/text/nameset"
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
	d := o.Directory.SetFile(directory.NewRoutes(m, nameset.Set{}))
	compile := func(text string) *where.Expr {
		e, err := o.Conditions.Compile(text)
		must(t, err)
		return e
	}
	says := func(names, unjudged string) *session.MatchResult {
		return &session.MatchResult{Names: names, Unjudged: unjudged}
	}
	scope := Scope{Index: d.File.Index, IsUsable: func(hop string) bool { return hop == "dc1" || hop == "mail1" }}
	for _, tt := range []struct {
		name                             string
		dc1, r1                          *session.MatchResult
		names, unjudged, unknown, silent string
	}{
		{"all answer", says("db1", ""), says("web2", "web1"), "db1,mail1,web2", "mail2,web1", "ns1", ""},
		{
			"others' machines", says("db1,web1,mail2,x", "mail1,web2"), says("db2,mail1", ""),
			"db1,mail1", "mail2", "ns1", "",
		},
		{"no verdicts", nil, says("web[1,2]", ""), "mail1,web[1,2]", "mail2", "db[1,2],ns1", "dc1"},
		{"one that cannot", &session.MatchResult{Problem: "no"}, says("", ""), "mail1", "mail2", "db[1,2],ns1", "dc1"},
		{"no names", says("web*", ""), says("web1", ""), "mail1,web1", "mail2", "db[1,2],ns1", "dc1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := o.newSelector(t.Context(), scope, nil)
			s.findRoutes()
			s.main.asked = true
			room := call.MaxMachines
			answer := session.GroupsResult{Match: tt.dc1, Below: map[string]session.GroupsResult{"r1": {Match: tt.r1}}}
			s.main.take(nil, delegation.Path{"dc1"}, answer, &room)

			machines := nameset.Of("db1", "db2", "mail1", "mail2", "ns1", "web1", "web2")
			judged, err := s.matchCondition(t.Context(), compile(`facts.os == "debian"`), machines)
			must(t, err)
			result := judged.result
			got := []string{result.In.String(), judged.lacking.String(), result.Unknown.String(), target.Fold(s.main.silent())}
			if want := []string{tt.names, tt.unjudged, tt.unknown, tt.silent}; !slices.Equal(got, want) {
				t.Errorf("in, unjudged, unknown and silent are %q; want %q", got, want)
			}
		})
	}

	s := o.newSelector(t.Context(), scope, nil)
	s.findRoutes()
	args, err := s.makeQuestion(t.Context(), []string{"b", "a"}, compile(`"Site" in groups || "other" in groups`))
	if err != nil || fmt.Sprint(args.Names) != "[a b other site]" || len(args.Members) != 1 || args.Members["Site"] != "mail1,web1" {
		t.Errorf("question = %+v, %v", args, err)
	}
	_, err = s.matchCondition(t.Context(), compile(`"other" in groups`), nameset.Set{})
	wantError(t, err, call.Invalid, "unknown group")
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
		{args: `{"where":"facts.nosuch == 1"}`, problem: "unknown fact"},
		{args: `{"where":"\"top\" in groups", "members":{"top":"web*"}}`, problem: "members"},
		{args: `{"where":"\"no such\" in groups"}`, problem: "a space"},
		{args: `{"where":"\"a\" in groups || \"b\" in groups", "members":{"a":"a[1-700000]", "b":"b[1-700000]"}}`, problem: "have more than"},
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
	e, err := o.Conditions.Compile(`!has(facts.os) && "all" in groups`)
	if err != nil {
		t.Fatal(err)
	}
	v, err := o.Judge(t.Context(), e, names, map[string][]string{"all": names[1:]}, nil)
	fit, unjudged := v.Fit, v.Unjudged
	if err != nil || len(unjudged) != 0 || !slices.Equal(fit, names[1:]) {
		t.Errorf("judge = %d, %d, %v; want %d", len(fit), len(unjudged), err, len(names)-1)
	}
}
