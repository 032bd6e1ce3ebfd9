package overlord

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/fleettest/wait"
	"dominion/internal/overlord/coretest"
	"dominion/internal/overlord/settings"
	"dominion/internal/session"
	"dominion/target"
)

func resolved(ctx context.Context, o *Overlord, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	r.Delegate = true
	resp, err := fleetAPI{o}.Resolve(ctx, connect.NewRequest(r))
	if err != nil {
		return nil, err
	}
	return resp.Msg, nil
}

// A target is held against the map, whoever is connected.
func TestResolveBelow(t *testing.T) {
	t.Parallel()
	o := opened(t)
	if _, err := resolved(t.Context(), o, &apipb.ResolveRequest{Target: "*"}); call.CodeOf(err) != call.NotFound || !strings.Contains(err.Error(), "dominion map build") {
		t.Errorf("without a map: %v; want not found, and what makes one", err)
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
		{"everything", &apipb.ResolveRequest{Target: "*"}, &apipb.ResolveResponse{Names: "db1,dc[1,2],mail1,ns1,rack1,web[1,2]", Conflicts: "web[8,9]"}, 0, ""},
		{"a glob", &apipb.ResolveRequest{Target: "WEB*", Exclude: "web2"}, &apipb.ResolveResponse{Names: "web1", Conflicts: "web[8,9]"}, 0, ""},
		{"names", &apipb.ResolveRequest{Target: "db1,stray,web8"}, &apipb.ResolveResponse{Names: "db1", Unknown: "stray", Conflicts: "web8"}, 0, ""},
		{"the limit is of those that are reached", &apipb.ResolveRequest{Target: "web*", Limit: 2}, &apipb.ResolveResponse{Names: "web[1,2]", Conflicts: "web[8,9]"}, 0, ""},
		{"more than the limit", &apipb.ResolveRequest{Target: "*", Limit: 5}, nil, call.TooMany, "names 8 machines"},
		{"an own group", &apipb.ResolveRequest{Target: "@site,mail1"}, &apipb.ResolveResponse{Names: "mail1,web2", Unknown: "stray", UsesGroups: true, Silent: "dc[1,2]"}, 0, ""},
		{"no group", &apipb.ResolveRequest{Target: "@site,@none"}, nil, call.Invalid, `no group "none"; groups: dominion group list (and dc[1,2] did not say`},
		{"another map", &apipb.ResolveRequest{Target: "*", Map: []byte("web1: {}\nweb9: {}\n")}, &apipb.ResolveResponse{Names: "web1", Conflicts: "web9"}, 0, ""},
		{"a conflict that another map does not know", &apipb.ResolveRequest{Target: "web*,web8", Map: []byte("web1: {}\n")}, &apipb.ResolveResponse{Names: "web1", Unknown: "web8"}, 0, ""},
		{"no map", &apipb.ResolveRequest{Target: "*", Map: []byte("- x\n")}, nil, call.Invalid, "the map that came with the request"},
		{"no target", &apipb.ResolveRequest{Target: "web["}, nil, call.Invalid, ""},
		{"nothing to leave out", &apipb.ResolveRequest{Target: "*", Exclude: "web["}, nil, call.Invalid, "exclude"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := resolved(t.Context(), o, tt.req)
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

// The configuration says what commands do that are not told.
func TestDelegateByDefault(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "overlord.yaml")
	if err := os.WriteFile(file, []byte("delegate: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := settings.LoadConfig(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		cfg.Delegate = cfg.Delegate && want
		o := opened(t)
		o.Config.Delegate = cfg.Delegate
		st, err := fleetAPI{o}.Status(t.Context(), connect.NewRequest(&apipb.StatusRequest{}))
		if err != nil || st.Msg.Delegate != want {
			t.Errorf("Status = %v, %v; want delegate %v", st, err, want)
		}
	}
}

// Groups are asked for at every level; whoever answers counts for what is below him.
func TestGroupsBelow(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	mid := below(t, top, top, "mid")
	low := below(t, top, mid, "low")
	side := below(t, top, mid, "side")
	for _, o := range []*Overlord{top, mid} {
		wait.Until(t, "its sub-overlords have sessions", func() bool {
			return !slices.ContainsFunc(o.Fleet.Subs(), func(n string) bool { return o.Fleet.Session(n) == nil })
		})
	}
	coretest.WriteFile(t, top.Core, "map", "---\nmid:\n    low:\n        low-1: {}\n        low-2: {}\n    mid-1: {}\n    side:\n        side-1: {}\ntop-1: {}\n")
	coretest.SetGroup(t, top.Core, "web", "top-1")
	coretest.SetGroup(t, mid.Core, "web", "mid-1", "side-1", "top-1", "nobody") // side-1 is below it, top-1 is not
	coretest.SetGroup(t, low.Core, "web", "low-1", "side-1", "mid-1", "mid", "low")
	coretest.SetGroup(t, side.Core, "web", "low-2")
	coretest.SetGroup(t, side.Core, "only", "side-1")
	coretest.SetGroup(t, low.Core, "others", "side-1")
	for _, tt := range []struct{ target, names, silent string }{
		{"@web", "low-1,mid-1,side-1,top-1", ""},
		{"@web!@only", "low-1,mid-1,top-1", ""},
		{"@only", "side-1", ""},
		{"@only:low*,top-1", "top-1", ""},
		{"@others,top-1", "top-1", ""}, // it is a group, and low may not say that
	} {
		got, err := resolved(t.Context(), top, &apipb.ResolveRequest{Target: tt.target})
		if err != nil || got.Names != tt.names || got.Silent != tt.silent || got.Unknown != "" || !got.UsesGroups {
			t.Errorf("%s: %v, %v; want %s, silent %q", tt.target, got, err, tt.names, tt.silent)
		}
	}
	if got, err := resolved(t.Context(), top, &apipb.ResolveRequest{Target: "@nobodys"}); call.CodeOf(err) != call.Invalid {
		t.Errorf("a group of nobody: %v, %v", got, err)
	}

	// One that is gone is named, and the others are heard.
	mid.Fleet.EnrolledSub("gone")
	coretest.WriteFile(t, top.Core, "map", "---\nmid:\n    gone:\n        web1: {}\n    low:\n        low-1: {}\nlost:\n    web2: {}\n")
	got, err := resolved(t.Context(), top, &apipb.ResolveRequest{Target: "@web"})
	if err != nil || got.Names != "low-1" || got.Silent != "gone,lost" {
		t.Errorf("with two away: %v, %v; want low-1, and gone and lost to be silent", got, err)
	}
}

// Nobody but an overlord above may ask: a machine is told that there is no such method.
func TestMinionsMayNotAskForGroups(t *testing.T) {
	t.Parallel()
	o := opened(t)
	for _, m := range []string{session.MethodGroups, session.MethodMap, session.MethodDelegate} {
		if _, err := o.handleMinionCall(t.Context(), nil, &fleetpb.Call{Method: m, Args: []byte("{}")}); call.CodeOf(err) != call.NotFound {
			t.Errorf("%s: %v; want not found", m, err)
		}
	}
}
