package call

// Cause says what a result's Code leaves open. Only an overlord gives one, so no method can choose it. Causes are
// stored and travel between versions, so their words never change. Most results have none.
type Cause string

// The causes.
const (
	Unsent       Cause = "unsent"        // The call was cancelled before the machine had it.
	Withdrawn    Cause = "withdrawn"     // The machine dropped the call before its start.
	Refused      Cause = "refused"       // The order lost its right on the machine before the call began.
	NotDelegated Cause = "not delegated" // The machine's sub-overlord has not taken the order.
	Undecided    Cause = "undecided"     // The machine's sub-overlord did not say whether the target includes it.
	NoCanary     Cause = "no canary"     // The change has succeeded on no machine of a rollout's canary stage.
	Superseded   Cause = "superseded"    // A newer order has set the same thing to something else.
	Partner      Cause = "partner"       // The rollout has skipped the machine, because a partner may be down.

	Unreadable Cause = "unreadable" // The machine's result could not be read.
	Restored   Cause = "restored"   // The call may have run before the overlord was restored.

	Unchecked     Cause = "unchecked"      // The call succeeded, and the machine's health was not checked.
	Unhealthy     Cause = "unhealthy"      // The call succeeded, and the machine then failed its health check.
	ServiceFailed Cause = "service failed" // It is Unhealthy, with a detail that names services.

	NotKept Cause = "not kept" // The call succeeded, and the overlord has not kept its answer. The client gives this one.
)

// Ran says whether a call ran on its machine.
type Ran string

// The answers.
const (
	RanNot     Ran = "no"
	RanFailed  Ran = "failed"
	RanWell    Ran = "yes"
	RanUnknown Ran = "unknown"
)

// Ran says whether the call ran. It is RanWell even if the machine has failed its health check afterwards.
func (r Result) Ran() Ran {
	switch r.Cause {
	case Unchecked, Unhealthy, ServiceFailed, NotKept:
		return RanWell
	case Unreadable, Restored:
		return RanUnknown
	}

	switch {
	case r.Code == OK:
		return RanWell
	case r.Code == Unknown, r.Code.Unheard():
		return RanUnknown
	case r.Took > 0, r.Code == Failed, r.Code == Internal:
		return RanFailed
	}
	return RanNot
}
