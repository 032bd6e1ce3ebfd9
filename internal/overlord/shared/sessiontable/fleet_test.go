package sessiontable

import (
	"testing"
)

// A machine that gets the name of a sub-overlord whose certificate has ended is none.
func TestNameOfASubOverlordIsUsedAgain(t *testing.T) {
	t.Parallel()
	var f Fleet
	f.Load([]string{"x"}, nil)
	f.EnrolledSub("x")
	if !f.IsSub("x") {
		t.Fatal("x is no sub-overlord")
	}
	f.Enrolled("x")
	if f.IsSub("x") {
		t.Error("the machine x is taken for the sub-overlord that it was")
	}
}
