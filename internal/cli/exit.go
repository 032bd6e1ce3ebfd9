package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/order"
)

// The exit statuses of every command.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitIncomplete  = 3 // some or all machines failed or did not answer
	ExitNoMatch     = 4 // no machine matched
	ExitInterrupted = 130
	ExitClosedPipe  = 141 // what a shell reports for SIGPIPE
)

// ranError marks an error from a running command. Any other error from cobra is a usage error.
type ranError struct{ err error }

func (e *ranError) Error() string { return e.err.Error() }
func (e *ranError) Unwrap() error { return e.err }

// Ran marks an error as one that a command reported while it ran.
func Ran(err error) error { return &ranError{err} }

// ExitError ends the program with a specific exit status. An empty text prints nothing.
type ExitError struct {
	Code int
	text string
}

func (e *ExitError) Error() string { return e.text }

// ExitWith returns an error that ends the program with a status and a message.
func ExitWith(code int, text string) error { return &ExitError{code, text} }

// QuietExit returns an error that ends the program with a status and prints nothing.
func QuietExit(code int) error { return ExitWith(code, "") }

// Usagef returns a usage error, with exit status 2.
func Usagef(format string, args ...any) error {
	return ExitWith(ExitUsage, fmt.Sprintf(format, args...))
}

// ErrInterrupted ends a command that the user stopped with Ctrl-C.
var ErrInterrupted = ExitWith(ExitInterrupted, "interrupted")

// exitErrorOf returns the exit status and text that an error names itself, or nil.
func exitErrorOf(err error) *ExitError {
	if e, ok := errors.AsType[order.NoMachineError](err); ok {
		return &ExitError{ExitNoMatch, e.Error()}
	}
	if e, ok := errors.AsType[*client.MaintenanceError](err); ok {
		return &ExitError{ExitNoMatch, e.Error() + "; to override it, add --during-maintenance"}
	}
	if e, ok := errors.AsType[*client.UninventoriedError](err); ok {
		return &ExitError{ExitIncomplete, e.Err.Detail}
	}
	e, _ := errors.AsType[*ExitError](err)
	return e
}

// Verdict returns the exit status and the message for an error.
func Verdict(err error) (int, string) {
	if e := exitErrorOf(err); e != nil {
		return e.Code, e.text
	}
	if _, ok := errors.AsType[*ranError](err); !ok {
		return ExitUsage, err.Error()
	}
	e, ok := errors.AsType[*call.Error](err)
	if !ok {
		return ExitFailed, err.Error()
	}
	switch e.Code {
	case call.NoMatch:
		return ExitNoMatch, e.Detail + "; list the enrolled machines with: dominion machines"
	case call.Invalid, call.Unconfirmed:
		return ExitUsage, messageWithoutCode(err, e)
	default:
		return ExitFailed, messageWithoutCode(err, e)
	}
}

// messageWithoutCode drops the code's name from a message if the detail is enough. It keeps any mention of the job.
func messageWithoutCode(err error, e *call.Error) string {
	switch e.Code {
	case call.Invalid, call.NotFound, call.Unavailable, call.TooMany, call.Conflict, call.Unconfirmed, call.Cancelled:
		if _, ok := errors.AsType[*client.JobError](err); ok && e.Detail != "" {
			return strings.Replace(err.Error(), e.Error(), e.Detail, 1)
		}
		if e.Detail != "" {
			return e.Detail
		}
	}
	return err.Error()
}

// NoNode rewords the error for a target that matches no node, since the usual text speaks of minions.
func NoNode(err error) error {
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NoMatch {
		return ExitWith(ExitNoMatch, e.Detail)
	}
	return err
}

// InterruptedOr returns err, or an interrupt error if ctx has ended. If an order was in flight, the
// message names its job, because the overlord may have accepted it.
func InterruptedOr(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	if e, ok := errors.AsType[*client.JobError](err); ok && e.What == client.Ordering {
		return ExitWith(ExitInterrupted, fmt.Sprintf("interrupted while job %s was being submitted; if the overlord "+
			"received the order, the job will run; check with: dominion job watch %s", e.ID, e.ID))
	}
	return ErrInterrupted
}
