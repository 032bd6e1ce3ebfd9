package job

import (
	"testing"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/target"
)

func TestAllJobsShareOneBudgetOfOutput(t *testing.T) {
	t.Parallel()
	budget := new(Budget)
	for range maxAllOutput / MaxJobOutput {
		if a := (outputAccount{budget: budget}); !a.reserve(MaxJobOutput) || a.reserve(1) {
			t.Fatal("a job does not keep exactly its own limit")
		}
	}
	late := outputAccount{budget: budget}
	if late.reserve(1) || budget.used.Load() != maxAllOutput {
		t.Errorf("one more byte is kept or charged: %d are in use", budget.used.Load())
	}
}

func TestOutputsThatAreNotKeptStillFoldIfTheyAreEqual(t *testing.T) {
	t.Parallel()
	scope, err := NewScope(Whom{Names: []string{"a", "b", "c"}})
	if err != nil {
		t.Fatal(err)
	}
	f := newFolder(&Plan{Scope: scope})
	for at, output := range []string{"1", "2", "1"} {
		f.add([]int32{int32(at)}, call.Result{Output: []byte(output)}, func(int) bool { return false })
	}
	if got := f.fold(0); len(got) != 2 || got[0].Folded != "a,c" || got[0].Cut != 1 || got[0].Output != nil {
		t.Errorf("the groups are %+v; want a and c in one, without output", got)
	}
}

func TestRoutesOfAStageCostLittleInALargeOrder(t *testing.T) {
	const folded = "m[0001-3000]"
	names, err := target.Expand(folded)
	if err != nil {
		t.Fatal(err)
	}
	below := &fleetpb.Branch{Name: "dc1", Machines: folded}
	scope, err := NewScope(Whom{Names: names, Reach: &fleetpb.Branch{Name: "top", Below: []*fleetpb.Branch{below}}})
	if err != nil {
		t.Fatal(err)
	}

	var part *fleetpb.Branch
	allocations := testing.AllocsPerRun(10, func() { part = scope.filterBranch(below, names[6:9]) })
	if part.GetMachines() != "m[0007-0009]" || allocations > 100 {
		t.Errorf("the routes to %s took %.0f allocations; want m[0007-0009] and 100", part.GetMachines(), allocations)
	}
}
