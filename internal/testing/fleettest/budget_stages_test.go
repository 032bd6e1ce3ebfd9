//go:build bench

package fleettest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/budget"
	"dominion/rollout"
)

func TestBenchStages(t *testing.T) {
	n := budget.Size(3000, 50)
	r := newRig(t)
	r.crowd(n)
	r.await(n)
	r.compareStages(formatMachines(n)+" in 50 stages", "s*", client.Options{})
}

func TestBenchStagesBelowSubOverlord(t *testing.T) {
	n := budget.Size(3000, 50)
	r, sub := startBelowSubOverlord(t, n, false)
	defer (&rig{overlord: sub.Process()}).profiled()()
	r.compareStages(formatMachines(n)+" in 50 stages, below a sub-overlord", "m*", client.Options{Delegate: true})
}

func TestScaleStoreOfStages(t *testing.T) {
	n := budget.Size(3000, 50)
	r, sub := startBelowSubOverlord(t, n, true)
	before := measureStore(t, sub.State)

	opt := r.addStages(client.Options{Delegate: true}, "--batch 1")
	defer r.profiled()()
	took := r.orderBy(opt, "m*", "test.ping", map[string]any{})

	work := fmt.Sprintf("`--batch 1` over %s names that do not fold", budget.FormatCount(n))
	budget.Overlord.Time(t, work+", below a sub-overlord (once)", took, budget.NoGoal)
	budget.Overlord.Bytes(t, "growth of that sub-overlord's store", measureStore(t, sub.State)-before, 15e6)
	t.Logf("CPU: the top %s, the sub-overlord %s", fleettest.CPU(t, r.overlord.PID()), fleettest.CPU(t, sub.PID()))
}

// startBelowSubOverlord returns the top of a tree whose only sub-overlord has n machines.
func startBelowSubOverlord(t *testing.T, n int, hasInstanceIDs bool) (*rig, *fleettest.TreeNode) {
	t.Helper()
	tr := fleettest.NewTree(t, fleettest.TreeConfig{Levels: []int{1}})
	sub := tr.Lowest()[0]
	crowd := sub.Simulation(0, n)
	crowd.InstanceIDs = hasInstanceIDs
	fleettest.StartCrowd(t, crowd)
	sub.AwaitSessions(n)

	r := &rig{t: t, state: tr.Top.State, address: tr.Top.Address, overlord: tr.Top.Process(), conn: tr.Top.Conn}
	if _, err := r.conn.BuildMap(t.Context(), client.MapOptions{}); err != nil {
		t.Fatal(err)
	}
	return r, sub
}

func (r *rig) addStages(opt client.Options, rules string) client.Options {
	r.t.Helper()
	var err error
	if opt.Rollout, err = rollout.Parse(rules); err != nil {
		r.t.Fatal(err)
	}
	return opt
}

func (r *rig) compareStages(work, target string, opt client.Options) {
	ways := []client.Options{r.addStages(opt, "--batch 2%"), opt}
	took := budget.Alternate(5, len(ways), func(way int) time.Duration {
		return r.orderBy(ways[way], target, "test.ping", map[string]any{})
	})
	budget.Itself.Compare(r.t, work, took[0], "no stages", took[1], 1.5)
}

// measureStore returns the size of an overlord's database. The write-ahead log is left out, because it is reused.
func measureStore(t *testing.T, state string) int64 {
	t.Helper()
	info, err := os.Stat(filepath.Join(state, statedir.Store))
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}
