package routes

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/delegation"
	"dominion/internal/wire/session"
)

func TestHungSubOverlordIsReportedInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "mid")
		s.join("hung", answerBriefly(), t.Context().Done())
		s.join("low", func(context.Context, string, []byte) (any, error) { return struct{}{}, nil }, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if got := must(s.targets.GroupsBelow(ctx, []byte("{}"))); got.Silent != "hung" || time.Since(began) >= time.Second {
			t.Errorf("%q is silent after %s; want hung, within the parent's second", got.Silent, time.Since(began))
		}
		last := encoded(session.GroupsArgs{Hops: call.MaxHops})
		if got := must(s.targets.GroupsBelow(t.Context(), last)); got.Silent != "hung,low" {
			t.Errorf("after the last hop %q is silent; want nobody asked", got.Silent)
		}
		row := must(s.list(&apipb.MinionsRequest{Target: "hung"})).Minions[0].Minion
		if !row.Connected || !strings.HasPrefix(row.Problem, "cannot list its machines: ") {
			t.Errorf("the list has %v; want it connected, with a problem", row)
		}
	})
}

func TestMachinesAndGroupsCountAgainstTheirBranch(t *testing.T) {
	t.Parallel()
	for _, page := range []session.MapResult{
		{Machines: []session.MapMachine{{Name: "a1"}}}, {Groups: map[string]string{"web": "a1"}},
	} {
		p := &prober{spent: map[string]int{"mid": branchBytes}}
		p.opt.ask.Groups = true
		err := p.keepPage(delegation.Path{"mid"}, &report{groups: make(map[string][]string)}, page)
		wantCode(t, err, call.TooMany, "the responses from mid")
	}
}
