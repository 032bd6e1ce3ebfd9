package targets

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/pki"
	"dominion/target"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site has the machines web1, web2 and db1, the fixed group web, and the live group big of web1.
type site struct {
	*Resolver
	t       *testing.T
	faults  *faulttest.Faults
	version uint64 // version is that of the groups before the test.
}

// countChanges counts the changes of the groups that the view shows, each of which has open jobs reviewed.
func (s *site) countChanges() uint64 { return s.Storage.Groups.Version() - s.version }

func newSite(t *testing.T) *site {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	co.Config.Groups.Dir = t.TempDir()
	coretest.AddMachine(t, co, "web1", `{"memory_gb":128}`)
	coretest.AddMachine(t, co, "web2", `{"memory_gb":16}`)
	coretest.AddMachine(t, co, "db1", "")
	coretest.SetGroup(t, co, "web", "web1", "web2")
	m, err := methods.New(co)
	must(t, err)
	s := &site{Resolver: New(co, access.New(co, m)), t: t, faults: faults}
	must(t, s.set(&apipb.SetGroupRequest{Name: "big", Members: "*", Live: true, Where: "facts.memory_gb > 64"}))
	s.version = s.Storage.Groups.Version()
	return s
}

// useSources is not for parallel tests. A fork in another test would keep a new program open for writing, and the
// kernel would refuse to run it.
func (s *site) useSources(dir string) {
	s.Config.Groups = settings.GroupsConfig{Dir: dir, Timeout: settings.Duration(wait.Patience)}
	s.sources = New(s.Core, s.access).sources
}

func (s *site) alice() context.Context {
	return caller.With(s.t.Context(), caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "alice"}})
}

func (s *site) set(in *apipb.SetGroupRequest) error {
	_, err := s.SetGroup(s.alice(), in)
	return err
}

func (s *site) remove(name string) error {
	_, err := s.DeleteGroup(s.alice(), &apipb.DeleteGroupRequest{Name: name})
	return err
}

func (s *site) list(in *apipb.GroupsRequest) (string, error) {
	out, err := s.Groups(s.t.Context(), in)
	if err != nil {
		return "", err
	}
	var groups []string
	for _, g := range out.Groups {
		groups = append(groups, strings.TrimSpace(fmt.Sprintf("%s=%s %s %s", g.Name, g.Members, g.Live, g.Where)))
	}
	return strings.Join(groups, "; "), nil
}

const firstGroups = "big=web1 * facts.memory_gb > 64; web=web[1,2]"

func (s *site) wantGroups(name, want string) {
	s.t.Helper()
	if got, err := s.list(&apipb.GroupsRequest{Name: name}); err != nil || got != want {
		s.t.Errorf("Groups(%q) = %q, %v; want %q", name, got, err, want)
	}
}

func wantError(t *testing.T, err error, code call.Code, text string) {
	t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want %v with %q", err, code, text)
	}
}

func TestRefusedGroupChangesNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	type request = apipb.SetGroupRequest
	for text, in := range map[string]*request{
		`"a b"`:                  {Name: "a b", Members: "web1"},
		`"web["`:                 {Name: "web", Members: "web["},
		"refers to a group":      {Name: "web", Members: "@big"},
		"requires --dynamic":     {Name: "web", Members: "*", Where: "true"},
		"cannot be added":        {Name: "web", Members: "*", Live: true, Mode: apipb.SetGroupRequest_ADD},
		"limit is 2000 bytes":    {Name: "web", Members: strings.Repeat("web1,", 400) + "db1", Live: true},
		"unknown fact":           {Name: "web", Members: "*", Live: true, Where: "facts.memry_gb > 1"},
		"cannot refer to groups": {Name: "web", Members: "*", Live: true, Where: "size(groups) > 0"},
		"group big is dynamic":   {Name: "big", Members: "db1", Mode: apipb.SetGroupRequest_ADD},
	} {
		wantError(t, s.set(in), call.Invalid, text)
	}
	wantError(t, s.remove("db"), call.NotFound, `group "db" not found`)
	coretest.WriteFile(t, s.Core, statedir.Policy, "[]")
	must(t, s.access.LoadPolicy())
	wantError(t, s.set(&request{Name: "web", Members: "db1"}), call.Denied, "groups.set")
	wantError(t, s.remove("web"), call.Denied, "groups.delete")
	if s.wantGroups("", firstGroups); s.countChanges() != 0 {
		t.Errorf("open jobs were reviewed %d times", s.countChanges())
	}
}

func TestLiveGroupFollowsTheFleet(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.set(&apipb.SetGroupRequest{Name: "web", Members: "web*", Live: true}))
	coretest.AddMachine(t, s.Core, "web3", `{"memory_gb":256}`)
	s.wantGroups("web", "web=web[1,2,3] web*")
	must(t, s.remove("web"))
	if s.wantGroups("", "big=web[1,3] * facts.memory_gb > 64"); s.countChanges() != 2 {
		t.Errorf("open jobs were reviewed %d times after two changes", s.countChanges())
	}
}

func TestNodesAreMembersBeforeTheyEnrol(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return tx.SaveNode(t.Context(), provision.Node{Name: "web9", HWAddr: "52:54:00:00:00:01", Group: "web"})
	}))
	wantError(t, s.set(&apipb.SetGroupRequest{Name: "web", Members: "web*", Live: true}), call.Conflict,
		"primary group of node web9")
	in := &apipb.SetGroupRequest{Name: "front", Members: "web*"}
	must(t, s.set(in))
	s.wantGroups("front", "front=web[1,2]")
	s.Config.Provision.Enabled = true
	s.faults.Sweep(t, "targets.(*Resolver).machinesAndNodes", func() error { return s.set(in) })
	s.wantGroups("front", "front=web[1-2,9]")
}

func TestGroupThatCannotBeShownSaysWhy(t *testing.T) {
	s := newSite(t)
	dir := programs(t, map[string]string{"batch": "echo db1"})
	s.useSources(dir)
	s.wantGroups("Batch/idle", "batch/idle=db1")
	_, err := s.list(&apipb.GroupsRequest{Name: "db"})
	wantError(t, err, call.NotFound, `group "db" not found`)
	_, err = s.list(&apipb.GroupsRequest{Name: "a b/idle"})
	wantError(t, err, call.Invalid, `"a b/idle"`)
	s.useSources(dir + "/batch")
	_, err = s.list(&apipb.GroupsRequest{Sources: true})
	wantError(t, err, call.Failed, "not a directory")
}

func TestMembersOfEveryKindOfGroup(t *testing.T) {
	s := newSite(t)
	s.useSources(programs(t, map[string]string{"batch": "echo db1"}))
	for name, want := range map[string]string{"web": "web[1,2]", "big": "web1", "batch/idle": "db1", "db": ""} {
		got, err := s.findOwnMembers(t.Context(), name, s.Fleet.Names())
		if target.Fold(got) != want || errors.Is(err, groupsource.ErrNoGroup) != (want == "") {
			t.Errorf("members of %s: %v, %v; want %q", name, got, err, want)
		}
	}
}

// A fault that was swallowed would show as a group without members.
func TestFaultOfTheStoreReachesTheCaller(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	sweep := func(try func() error) {
		t.Helper()
		coretest.AddMachine(t, s.Core, "web2", `{"memory_gb":16}`) // The kept members need the store again.
		s.faults.Sweep(t, "targets.(*Resolver)", try)
	}
	for _, name := range []string{"", "big"} {
		sweep(func() error { _, err := s.list(&apipb.GroupsRequest{Name: name}); return err })
	}
	for _, q := range []query{
		{Target: "@big"},
		{Target: "*", where: `"big" in groups`},
		{Target: "*", where: "size(groups) > 1"},
	} {
		sweep(func() error { _, err := s.Select(t.Context(), q, 0); return err })
	}
	sweep(func() error { _, err := s.CompileFilter(t.Context(), "@big"); return err })
	sweep(func() error {
		return s.set(&apipb.SetGroupRequest{Name: "web", Members: "*", Live: true, Where: "facts.memory_gb < 64"})
	})
	s.wantGroups("web", "web=web2 * facts.memory_gb < 64")
}
