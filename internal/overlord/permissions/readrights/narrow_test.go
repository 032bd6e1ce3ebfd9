package readrights

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/caller"
	"dominion/module"
)

// answer returns what an operator gets of a handler's answer.
func answer[T any](t *testing.T, g Guard, name string, all *T) *T {
	handler := g.WrapUnary(func(context.Context, connect.AnyRequest) (connect.AnyResponse, error) {
		return connect.NewResponse(all), nil
	})
	resp, err := handler(actAs(t, g, name), nil)
	noError(t, err)
	return resp.Any().(*T)
}

// wantNarrowed takes both answers in the text format of protobuf.
func wantNarrowed[T any, P interface {
	*T
	proto.Message
}](t *testing.T, g Guard, all, forAnn string) {
	t.Helper()
	for name, text := range map[string]string{"admin": all, "monitor": all, "ann": forAnn} {
		full, want := P(new(T)), P(new(T))
		noError(t, prototext.Unmarshal([]byte(all), full))
		noError(t, prototext.Unmarshal([]byte(text), want))
		if got := P(answer(t, g, name, (*T)(full))); !proto.Equal(got, want) {
			t.Errorf("%s gets %v; want %v", name, got, want)
		}
	}
}

func TestMachineWithoutReadableFactsKeepsOnlyItsState(t *testing.T) {
	g := newGuard(t)
	const (
		private = `facts: "{}" facts_at_ms: 1 labels {key: "a" value: "b"} address: "x" dial_address: "y"`
		web     = `name: "web1" ` + private
		app     = `name: "app1" connected: true `
	)
	wantNarrowed[apipb.MinionsResponse](t, g,
		"minions {"+web+"} minions {"+app+private+"}", "minions {"+web+"} minions {"+app+"}")
	wantNarrowed[apipb.TreeMinionsResponse](t, g,
		"minions {minion {"+web+"}} minions {minion {"+app+private+"}}",
		"minions {minion {"+web+"}} minions {minion {"+app+"}}")
}

func TestGroupsAndLabelsNameNoHiddenMachine(t *testing.T) {
	g := newGuard(t)
	wantNarrowed[apipb.GroupsResponse](t, g,
		`groups {name: "mixed" members: "app1,db1,web1" count: 3} groups {name: "db" members: "db1" count: 1}
		groups {name: "live" members: "db1,web1" count: 2 live: "db*,web*" where: "true"} groups {name: "empty"} sources {}`,
		`groups {name: "mixed" members: "app1,web1" count: 2}
		groups {name: "live" members: "web1" count: 1 live: "web1"} groups {name: "empty"}`)
	wantNarrowed[apipb.LabelsResponse](t, g,
		`labels {key: "env" machines: "app1,db1,web1" count: 3} labels {key: "owner" machines: "app1" count: 1}`,
		`labels {key: "env" machines: "web1" count: 1}`)
}

func TestMapKeepsOnlyTheWaysToVisibleMachines(t *testing.T) {
	wantNarrowed[apipb.MapResponse](t, newGuard(t),
		`map {root {name: "top" below {name: "app1"} below {name: "db1"}
			below {name: "east" below {name: "rack" below {name: "db2"} below {name: "web1"}}}
			below {name: "west" below {name: "db3"}}}
		conflicts {name: "db4"} conflicts {name: "web2"} cuts: "db5 is too deep"}`,
		`map {root {name: "top" below {name: "app1"} below {name: "east" below {name: "rack" below {name: "web1"}}}}
		conflicts {name: "web2"}}`)
}

func TestMethodOfHiddenMachinesIsHidden(t *testing.T) {
	g := newGuard(t)
	encode := func(methods ...string) string {
		var schemas []module.Schema
		for _, name := range methods {
			schemas = append(schemas, module.Schema{Name: name})
		}
		text, err := module.EncodeSchemas(schemas)
		noError(t, err)
		return fmt.Sprintf("modules: %q ", text)
	}
	offer := func(method, names string, count int) string {
		return fmt.Sprintf(`offered {schema: '{"name":%q}' names: %q count: %d} `, method, names, count)
	}
	all := encode("test.ping", "site.both", "site.db", "site.far") +
		offer("site.both", "db1,web1", 2) + offer("site.db", "db1", 1) + offer("site.far", "db1", 5) +
		`disabled {name: "a" names: "db1" count: 1} disabled {name: "b" names: "app1,db1" count: 2}`
	forAnn := encode("test.ping", "site.both", "site.far") + offer("site.both", "web1", 1) + offer("site.far", "", 0) +
		`disabled {name: "b" names: "app1" count: 1}`
	wantNarrowed[apipb.ModulesResponse](t, g, all, forAnn)
	wantNarrowed[apipb.ResolveResponse](t, g, "modules {"+all+"}", "modules {"+forAnn+"}")
	wantNarrowed[apipb.ResolveResponse](t, g, "", "")
}

func TestStatusCountsOnlyVisibleMachinesAndQuotesNoProblem(t *testing.T) {
	g := newGuard(t)
	g.Access.Fleet.Load([]string{"app1", "db1", "web1"}, nil)
	got := NarrowStatus(g.Access.Core, caller.ViewOf(actAs(t, g, "ann")), &apipb.StatusResponse{
		Name: "top", Minions: 3, Away: 3, AwayNames: "app1,db1,web1", Refusing: 2, RefusingNames: "db1,web1",
		ClonedNames: "db1", AuditProblem: "db1 disagrees", StoreProblem: "db1 fills it", Notices: []*apipb.Notice{
			{Subject: "roster", Level: apipb.NoticeWarning, Text: "db1 is unprotected"},
			{Subject: "restore", Level: apipb.NoticeFailure, Text: "db1 remembers more"},
		},
	})

	if strings.Contains(prototext.Format(got), "db1") {
		t.Errorf("the status names a hidden machine: %v", got)
	}
	counts := fmt.Sprintln(got.Name, got.Minions, got.Away, got.AwayNames, got.Refusing, got.RefusingNames)
	if want := "top 2 2 app1,web1 1 web1\n"; counts != want {
		t.Errorf("the counts are %q; want %q", counts, want)
	}
	// These decide the exit status of dominion status.
	if got.AuditProblem == "" || got.StoreProblem == "" || len(got.Notices) != 2 || got.Notices[1].Subject != "restore" {
		t.Errorf("the failures are not all there: %v", got)
	}
}
