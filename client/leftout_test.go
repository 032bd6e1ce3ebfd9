package client_test

import (
	"slices"
	"testing"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/text/errtext"
)

func TestOrderReportsTheMachinesThatItLeavesOut(t *testing.T) {
	const hint = "left out, because they are below sub-overlords: web7"
	for name, tt := range map[string]struct {
		onResolve func(client.Resolved)
		want      []string
	}{
		"by a notice":       {want: []string{hint, "no answer from east: machines may be missing"}},
		"only to OnResolve": {onResolve: func(client.Resolved) {}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.resolve = func(*apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
				return &apipb.ResolveResponse{
					Unknown: "web1", Unjudged: "web1", Silent: "east", Hints: []string{hint},
				}, nil
			}
			conn, err := client.Dial(t.Context(), client.Endpoint{State: f.state(t)})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			var notices []string
			conn.OnNotice(func(message string) { notices = append(notices, message) })

			c, err := conn.Target("web*!@prod", client.Options{Delegate: true, OnResolve: tt.onResolve})
			if err != nil {
				t.Fatal(err)
			}
			job, err := c.Call(t.Context(), "test.ping", nil)
			if err != nil {
				t.Fatal(err)
			}
			results, err := job.ByMachine()
			if got := results["web1"].Detail; err != nil || got != errtext.Undecided {
				t.Errorf("the detail of web1 is %q, %v; want %q", got, err, errtext.Undecided)
			}
			if !slices.Equal(notices, tt.want) {
				t.Errorf("the notices are %q; want %q", notices, tt.want)
			}
		})
	}
}
