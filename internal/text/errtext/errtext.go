// Package errtext lists the words of Dominion's own errors that code searches for. Released programs send these words
// without a kind, or search for them too, so none may change. A new error gets a sentinel, or a kind of package
// errkind, and no entry here.
package errtext

import (
	"strings"

	"dominion/internal/text/lazyregexp"
)

// Overlords up to 0.3.0 send these errors without their kind.
const (
	StandsBy   = "stands by"                                    // since 0.1.0: a host that is not active
	NewKeyFits = "; ask with a new one, which the token admits" // 0.3.0: the end of a revoked key's refusal
)

// MapAdvice ends the warning, since 0.1.0, about a map that an overlord cannot read.
const MapAdvice = "; mend it, or write a fresh one: dominion map build"

// DeniedOn finds the folded machines in a refusal by the policy, which 0.1.0 to 0.3.0 send without its kind.
var DeniedOn = lazyregexp.New(`^operator \S+ may not call \S+ on ([^\s;]+)(?:;|$)`)

// These words, or their absence, show that a peer is too old for a request or for a piece of advice.
const (
	NoField       = "no field "                      // since 0.1.0: before the quoted name of a newer argument
	NewerManifest = "malformed manifest: version 2," // 0.1.0: a copy with names that are not UTF-8
	EmptyIdentity = `"" of role`                     // 0.1.0: the dry run of a revocation

	NeedsCertificate = "an operator's certificate is needed" // up to 0.2.0: single sign-on
	TokenAdvice      = "token create"                        // up to 0.2.0: missing from a rejected enrolment

	StillBusy        = "other jobs still run after "              // since 0.2.0: the start of an upgrade's failure
	OfOperator       = " of operator/"                            // 0.2.0: missing from that failure
	EndStreamsAdvice = "--end-streams ends terminals and tunnels" // 0.2.0: missing too
)

// Results, held requests, audit records and reports on schedules have no place for a kind. They are stored, or pass
// through released sub-overlords, so today's programs write these words too.
const (
	CancelledBefore = "cancelled before "         // since 0.1.0: the start for a cancelled call that never began
	Withdrawn       = "withdrawn by the operator" // since 0.1.0: the end for a call withdrawn for whatever reason
	NeverStarted    = "; it never started"        // since 0.3.0: the end for a call that an overlord refused
	Unreachable     = "unreachable behind "       // since 0.1.0: before the sub-overlord that did not answer
	NoSuchFile      = "no such file"              // since 0.1.0: ENOENT on a machine
	Vetoed          = "a hook refuses it: "       // since 0.1.0: the start of a held request's conflict
	BeforeKey       = ", key "                    // since 0.1.0: before the fingerprint in a certificate's record
	Roster          = "roster"                    // since 0.3.0: a machine refuses an unsigned schedule
	StoppedByRoster = "stopped by the roster: "   // after 0.3.0: the start of that reason with its fix added
	OwnPolicy       = "this machine's policy "    // since 0.3.0: the start for a schedule that it refuses

	WouldNotRestart = "the agent would not come back after a restart: " // after 0.3.0: the start of a warning

	Undecided = "its sub-overlord did not say whether the target includes it" // after 0.5.0: a whole detail
	RanBut    = "ran, but "                                                   // after 0.5.0: the start for bad health
	OfService = ".service"                                                    // after 0.5.0: such a detail names one

	BeforeRestore = "; it may have run before the overlord was restored" // after 0.5.0: the end; reruns leave it out
)

// IsBeforeRestore reports whether the detail of a result says that a restore may have lost its run.
func IsBeforeRestore(detail string) bool { return strings.HasSuffix(detail, BeforeRestore) }

// Since 0.3.0, an overlord knows these two refusals of its parent by their whole text.
const (
	Halted        = "the job was stopped twice, so no step follows"
	InMaintenance = "the machine is in maintenance (see: dominion minions --delegate)"
)

// One program writes these words, and another, which may be of another version, compares them.
const (
	Connected        = "connected to "                            // since 0.1.0: an agent's status in systemd
	NotBackYet       = "not connected since the overlord started" // since 0.1.0: why a machine is offline
	WasInMaintenance = "the machine was in maintenance"           // since 0.3.0: why a run was skipped
	RenamedTo        = "renamed to "                              // since 0.3.0: why an old name was revoked
	RunByHand        = ", run by hand"                            // after 0.3.0: in the comment of schedule run
	WithOverlap      = " with --overlap"                          // after 0.3.0: follows RunByHand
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
	// FuncException matches the "TYPE: " that begins the failure of a Func method, since 0.1.0.
	FuncException = lazyregexp.New(`^((?:[A-Za-z_]\w*\.)+[A-Z]\w*):(?: |$)`)
	// HostedException finds the type, message and place in the failure of a Python module, since 0.3.0.
	HostedException = lazyregexp.New(`(?s)^raised (\S+):(?: (.*?))??(?: \(at (\S+\.py:\d+)\))?$`)
)

// BeforeField precedes the name of a wrong argument. Since 0.1.0, module.ParseArgs promises a plain *call.Error, which
// can carry no kind.
const BeforeField = `field "`
