package job

import (
	"bytes"
	"strings"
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
	full := &outputAccount{budget: new(Budget), inMemory: MaxJobOutput}
	for at, text := range []string{"1", "2", "1"} {
		output := `{"exit":0,"stdout":"` + strings.Repeat(text, 1000) + `"}`
		f.add([]int32{int32(at)}, call.Result{Output: []byte(output)}, full)
	}
	got := f.fold(0)
	if len(got) != 2 || got[0].Folded != "a,c" || got[0].Cut < 900 || !bytes.Contains(got[0].Output, []byte(`"exit":0`)) {
		t.Errorf("the groups are %+v; want a and c in one, with only the small fields", got)
	}

	for at := range 2 {
		f.add([]int32{int32(at)}, call.Result{Cut: 1000}, full)
	}
	if got := f.fold(0); len(got) != 2 {
		t.Errorf("the groups are %+v; want two, since nothing shows that their outputs were equal", got)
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
