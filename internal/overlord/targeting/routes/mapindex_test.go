package routes

import (
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/targeting/targets"
)

func opened(t *testing.T) *Router {
	t.Helper()
	co := coretest.Open(t)
	return New(co, access.New(co, nil), targets.New(co, nil))
}

func TestFleetIndex(t *testing.T) {
	t.Parallel()
	o := opened(t)
	o.Config.Name = "top"
	if ix, err := o.indexOf(nil); err != nil || ix.Has("mail1") {
		t.Errorf("without a map: %v; want the routes of the directory", err)
	}
	coretest.WriteFile(t, o.Core, fileMap, "---\ndc1:\n    web1: {}\n    top: {web9: {}}\nmail1: {}\n")
	ix, err := o.indexOf(nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(ix.Names(), " "); got != "dc1 mail1 web1" {
		t.Errorf("names %q; want those without the overlord itself", got)
	}
	if again, err := o.indexOf(nil); err != nil || again != ix {
		t.Errorf("the file is read again, or not at all: %v", err)
	}
	found, err := proto.Marshal(&apipb.MapResponse{Map: &apipb.FleetMap{Conflicts: []*apipb.MapConflict{{Name: "web1"}}}})
	if err != nil {
		t.Fatal(err)
	}
	coretest.WriteFile(t, o.Core, fileMapFound, string(found))
	if ix, err = o.indexOf(nil); err != nil {
		t.Fatal(err)
	}
	if _, routed := ix.Route("web1"); routed {
		t.Error("a name of two machines is routed")
	}
	theirs, err := o.indexOf([]byte("web1: {}\nweb2: {}\n"))
	if err != nil {
		t.Fatal(err)
	}
	if r := theirs.Routes([]string{"web1", "web2"}, nil); !slices.Equal(r.Conflicts, []string{"web1"}) || len(r.Paths) != 1 {
		t.Errorf("with a map of the request: %+v", r)
	}
	if own, err := o.indexOf(nil); err != nil || own != ix {
		t.Errorf("without one: %v", err)
	}
	if _, err := o.indexOf([]byte("- web1\n")); call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), "line 1") {
		t.Errorf("a map that is none: %v", err)
	}
	coretest.WriteFile(t, o.Core, fileMap, "- web1\n")
	if _, err := o.indexOf(nil); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), o.MapPath()+": line 1") {
		t.Errorf("a file that is no map: %v", err)
	}
	if theirs, err = o.indexOf([]byte("web1: {}\n")); err != nil {
		t.Error(err)
	} else if _, routed := theirs.Route("web1"); routed {
		t.Error("a conflict is forgotten with the own map")
	}
	if err := os.Remove(o.MapPath()); err != nil {
		t.Fatal(err)
	}
	if ix, err := o.indexOf(nil); err != nil || ix.Has("mail1") {
		t.Errorf("without a map again: %v; want the routes of the directory", err)
	}
	coretest.WriteFile(t, o.Core, fileMapFound, "\x00\x00")
	if _, err := o.indexOf(nil); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), fileMapFound) {
		t.Errorf("with damaged findings: %v", err)
	}
}
