package recheck

import (
	"fmt"
	"testing"

	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func TestOnlyAFreezeAloneAllowsCleanup(t *testing.T) {
	t.Parallel()
	const frozen = `now < timestamp("2001-01-01T00:00:00Z")`
	co := coretest.Open(t)
	catalogue, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	j := New(access.New(co, catalogue))
	w := &Work{
		Operator: "alice", Signer: co.Keys.Operator.Load(), Rights: policy.CallsOf("test.ping"), Count: 2,
		Machines: []string{"far1", "web1"},
	}

	for _, tt := range []struct {
		when string
		want bool
	}{
		{"count < 2", false},
		{"count < 2 && " + frozen, false},
		{"count < 2 || " + frozen, true},
		{`labels.env == "test" && ` + frozen, false},
		{"!has(labels.env) && " + frozen, true},
		{`!("env" in labels) && ` + frozen, true},
		{frozen, true},
	} {
		line := fmt.Sprintf("- {operators: alice, methods: test.ping, targets: 'web*', when: %q}\n", tt.when)
		coretest.WriteFile(t, j.access.Core, statedir.Policy, line)
		if err := j.access.LoadPolicy(); err != nil {
			t.Fatal(err)
		}
		for machine, want := range map[string]bool{"web1": tt.want, "far1": false} {
			if got := j.Now().Refusals(w, []string{machine}); len(got) != 1 || got[0].AllowsCleanup != want {
				t.Errorf("%s on %s: %+v; want cleanup %t", tt.when, machine, got, want)
			}
		}
	}

	j.access.AddUnlisted([]pki.Revoked{pki.Revoke(w.Signer, "lost")})
	if got := j.Now().Refusals(w, w.Machines); len(got) != 1 || got[0].AllowsCleanup {
		t.Errorf("a revocation during a freeze: %+v; want no cleanup", got)
	}
}
