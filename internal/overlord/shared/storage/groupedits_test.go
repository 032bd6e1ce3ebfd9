package storage_test

import (
	"errors"
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/store"
)

func TestGroupEditsAreStoredOrFail(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	for _, tt := range []struct {
		mode        apipb.SetGroupRequest_Mode
		named, want []string
	}{
		{apipb.SetGroupRequest_REPLACE, []string{"b", "a"}, []string{"a", "b"}},
		{apipb.SetGroupRequest_ADD, []string{"c", "a"}, []string{"a", "b", "c"}},
		{apipb.SetGroupRequest_REMOVE, []string{"a", "z"}, []string{"b", "c"}},
	} {
		s.sweep(func() error {
			_, err := s.SetGroup(ctx, operator("alice"), "web", tt.named, tt.mode)
			return err
		})
		if got, _ := s.Group("web"); !slices.Equal(got, tt.want) {
			t.Errorf("%s %q: members %q; want %q", tt.mode, tt.named, got, tt.want)
		}
	}
	var listed []string
	s.sweepTx(func(tx storage.EnrolTx) (err error) {
		listed, err = storage.ListedMembers(ctx, tx.Tx, "web")
		return err
	})
	if !slices.Contains(listed, "c") || slices.Contains(listed, "z") {
		t.Errorf("listed members %q; want those that were added", listed)
	}
}

func TestDeletedGroupIsNoNodesPrimaryGroup(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	s.sweep(func() error {
		must(t, s.DB.Update(ctx, func(tx *store.Tx) error {
			return errors.Join(tx.PutGroup(ctx, store.Group{Name: "web", Members: "n1"}),
				tx.SaveNode(ctx, provision.Node{Name: "n1", HWAddr: "52:54:00:00:00:01", Group: "web"}))
		}))
		return s.DeleteGroup(ctx, operator("alice"), "web")
	})
	_, cached := s.Group("web")
	if n, err := s.DB.Node(ctx, "n1"); err != nil || n.Group != "" || cached {
		t.Errorf("primary group %q, %v, cached %v; want the group gone", n.Group, err, cached)
	}
	err := s.DeleteGroup(ctx, operator("alice"), "web")
	if wantError(t, err, "dominion group list"); call.CodeOf(err) != call.NotFound {
		t.Errorf("deleting it again: %v; want not found", err)
	}
}

func (s *site) putGroup(g store.Group) error {
	s.update(func(tx storage.EnrolTx) error { return tx.Tx.PutGroup(tx.Ctx, g) })
	return s.LoadGroups(s.t.Context())
}

func TestLiveGroupCanBeReplacedButNotEdited(t *testing.T) {
	t.Parallel()
	s, names := newSite(t), []string{"web1"}
	must(t, s.putGroup(store.Group{Name: "web", Live: "web*"}))
	_, err := s.SetGroup(t.Context(), operator("alice"), "web", names, apipb.SetGroupRequest_ADD)
	wantError(t, err, "group web is dynamic")
	_, err = s.SetGroup(t.Context(), operator("alice"), "web", names, apipb.SetGroupRequest_REPLACE)
	must(t, err)
}

// A machine must not use its facts to choose who commands it.
func TestPolicyIgnoresGroupsThatDependOnFacts(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.putGroup(store.Group{Name: "named", Live: "web*"}))
	must(t, s.putGroup(store.Group{Name: "big", Live: "*", Where: "cpus > 8"}))
	for name, want := range map[string]bool{"named": true, "big": false, "missing": false} {
		if _, got := storage.TrustedMembers(s, name, nil); got != want {
			t.Errorf("the policy sees %s: %v; want %v", name, got, want)
		}
	}
}

func TestDamagedGroupIsAnError(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	wantError(t, s.putGroup(store.Group{Name: "web", Members: "web[1-"}), "group web")
	wantError(t, s.start(), "group web")
}
