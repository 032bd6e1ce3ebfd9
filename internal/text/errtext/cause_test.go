package errtext

import (
	"testing"

	"dominion/call"
)

func TestStoredDetailTellsTheCauseAndWhetherTheCallRan(t *testing.T) {
	const ran = 1
	for _, tt := range []struct {
		res   call.Result
		cause call.Cause
		ran   call.Ran
	}{
		{call.Result{Took: ran, Detail: "a warning; it never started"}, "", call.RanWell},
		{call.Result{Code: call.Denied, Detail: "revoked; it never started"}, call.Refused, call.RanNot},
		{call.Result{Code: call.Failed, Took: ran, Detail: "web is missing; it never started"}, "", call.RanFailed},
		{call.Result{Code: call.Cancelled, Detail: "cancelled before it was sent"}, call.Unsent, call.RanNot},
		{call.Result{Code: call.Cancelled, Detail: "withdrawn by the operator"}, call.Withdrawn, call.RanNot},
		{call.Result{Code: call.Cancelled, Took: ran, Detail: "withdrawn by the operator"}, "", call.RanFailed},
		{call.Result{Code: call.Failed, Took: ran, Detail: "ran, but then a.service failed"}, call.ServiceFailed, call.RanWell},
		{call.Result{Code: call.Failed, Took: ran, Detail: "ran, but then it was silent"}, call.Unhealthy, call.RanWell},
		{call.Result{Code: call.SessionLost, Detail: "lost" + BeforeRestore}, call.Restored, call.RanUnknown},
		{call.Result{Code: call.SessionLost, Detail: "unreachable behind a: lost"}, "", call.RanUnknown},
		{call.Result{Code: call.NoSession, Detail: "unreachable behind a: away"}, call.NotDelegated, call.RanNot},
		{call.Result{Code: call.UnknownName, Detail: Undecided}, call.Undecided, call.RanNot},
		{call.Result{Code: call.Unknown, Detail: "the machine went down"}, "", call.RanUnknown},
	} {
		tt.res.Cause = ReadCause(tt.res)
		if tt.res.Cause != tt.cause || tt.res.Ran() != tt.ran {
			t.Errorf("%q has the cause %q, and ran: %s; want %q and %s",
				tt.res.Detail, tt.res.Cause, tt.res.Ran(), tt.cause, tt.ran)
		}
	}
}
