package cli

import (
	"errors"
	"fmt"
	"strings"

	"dominion/call"
	"dominion/client"
)

// The exit statuses of every command.
const (
	exitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitIncomplete  = 3 // some or all machines failed or did not answer
	ExitNoMatch     = 4 // no machine matched
	exitInterrupted = 130
)

// ranError marks what a command itself reported; any other error of cobra is
// about the words on the command line.
type ranError struct{ err error }

func (e *ranError) Error() string { return e.err.Error() }
func (e *ranError) Unwrap() error { return e.err }

// Ran marks an error as one that a command reported while it ran.
func Ran(err error) error { return &ranError{err} }

// ExitError asks for an exit status of its own. An empty text prints nothing.
type ExitError struct {
	Code int
	text string
}

func (e *ExitError) Error() string { return e.text }

// ExitWith returns an error that ends the program with a status and a message.
func ExitWith(code int, text string) error { return &ExitError{code, text} }

// QuietExit returns an error that ends the program with a status and prints nothing.
func QuietExit(code int) error { return ExitWith(code, "") }

// Usagef returns an error about the words on the command line.
func Usagef(format string, args ...any) error {
	return ExitWith(ExitUsage, fmt.Sprintf(format, args...))
}

// errInterrupted ends a command that the user stopped with Ctrl-C.
var errInterrupted = ExitWith(exitInterrupted, "interrupted")

// Verdict returns the exit status of an error and what to tell.
func Verdict(err error) (int, string) {
	if e, ok := errors.AsType[*ExitError](err); ok {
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
		return ExitNoMatch, e.Detail + "; enrolled minions: dominion minions"
	case call.Invalid, call.Unconfirmed:
		return ExitUsage, plain(err, e)
	default:
		return ExitFailed, plain(err, e)
	}
}

// plain leaves the code's word out where the detail says it all, and keeps
// which job an error is about.
func plain(err error, e *call.Error) string {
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

// NoNode makes an error about a target that names no node one of its own: the
// usual text is about minions.
func NoNode(err error) error {
	if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.NoMatch {
		return ExitWith(ExitNoMatch, e.Detail)
	}
	return err
}
