package jobs

import (
	"testing"
)

// Each owner has a share of the places, in number and in memory; what is given back can be taken again.
func TestReserve(t *testing.T) {
	t.Parallel()
	var j Table
	const large = maxOwnerCost / 2
	want := func(owner string, cost int, taken bool) {
		t.Helper()
		if err := j.reserve(8, ticket{owner, cost}); (err == nil) != taken {
			t.Errorf("reserve for %q at %d = %v; want taken: %t", owner, cost, err, taken)
		}
	}
	want(ownerAbove, 3*large, true)
	want(ownerAbove, 1, false)
	j.release(ticket{ownerAbove, 3 * large})
	want(ownerAbove, large, true)
	want(ownerAbove, large, true)
	want(ownerAbove, 1, false)
	for range 3 {
		want("eve", 1, true)
	}
	j.resume(ticket{"eve", 1})
	want("eve", 1, false)
	want("alice", 1, true)
	want("", 3*large, true)
	want("", 1, false)
	want("bob", 1, false)
}
