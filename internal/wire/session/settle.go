package session

// MethodSettle has a sub-overlord, and those below it, finish the background work that is due. It has no arguments, and
// is answered by SettleResult.
const MethodSettle = "session.settle"

// SettleResult covers all overlords of a branch. It is zero if they had nothing left to do.
type SettleResult struct {
	HasChanged bool `json:"changed,omitempty"` // HasChanged reports whether the work has led to more work.
	IsLate     bool `json:"late,omitempty"`    // IsLate reports whether one did not finish or answer in time.
}
