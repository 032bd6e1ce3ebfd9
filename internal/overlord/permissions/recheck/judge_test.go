package recheck

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

// scene returns a judge, and alice's work for web1, web2, and far1 behind the sub-overlord low.
func scene(t *testing.T) (*Judge, *Work) {
	t.Helper()
	co := coretest.Open(t)
	co.Fleet.Load([]string{"low", "web1", "web2"}, nil)
	m, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	return New(access.New(co, m)), &Work{
		Operator: "alice", Signer: co.Keys.Operator.Load(), Rights: policy.CallsOf("test.ping"),
		Machines: []string{"far1", "web1", "web2"}, Peers: []string{"web2", "web1", "low"},
		PeerOf: func(m string) string { return cmp.Or(map[string]string{"far1": "low"}[m], m) },
	}
}

func allow(t *testing.T, j *Judge, methods, targets string) {
	t.Helper()
	line := fmt.Sprintf("- {operators: alice, methods: %q, targets: %q}\n", methods, targets)
	coretest.WriteFile(t, j.access.Core, statedir.Policy, line)
	if err := j.access.LoadPolicy(); err != nil {
		t.Fatal(err)
	}
}

// wantRefusals compares each refusal as its machines, its code, and whether the machines are unreachable.
func wantRefusals(t *testing.T, when string, j *Judge, w *Work, want ...string) {
	t.Helper()
	var got []string
	for _, r := range j.Now().Refusals(w, w.Machines) {
		got = append(got, fmt.Sprint(r.Machines, r.Why.Code, r.Unreachable))
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: %q; want %q", when, got, want)
	}
}

func TestEachMachineIsRefusedOnItsFirstGround(t *testing.T) {
	t.Parallel()
	j, w := scene(t)
	cancelled := false
	w.Cancelled = func() bool { return cancelled }
	wantRefusals(t, "at first", j, w)
	allow(t, j, "test.*", "web*")
	wantRefusals(t, "a narrower policy", j, w, "[far1] denied false")
	j.access.AddUnlisted([]pki.Revoked{pki.Revoke(w.Signer, "lost")})
	wantRefusals(t, "a revoked operator", j, w, "[far1 web1 web2] revoked false")
	cancelled = true
	wantRefusals(t, "a cancellation", j, w, "[far1 web1 web2] cancelled false")
	j.access.Fleet.Forget("low")
	j.access.Fleet.Forget("web2")
	wantRefusals(t, "revoked peers", j, w, "[web2] revoked true", "[far1] revoked true", "[web1] cancelled false")
	for machine, want := range map[string]*call.Error{
		"web2": ErrMachineRevoked, "far1": ErrOverlordRevoked, "web1": ErrCancelled,
	} {
		if got := j.Why(w, machine); got != want {
			t.Errorf("Why(%s) = %v; want %v", machine, got, want)
		}
	}
}

func TestRevokedMachineIsNoticedWhenAnotherEnrols(t *testing.T) {
	t.Parallel()
	j, w := scene(t)
	wantRefusals(t, "at first", j, w)
	j.access.Fleet.Forget("web1")
	j.access.Fleet.Enrolled("web3")
	wantRefusals(t, "as many members as before", j, w, "[web1] revoked true")
}

func TestVerdictFollowsThePolicyAndItsGroups(t *testing.T) {
	t.Parallel()
	j, w := scene(t)
	coretest.SetGroup(t, j.access.Core, "mine", w.Machines...)
	allow(t, j, "test.*", "@mine")
	wantRefusals(t, "all are in the group", j, w)
	coretest.SetGroup(t, j.access.Core, "mine", "web1")
	wantRefusals(t, "a smaller group", j, w, "[far1 web2] denied false")
	allow(t, j, "service.*", "*")
	wantRefusals(t, "other methods", j, w, "[far1 web1 web2] denied false")
	wantRefusals(t, "work that needs no right", j, &Work{Operator: "root", Machines: w.Machines})
}

func TestRuleNeedsItsRightOnTheWholeFleet(t *testing.T) {
	t.Parallel()
	j, _ := scene(t)
	w := &Work{Kind: Rule, Operator: "alice", Rights: policy.CallsOf("rules.set")}
	allow(t, j, "rules.set", "*")
	if why := j.Why(w, Anywhere); why != nil {
		t.Errorf("with the right: %v", why)
	}
	allow(t, j, "rules.set", "web*")
	if why := j.Why(w, Anywhere); why == nil || why.Code != call.Denied {
		t.Errorf("with the right on some machines: %v", why)
	}
}

func TestLabelThatOnlyAConditionReadsTakesARightAway(t *testing.T) {
	t.Parallel()
	j, w := scene(t)
	coretest.WriteFile(t, j.access.Core, statedir.Policy,
		`- {operators: alice, methods: "*", targets: "*", when: '!("frozen" in labels)'}`)
	if err := j.access.LoadPolicy(); err != nil {
		t.Fatal(err)
	}
	wantRefusals(t, "at first", j, w)

	freeze := storage.LabelChange{Machines: []string{"web1"}, Set: map[string]string{"frozen": "yes"}}
	if _, err := j.access.Storage.ChangeLabels(t.Context(), "test", []storage.LabelChange{freeze}, false); err != nil {
		t.Fatal(err)
	}
	wantRefusals(t, "with the label", j, w, "[web1] denied false")
}
