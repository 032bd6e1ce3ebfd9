package targets

import (
	"errors"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/trust/policy"
)

func TestGroupPreviewTellsNothingOfHiddenMachines(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	coretest.WriteFile(t, s.Core, statedir.Policy, "- {operators: alice, methods: test.ping, read: facts, targets: db1}")
	must(t, s.access.LoadPolicy())
	view := s.access.Policy()
	coretest.WriteFile(t, s.Core, statedir.Policy, "- {operators: alice, methods: groups.set, targets: '*'}")
	must(t, s.access.LoadPolicy())
	c := caller.From(s.alice())
	c.Rights = fixedRights{view}

	for _, in := range []*apipb.SetGroupRequest{
		{Name: "web", Members: "db1"},
		{Name: "big", Members: "db1"},
		{Name: "new", Members: "*", Live: true, Where: "facts.memory_gb > 1"},
	} {
		resp, err := GroupPreview{s.Resolver}.PreviewSetGroup(caller.With(t.Context(), c), in)
		must(t, err)
		got := resp.String()
		tellsOfOthers := strings.Contains(got, "hidden machines")
		if strings.Contains(got, "web1") || strings.Contains(got, "web[") || strings.Contains(got, "> 64") ||
			tellsOfOthers != (in.Name == "web") {
			t.Errorf("preview of %v = %s", in, got)
		}
	}
}

type fixedRights struct{ policy *policy.Policy }

func (r fixedRights) Policy() *policy.Policy { return r.policy }

func TestListingANodeOfThePrimaryGroupIsAChangeOnlyOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(t, s.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		node := provision.Node{Name: "n1", HWAddr: "52:54:00:00:00:01", Group: "rack"}
		return errors.Join(tx.SaveNode(t.Context(), node),
			tx.PutGroup(t.Context(), store.Group{Name: "rack", Members: "n1"}))
	}))
	must(t, s.Storage.LoadGroups(t.Context()))
	s.version = s.Storage.Groups.Version()

	previews, in := GroupPreview{s.Resolver}, &apipb.SetGroupRequest{Name: "rack", Members: "n1"}
	for _, want := range []bool{false, true} {
		seen, err := previews.PreviewSetGroup(s.alice(), in)
		must(t, err)
		done, err := s.SetGroup(s.alice(), in)
		must(t, err)
		if seen.Outcome.Unchanged != want || done.Unchanged != want || s.countChanges() != 1 {
			t.Errorf("preview %v, change %v, %d reviews; want unchanged = %v", seen, done, s.countChanges(), want)
		}
	}

	in.Live = true
	_, err := previews.PreviewSetGroup(s.alice(), in)
	wantError(t, err, call.Conflict, "primary group of node n1")
}
