package targets

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/wait"
	"dominion/target"
)

// programs puts programs in sh into the place of the overlord's sources.
func programs(t *testing.T, programs map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range programs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestQuery(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	coretest.AddMachine(t, co, "web1", `{"os":"debian","memory_gb":128}`)
	coretest.AddMachine(t, co, "web2", `{"os":"debian","memory_gb":16}`)
	coretest.AddMachine(t, co, "db1", `{"os":"alpine"}`)
	coretest.AddMachine(t, co, "new1", "")
	coretest.SetGroup(t, co, "web", "web1", "web2", "ghost")
	coretest.SetGroup(t, co, "db", "db1")
	co.Config.Groups = settings.GroupsConfig{Dir: programs(t, map[string]string{
		"batch":  `case $2 in idle) echo "web2 db1 ghost";; none) ;; *) exit 4;; esac`,
		"broken": "echo what >&2; exit 1",
	}), Timeout: settings.Duration(wait.Patience)}
	tr := New(co, access.New(co, nil))
	for _, tt := range []struct {
		req                      *apipb.ResolveRequest
		names, unknown, unjudged string
		err                      string
	}{
		{req: &apipb.ResolveRequest{Target: "*", Where: `facts.os == "debian"`}, names: "web[1,2]", unjudged: "new1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `facts.os == "debian" && facts.memory_gb >= 64`}, names: "web1", unjudged: "new1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `facts.memory_gb < 64`}, names: "web2", unjudged: "db1,new1"},
		{req: &apipb.ResolveRequest{Target: "web*,nosuch", Where: `true`}, names: "web[1,2]", unknown: "nosuch"},
		{req: &apipb.ResolveRequest{Target: "*", Exclude: "web1", Where: `"web" in groups`}, names: "web2"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `"WEB" in groups`}, names: "web[1,2]"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `!("web" in groups)`}, names: "db1,new1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `groups.exists(g, g.startsWith("d"))`}, names: "db1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `size(groups) == 0`}, names: "new1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `"batch/idle" in groups && "web" in groups`}, names: "web2"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `name.endsWith("1")`}, names: "db1,new1,web1"},
		{req: &apipb.ResolveRequest{Target: "*", Where: `"wbe" in groups`}, err: `unknown group "wbe"`},
		{req: &apipb.ResolveRequest{Target: "*", Where: `facts.memry_gb > 5`}, err: "facts.memry_gb (character 6); did you mean: facts.memory_gb"},
		{req: &apipb.ResolveRequest{Target: "*", Narrow: true, Among: "web1,x1"}, names: "web1", unknown: "x1"},
		{req: &apipb.ResolveRequest{Target: "web*", Narrow: true, Among: "web1,db1,webx", Where: `facts.memory_gb > 64`}, names: "web1", unknown: "webx"},
		{req: &apipb.ResolveRequest{Target: "*", Narrow: true}},
		{req: &apipb.ResolveRequest{Target: "*", Narrow: true, Among: "web*"}, err: "among"},
		{req: &apipb.ResolveRequest{Target: "@batch/idle"}, names: "db1,web2", unknown: "ghost"},
		{req: &apipb.ResolveRequest{Target: "@Batch/idle:web*&@web"}, names: "web2"},
		{req: &apipb.ResolveRequest{Target: "@batch/none"}},
		{req: &apipb.ResolveRequest{Target: "*", Exclude: "@batch/idle"}, names: "new1,web1"},
		{req: &apipb.ResolveRequest{Target: "@batch/IDLE"}, err: `source batch: group "IDLE": no such group`},
		{req: &apipb.ResolveRequest{Target: "@nosuch/x"}, err: "source nosuch: no such group: " +
			co.Config.Groups.Dir + "/nosuch does not exist"},
		{req: &apipb.ResolveRequest{Target: "@broken/x"}, err: `source broken: group "x": `},
	} {
		t.Run(tt.req.Target+tt.req.Where, func(t *testing.T) {
			res, err := tr.Select(t.Context(), QueryOf(tt.req), tt.req.Limit)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Fatalf("Select = %v; want an error with %q", err, tt.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			names, unknown, unjudged := target.Fold(res.Names), target.Fold(res.Unknown), target.Fold(res.Unjudged)
			if names != tt.names || unknown != tt.unknown || unjudged != tt.unjudged {
				t.Errorf("Select = %q, unknown %q, unjudged %q; want %q, %q, %q", names, unknown, unjudged, tt.names, tt.unknown, tt.unjudged)
			}
		})
	}
	list, err := tr.Groups(t.Context(), &apipb.GroupsRequest{Sources: true})
	if err != nil || len(list.Groups) != 2 || len(list.Sources) != 2 || list.Sources[1].Problem == "" {
		t.Errorf("Groups = %v, %v; want two groups and two sources, one of them broken", list, err)
	}
	one, err := tr.Groups(t.Context(), &apipb.GroupsRequest{Name: "batch/idle"})
	if err != nil || one.Groups[0].Members != "db1,ghost,web2" {
		t.Errorf("Groups of batch/idle = %v, %v", one, err)
	}
}
