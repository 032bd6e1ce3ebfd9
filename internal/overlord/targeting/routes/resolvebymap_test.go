package routes

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/wire/mapchoice"
	"dominion/target"
)

// A target is held against the map, whoever is connected.
func TestResolveBelow(t *testing.T) {
	t.Parallel()
	o, ctx := opened(t), mapchoice.With(t.Context(), mapchoice.File)
	if _, err := o.ResolveByMap(ctx, &apipb.ResolveRequest{Target: "*"}); err != nil {
		t.Errorf("without a map: %v; want the machines of the directory", err)
	}
	coretest.WriteFile(t, o.Core, "map", "---\ndc1:\n    rack1:\n        web1: {}\n        web2: {}\n    db1: {}\ndc2:\n    db1: {}\n    ns1: {}\n    web9: {}\nmail1: {}\n")
	found, err := proto.Marshal(&apipb.MapResponse{Map: &apipb.FleetMap{Conflicts: []*apipb.MapConflict{{Name: "web8"}, {Name: "web9"}}}})
	if err != nil {
		t.Fatal(err)
	}
	coretest.WriteFile(t, o.Core, "map.found", string(found))
	o.Fleet.Enrolled("stray") // ours, and not in the map
	coretest.SetGroup(t, o.Core, "site", "web2", "stray")
	for _, tt := range []struct {
		name string
		req  *apipb.ResolveRequest
		want *apipb.ResolveResponse
		code call.Code
		says string
	}{
		{"everything", &apipb.ResolveRequest{Target: "*"}, &apipb.ResolveResponse{
			Names: "db1,dc[1,2],mail1,ns1,rack1,web[1,2]", Conflicts: "web[8,9]",
			Hints: []string{"left out, because they are missing from the map: stray; run: dominion map build --append"},
		}, 0, ""},
		{"a glob", &apipb.ResolveRequest{Target: "WEB*", Exclude: "web2"}, &apipb.ResolveResponse{Names: "web1", Conflicts: "web[8,9]"}, 0, ""},
		{"names", &apipb.ResolveRequest{Target: "db1,stray,web8"}, &apipb.ResolveResponse{Names: "db1", Unknown: "stray", Conflicts: "web8"}, 0, ""},
		{"the limit is of those that are reached", &apipb.ResolveRequest{Target: "web*", Limit: 2}, &apipb.ResolveResponse{Names: "web[1,2]", Conflicts: "web[8,9]"}, 0, ""},
		{"more than the limit", &apipb.ResolveRequest{Target: "*", Limit: 5}, nil, call.TooMany, "names 8 machines"},
		{"an own group", &apipb.ResolveRequest{Target: "@site,mail1"}, &apipb.ResolveResponse{Names: "mail1,web2", Unknown: "stray", UsesGroups: true, Silent: "dc[1,2]"}, 0, ""},
		{"no group", &apipb.ResolveRequest{Target: "@site,@none"}, nil, call.Invalid, `group "none" not found; see: dominion group list (and dc[1,2] did not report`},
		{"another map", &apipb.ResolveRequest{Target: "*", Map: []byte("web1: {}\nweb9: {}\n")}, &apipb.ResolveResponse{Names: "web1", Conflicts: "web9"}, 0, ""},
		{"a conflict that another map does not know", &apipb.ResolveRequest{Target: "web*,web8", Map: []byte("web1: {}\n")}, &apipb.ResolveResponse{Names: "web1", Unknown: "web8"}, 0, ""},
		{"no map", &apipb.ResolveRequest{Target: "*", Map: []byte("- x\n")}, nil, call.Invalid, "the map sent with " +
			"the request"},
		{"no target", &apipb.ResolveRequest{Target: "web["}, nil, call.Invalid, ""},
		{"nothing to leave out", &apipb.ResolveRequest{Target: "*", Exclude: "web["}, nil, call.Invalid, "exclude"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := o.ResolveByMap(ctx, tt.req)
			if call.CodeOf(err) != tt.code {
				t.Fatalf("Resolve = %v, %v; want code %v", got, err, tt.code)
			}
			if err != nil {
				if !strings.Contains(err.Error(), tt.says) {
					t.Errorf("Resolve says %v; want %q", err, tt.says)
				}
				return
			}
			if got.TimeMs == 0 || got.Guard != 100 || got.Count != count(t, got.Names) || got.UnknownCount != count(t, got.Unknown) {
				t.Errorf("Resolve = %v; want time, guard and counts", got)
			}
			got.TimeMs, got.Guard, got.Count, got.UnknownCount = 0, 0, 0, 0
			if !proto.Equal(got, tt.want) {
				t.Errorf("Resolve = %v; want %v", got, tt.want)
			}
		})
	}
}

func count(t *testing.T, folded string) uint64 {
	t.Helper()
	names, err := target.Unfold(folded)
	if err != nil {
		t.Fatal(err)
	}
	return uint64(len(names))
}
