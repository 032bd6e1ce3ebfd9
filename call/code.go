package call

import (
	"errors"
	"fmt"
)

// Code says why a call did not succeed. Codes travel between versions:
// they are never renumbered or reused.
type Code uint32

// The codes. A zero Code is success.
const (
	OK           Code = 0
	Internal     Code = 1  // a bug or fault in Dominion; the program that raised it logs the details
	Invalid      Code = 2  // arguments or request malformed
	NotFound     Code = 3  // no such method, job, machine, token …
	Denied       Code = 4  // policy, role or missing certificate
	Failed       Code = 5  // the method ran and reported an error
	Timeout      Code = 6  // started, and not done within its time
	ClockSkew    Code = 7  // the order's times do not fit the minion's clock
	Expired      Code = 8  // the order may not start any more
	Repeated     Code = 9  // the job already ran, or runs, on this machine
	Busy         Code = 10 // the peer has reached a limit; retry later
	Cancelled    Code = 11 // the operator withdrew it
	NoSession    Code = 12 // the machine is not connected
	NoAnswer     Code = 13 // connected, but no answer came before the timeout
	UnknownName  Code = 14 // a literal name that nobody knows
	Unknown      Code = 15 // the machine went down during the call, so it is not known whether the method ran
	Revoked      Code = 16 // a certificate on the revocation list
	BadOrder     Code = 17 // the order's signature, proof or encoding is invalid
	OrderTooOld  Code = 18 // the order is older than the machine's journal
	SessionLost  Code = 19 // the connection ended after the call was sent
	Unavailable  Code = 20 // the store or a peer refuses work for now
	Conflict     Code = 21 // the name is taken, or the state conflicts
	AuditRefused Code = 22 // the minion does not accept the overlord's audit log
	TooMany      Code = 23 // more machines than --max-machines allows
	NoMatch      Code = 24 // the target names no machine
	Unconfirmed  Code = 25 // the method is destructive or changes many machines, and the count is unconfirmed
	Stopped      Code = 26 // the rollout stopped before this machine's turn
)

var codeNames = [...]string{
	"ok", "internal", "invalid", "not found", "denied", "failed", "time-out", "clock skew", "expired", "repeated",
	"busy", "cancelled", "no session", "no answer", "unknown name", "unknown", "revoked", "bad order", "too young",
	"session lost", "unavailable", "conflict", "audit refused", "too many", "no match", "unconfirmed", "stopped",
}

// String returns the word shown to people: "no answer".
func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return fmt.Sprintf("code %d", uint32(c))
}

// ParseCode is the inverse of String.
func ParseCode(s string) (Code, bool) {
	for i, n := range codeNames {
		if n == s {
			return Code(i), true
		}
	}
	return Internal, false
}

// Error is an error that keeps its meaning across a hop.
type Error struct {
	Code   Code
	Node   string // the machine concerned, or empty
	Detail string // readable text without secrets
}

// Error returns "web1: denied: …".
func (e *Error) Error() string {
	s := e.Code.String()
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	if e.Node != "" {
		s = e.Node + ": " + s
	}
	return s
}

// Errorf makes an *Error with a formatted detail.
func Errorf(c Code, format string, args ...any) *Error {
	return &Error{Code: c, Detail: fmt.Sprintf(format, args...)}
}

// CodeOf returns the code of the first *Error in err's chain; OK for nil and
// Internal for any other error.
func CodeOf(err error) Code {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Internal
}

// Unheard reports whether an overlord gave up on a machine that may have run the call.
func (c Code) Unheard() bool { return c == NoAnswer || c == SessionLost }

// DetailOf returns the detail of an *Error, without its code, or the text of any other error.
func DetailOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
