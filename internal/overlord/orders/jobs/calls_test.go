package jobs

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/module"
)

func TestGraveOrdersConfirmTheirNumber(t *testing.T) {
	t.Parallel()
	jm := opened(t)
	jm.Config.Guard = 10
	for _, tt := range []struct {
		effect           module.Effect
		count, confirmed int
		refused          bool
	}{
		{module.Read, 11, 0, false},
		{module.Change, 10, 0, false},
		{module.Change, 11, 0, true},
		{module.Change, 11, 12, true},
		{module.Change, 11, 11, false},
		{module.Destroy, 1, 0, true},
		{module.Destroy, 1, 1, false},
	} {
		if err := jm.checkConfirmed(tt.effect, &call.Order{Count: tt.count, Confirmed: tt.confirmed}); (err != nil) != tt.refused {
			t.Errorf("checkConfirmed(%+v) = %v", tt, err)
		}
	}
}

func TestOrderExpiresAfterTheTolerance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, want := range map[time.Duration]call.Code{call.Tolerance: call.OK, call.Tolerance + 1: call.Expired} {
			if err := CheckExpiry(&call.Order{Expiry: time.Now().Add(-age)}); call.CodeOf(err) != want {
				t.Errorf("%s after the expiry: %v; want the code %v", age, err, want)
			}
		}
	})
}

func TestOrderCannotPoseAsAScheduledRun(t *testing.T) {
	onRig(t, func(t *testing.T, g *rig) {
		id := call.NewJobID(time.Now())
		_, err := g.plan(g.as("alice"), g.request(order{id: id, to: "m1"}), nil)
		g.must(err)

		id[6] = 0x80
		_, err = g.plan(g.as("alice"), g.request(order{id: id, to: "m1"}), nil)
		if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), "scheduled run") {
			t.Errorf("an order with the id of a run: %v; want a refusal", err)
		}
	})
}

func TestJobOfAnotherOperatorNeedsARightToCancel(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	catalogue, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	jm := New(co, access.New(co, catalogue), catalogue, nil, nil, nil, nil)
	coretest.WriteFile(t, co, statedir.Policy, "- {operators: carol, methods: job.cancel, targets: '*'}\n")
	if err := jm.access.LoadPolicy(); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]call.Code{"alice": call.OK, "bob": call.Denied, "carol": call.OK} {
		ctx := caller.With(t.Context(), caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}})
		if _, err := jm.admitCanceller(ctx, call.NewJobID(time.Now()), "alice"); call.CodeOf(err) != want {
			t.Errorf("%s cancels a job of alice: %v; want the code %v", name, err, want)
		}
	}
}
