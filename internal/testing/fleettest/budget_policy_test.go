//go:build bench

package fleettest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
)

// newPolicedRig has 5,000 machines in 125 racks, and the operator ann, who is in the team t0.
func newPolicedRig(t *testing.T, lines string) *rig {
	r := &rig{t: t, state: filepath.Join(t.TempDir(), "overlord")}
	os.Mkdir(r.state, 0o700)
	if err := os.WriteFile(r.state+"/policy.yaml", []byte("- {team: t0, members: ann}\n"+lines), 0o600); err != nil {
		t.Fatal(err)
	}
	r.overlord, r.address = fleettest.StartOverlord(t, r.state, "127.0.0.1:0")
	r.dial()
	racks := budget.Size(125, 1)
	r.crowd(40 * racks)
	r.await(40 * racks)
	labels := new(apipb.SetLabelsRequest)
	for rack := range racks {
		labels.Changes = append(labels.Changes, &apipb.LabelChange{
			Machines: fmt.Sprintf("s[%04d-%04d]", 40*rack+1, 40*rack+40),
			Set:      map[string]string{"rack": fmt.Sprint(rack), "env": []string{"prod", "test"}[rack%2]},
		})
	}
	overlordtest.Do(t, r.conn.Labels.SetLabels, labels)
	status, err := r.conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err == nil {
		site := &fleettest.Fleet{State: r.state, Pin: status.Pin}
		r.conn, err = client.Dial(t.Context(), overlordtest.LogIn(t, site, "ann", r.address))
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Only the last line allows the order, and its condition reads all four variables.
func TestScaleConditions(t *testing.T) {
	const line = "- {teams: t%d, methods: test.add, targets: 's*', when: '%s'}\n"
	when := []string{`args.a == %d`, `args.b == %d && labels.env == "test"`, `count < %d && now.getHours() < 18`}
	for _, teams := range []int{100, 1} {
		t.Run(fmt.Sprint(teams), func(t *testing.T) {
			lines := "- {teams: t0, read: '*', targets: 's*'}\n"
			for i := range 999 {
				lines += fmt.Sprintf(line, i%teams, fmt.Sprintf(when[i%3], 10+i))
			}
			lines += fmt.Sprintf(line, 0, `args.a == 1 && count > 1 && labels.rack != "x" && now.getFullYear() > 2000`)
			rigs := []*rig{newPolicedRig(t, lines), newPolicedRig(t, "- {teams: t0, methods: '*', targets: '*'}")}
			cost := budget.Alternate(41, 2, func(way int) time.Duration {
				_, cpu := rigs[way].measure(1, func() time.Duration {
					return rigs[way].orderWith("*", "test.add", map[string]any{"a": 1, "b": 2})
				})
				return cpu
			})
			work := fmt.Sprintf("CPU of an order, %d %% of 1,000 conditions apply", 100/teams)
			budget.Itself.Compare(t, work, cost[0], "one plain line", cost[1], 1.1)
		})
	}
}
