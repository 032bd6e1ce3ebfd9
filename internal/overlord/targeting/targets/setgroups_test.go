package targets

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/store"
)

func (s *site) setAll(groups ...*apipb.SetGroupRequest) (*apipb.SetGroupsResponse, error) {
	return s.SetGroups(s.alice(), &apipb.SetGroupsRequest{Groups: groups})
}

// dumpEffects returns the groups, their listed members, the nodes' primary groups, and the audit records.
func (s *site) dumpEffects(changes []*apipb.SetGroupRequest) (lines []string) {
	ctx := s.t.Context()
	groups, err := s.list(new(apipb.GroupsRequest))
	must(s.t, err)
	must(s.t, s.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		for _, g := range changes {
			listed, err := storage.ListedMembers(ctx, tx, g.Name)
			lines = append(lines, fmt.Sprint(g.Name, listed, err))
		}
		for _, name := range []string{"n1", "n2"} {
			node, err := tx.Node(ctx, name)
			lines = append(lines, fmt.Sprint(name, node.Group, err))
		}
		return nil
	}))

	for row, err := range s.Storage.DB.LogRowsBackwards(ctx, s.Storage.LogSize()) {
		must(s.t, err)
		r, err := audit.Decode(row.Leaf)
		must(s.t, err)
		lines = append(lines, fmt.Sprintln(r.Actor, r.Action, r.Subject, r.Detail))
	}
	return append(lines, groups)
}

func TestManyGroupsAtOnceEqualSingleOnes(t *testing.T) {
	t.Parallel()
	changes := []*apipb.SetGroupRequest{
		{Name: "web", Members: "db*,new1", Mode: apipb.SetGroupRequest_ADD},
		{Name: "big", Members: "web2"},
		{Name: "racked", Members: "n1", Mode: apipb.SetGroupRequest_REMOVE},
	}
	for i := range 10 {
		changes = append(changes, &apipb.SetGroupRequest{Name: fmt.Sprint("g", i), Members: fmt.Sprint("web*,x", i)})
	}
	batch, single := newSite(t), newSite(t)
	for _, s := range []*site{batch, single} {
		must(t, s.set(&apipb.SetGroupRequest{Name: "racked", Members: "n1,n2"}))
		must(t, s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
			if err := tx.SaveNode(t.Context(), provision.Node{Name: "n1", HWAddr: "a", Group: "racked"}); err != nil {
				return err
			}
			return tx.SaveNode(t.Context(), provision.Node{Name: "n2", HWAddr: "b", Group: "racked"})
		}))
		s.version = s.Storage.Groups.Version()
	}

	var want []*apipb.SetGroupResponse
	for _, g := range changes {
		resp, err := single.SetGroup(single.alice(), g)
		must(t, err)
		want = append(want, resp)
	}
	got, err := batch.setAll(changes...)
	must(t, err)
	if diff := cmp.Diff(want, got.Groups, protocmp.Transform()); diff != "" || batch.countChanges() != 1 {
		t.Errorf("after %d reviews of waiting work, the results differ:\n%s", batch.countChanges(), diff)
	}
	if diff := cmp.Diff(single.dumpEffects(changes), batch.dumpEffects(changes)); diff != "" {
		t.Errorf("the effects differ:\n%s", diff)
	}
}

func TestOneBadGroupChangesNone(t *testing.T) {
	t.Parallel()
	s, good := newSite(t), &apipb.SetGroupRequest{Name: "web", Members: "db1"}
	for want, bad := range map[string]*apipb.SetGroupRequest{
		"twice":                {Name: "WEB", Members: "db1"},
		"a b":                  {Name: "a b", Members: "db1"},
		"refers to a group":    {Name: "g", Members: "@web"},
		"separate request":     {Name: "g", Members: "*", Live: true},
		"group big is dynamic": {Name: "big", Members: "db1", Mode: apipb.SetGroupRequest_ADD},
	} {
		_, err := s.setAll(good, bad)
		wantError(t, err, call.Invalid, want)
	}
	for _, count := range []int{0, maxGroupChanges + 1} {
		_, err := s.setAll(make([]*apipb.SetGroupRequest, count)...)
		wantError(t, err, call.Invalid, "between 1 and 2000")
	}
	s.wantGroups("", firstGroups)
}

func TestMembersOfManyGroupsAreLimitedInAll(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	requests := []*apipb.SetGroupRequest{{Name: "a", Members: "web*"}, {Name: "b", Members: "x1,db1"}}
	if _, _, err := s.admitGroupChanges(s.alice(), requests, 4); err != nil {
		t.Error(err)
	}
	_, _, err := s.admitGroupChanges(s.alice(), requests, 3)
	wantError(t, err, call.TooMany, "more than 3 members in total")
}
