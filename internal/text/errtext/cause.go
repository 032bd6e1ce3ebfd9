package errtext

import (
	"strings"

	"dominion/call"
)

// ReadCause translates the detail of a result that has no field for its cause: one in a machine's journal, or one that
// an overlord has stored before format 8.
func ReadCause(r call.Result) call.Cause {
	begins := func(words string) bool { return strings.HasPrefix(r.Detail, words) }
	ends := func(words string) bool { return strings.HasSuffix(r.Detail, words) }
	isOfHealth := r.Code == call.Failed && begins(RanBut)

	switch {
	case isOfHealth && strings.Contains(r.Detail, ".service"):
		return call.ServiceFailed
	case isOfHealth:
		return call.Unhealthy
	case r.Code == call.OK, r.Took > 0: // A method may have chosen the end of the detail.
		return ""
	case ends(BeforeRestore):
		return call.Restored
	case r.Code == call.Cancelled && begins(CancelledBefore):
		return call.Unsent
	case r.Code == call.Cancelled && ends(Withdrawn):
		return call.Withdrawn
	case ends(NeverStarted):
		return call.Refused
	case r.Detail == Undecided:
		return call.Undecided
	case begins(Unreachable) && !r.Code.Unheard():
		return call.NotDelegated
	}
	return ""
}
