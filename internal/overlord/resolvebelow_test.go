package overlord

import (
	"context"
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/wire/session"
)

func resolved(ctx context.Context, o *Overlord, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	r.Delegate = true
	resp, err := o.routes.ResolveByMap(mapchoice.With(ctx, mapchoice.File), r)
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func TestResolveTellsOfUnknownAndUnjudgedMachines(t *testing.T) {
	t.Parallel()
	o := opened(t)
	coretest.AddMachine(t, o.Core, "web1", `{"os":"debian"}`)
	coretest.AddMachine(t, o.Core, "new1", "")
	req := &apipb.ResolveRequest{Target: "*,nosuch", Where: `facts.os == "debian"`}
	resp, err := o.fleetAPI.Resolve(t.Context(), req)
	if err != nil || resp.Names != "web1" || resp.Unknown != "nosuch" || resp.Unjudged != "new1" {
		t.Errorf("Resolve = %v, %v; want web1, unknown nosuch, unjudged new1", resp, err)
	}
	req.Where = "facts.nosuch"
	if _, err := o.fleetAPI.Resolve(t.Context(), req); err == nil {
		t.Error("Resolve accepts a condition on a fact that does not exist")
	}
}

// The API documents these fields.
func TestStatusSaysThatATreeIsOneFleet(t *testing.T) {
	t.Parallel()
	top := started(t, settings.Config{Name: "top"})
	wantStatus := func(hasSubs bool) {
		t.Helper()
		for _, isBrief := range []bool{true, false} {
			st, err := top.status.Status(t.Context(), &apipb.StatusRequest{Brief: isBrief})
			if err != nil || !st.OneFleet || !st.StrictOrders || st.Delegate != hasSubs || st.DelegateViews != hasSubs {
				t.Errorf("Status = %v, %v; want one_fleet and strict_orders, and delegation %t", st, err, hasSubs)
			}
		}
	}

	wantStatus(false)
	below(t, top, top, "mid")
	wantStatus(true)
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
	wait.Until(t, "the top has heard of all sites", func() bool {
		d := top.Directory.Last()
		return len(d.ListSites()) == 3 && d.Unheard.Len() == 0
	})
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
