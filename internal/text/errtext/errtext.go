// Package errtext lists the words of Dominion's own errors that code searches for. Released programs send these words
// without a kind, or search for them too, so none may change. A new error gets a sentinel, or a kind of package
// errkind, and no entry here.
package errtext

import (
	"dominion/internal/text/lazyregexp"
)

// MapAdvice ends the warning about a map that an overlord cannot read.
const MapAdvice = "; mend it, or write a fresh one: dominion map build"

// Journals, held requests, audit records and reports on schedules have no place for a kind, and neither has the result
// that a machine sends. So today's programs write these words too.
const (
	CancelledBefore = "cancelled before "         // the start for a cancelled call that never began
	Withdrawn       = "withdrawn by the operator" // the end for a call withdrawn for whatever reason
	NeverStarted    = "; it never started"        // the end for a call that an overlord refused
	Unreachable     = "unreachable behind "       // before the sub-overlord that did not answer
	NoSuchFile      = "no such file"              // ENOENT on a machine
	Vetoed          = "a hook refuses it: "       // the start of a held request's conflict
	BeforeKey       = ", key "                    // before the fingerprint in a certificate's record
	Roster          = "roster"                    // a machine refuses an unsigned schedule
	StoppedByRoster = "stopped by the roster: "   // the start of that reason with its fix added
	OwnPolicy       = "this machine's policy "    // the start for a schedule that it refuses

	WouldNotRestart = "the agent would not come back after a restart: " // the start of a warning

	Undecided = "its sub-overlord did not say whether the target includes it" // a whole detail
	RanBut    = "ran, but "                                                   // the start for bad health

	BeforeRestore = "; it may have run before the overlord was restored" // the end; reruns leave it out
)

// An overlord knows these two refusals of its parent by their whole text.
const (
	Halted        = "the job was stopped twice, so no step follows"
	InMaintenance = "the machine is in maintenance (see: dominion minions --delegate)"
)

// One program writes these words, and another, which may be of another version, compares them.
const (
	Connected        = "connected to "                            // an agent's status in systemd
	NotBackYet       = "not connected since the overlord started" // why a machine is offline
	WasInMaintenance = "the machine was in maintenance"           // why a run was skipped
	RenamedTo        = "renamed to "                              // why an old name was revoked
	RunByHand        = ", run by hand"                            // in the comment of schedule run
	WithOverlap      = " with --overlap"                          // follows RunByHand
)

// An overlord stores these reasons, and its later versions compare them whole.
const (
	Unrecorded     = "renewal of an unrecorded certificate"          // who granted a certificate
	KeyKept        = "removed while the top overlord did not answer" // why one was revoked
	AgentStopped   = "agent stopped"                                 // why a machine is offline
	ConnectionLost = "connection lost"                               // the same
	NoHeartbeat    = "no heartbeat for "                             // the same, before a duration

	// TakenBelow is the conflict of a held request.
	TakenBelow = "a machine below a sub-overlord has this name, or has left its labels or groups here"
)

// StillWaited precedes the jobs that have kept a call from its turn. The error of a private order keeps these words.
const StillWaited = "it has not started, because it still waited for "

// These find a Python exception in a result.
var (
	// FuncException matches the "TYPE: " that begins the failure of a Func method.
	FuncException = lazyregexp.New(`^((?:[A-Za-z_]\w*\.)+[A-Z]\w*):(?: |$)`)
	// HostedException finds the type, message and place in the failure of a Python module.
	HostedException = lazyregexp.New(`(?s)^raised (\S+):(?: (.*?))??(?: \(at (\S+\.py:\d+)\))?$`)
)

// BeforeField precedes the name of a wrong argument. module.ParseArgs promises a plain *call.Error, which can
// carry no kind.
const BeforeField = `field "`
