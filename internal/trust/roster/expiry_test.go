package roster_test

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/module"
)

func TestRefusalNamesTheRightThatHasExpired(t *testing.T) {
	v, now := newFirst(), time.Now()
	signed := vouch(v, roster.Order, "alice").Signed
	signed.Right = rt.Vouch(roster.Statement{
		Kind: roster.Right, Fleet: v.Fleet, Author: "alice", Methods: "command.run", Targets: "db1",
		FromMs: now.UnixMilli() - 1000, UntilMs: now.UnixMilli(),
	}, "alice", "dba").Encoded
	e := rt.Must(roster.NewEvidence(signed))
	for asked, want := range map[[2]string]string{
		{"db1", "command.run"}:   "has expired",
		{"db2", "command.run"}:   "the roster requires",
		{"db1", "command.shell"}: "the roster requires",
	} {
		verdict := v.Decide(e, roster.Work{
			Request: policy.Request{Calls: policy.CallsOf(asked[1]), At: now}, Machines: asked[:1],
			Schemas: func(string) []module.Schema { return nil },
		})
		if !strings.Contains(verdict.Why, want) || len(verdict.Approvers) == 0 {
			t.Errorf("%s: %+v; want approvers and %q", asked, verdict, want)
		}
	}
}
