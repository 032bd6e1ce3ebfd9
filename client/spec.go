package client

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"time"
	"unicode/utf8"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/rollout"
)

// Options configure how a client reaches the overlord and gives its orders. The zero value does what the dominion
// command does without flags.
type Options struct {
	Endpoint // the overlord's location; zero: that of the dominion command

	Exclude string        // expression of machines to leave out; empty: none
	Limit   int           // refuse more machines than this, counted after all filters; zero: no limit
	Timeout time.Duration // of each call once it runs, and of a ping; zero: the method's own, else DefaultTimeout; negative: none
	Stream  bool          // deliver live output as events of the job
	Recent  bool          // after a broken connection, follow a command's output as WatchOptions.Recent does
	// OnScreen says that live output goes to a terminal. A reader that stays with one event for about 45 s then
	// counts as gone, as below a frozen ssh session, and the machines no longer wait for it.
	OnScreen bool

	// Where is a CEL condition over facts, labels, groups and name (package where). Only the target's machines
	// that match it count. Empty: no condition.
	Where string
	// Narrow restricts the target to the names in Among, which need not be sorted. An unknown name in
	// Among is reported if the target covers it, even by a glob.
	Narrow bool
	Among  []string
	// Rerun restricts the target to the machines on which a closed job did not run, or failed. It is the job's id, or
	// a unique prefix or suffix. Empty: no restriction.
	Rerun string
	// IncludeUnknown lets Rerun keep the machines that may have run that job. Otherwise a change leaves them out, and
	// the function of Conn.OnNotice gets their names.
	IncludeUnknown bool
	// Repeat lets Rerun keep the machines on which only the health check failed or was not made. Otherwise a change
	// leaves them out, and is sent only if they pass that check now.
	Repeat bool
	// IsOtherWork says that the order does not repeat the call of Rerun's job, but repairs or examines its machines.
	IsOtherWork bool
	// Continues is the job whose call the order repeats, so that a further rerun of that job leaves out the machines
	// on which this order succeeds. Zero: the job of Rerun, if any.
	Continues call.JobID
	// Connected leaves out the machines that are offline, also those that the target names.
	Connected bool
	// Sample picks some of the machines that pass the filters above. The zero value picks all.
	Sample Sample

	// Direct limits the target to the overlord's own machines, as --delegate=false does. Delegate includes the machines
	// below sub-overlords, as --delegate does. With neither, Conn.DecideReach chooses. A schedule ignores both.
	Direct, Delegate bool
	// MapFile is a local map file (dominion map build --map FILE) to route by. It is read for each order
	// and sent with it. It implies Delegate. Empty: the overlord finds the routes.
	MapFile string
	// OnResolve receives the resolved target before anything is signed. If it is nil, the function of Conn.OnNotice
	// gets a message about the machines that an order leaves out.
	OnResolve func(Resolved)

	// Wait is how long the order waits for offline machines to come back, at most call.MaxLife. Then it
	// expires. Zero: offline machines are unreachable at once, and the order expires after OrderLife.
	Wait time.Duration
	// Rollout divides the machines into stages (package rollout); the zero value calls all at once. It
	// cannot be combined with Wait. An order with stages expires after rollout.Life, or at its NotAfter.
	Rollout rollout.Rules
	// Reconnect is how long a job retries a broken connection without progress. Zero means
	// DefaultReconnect; a negative value disables retries.
	Reconnect time.Duration

	// Force lets a change go ahead despite a likely mistake, such as the exclusion of a name that no machine has.
	// Without it, nothing is sent, and the error has the code Invalid.
	Force bool
	// Confirmed is the number of machines that the user confirmed; zero: the user was not asked. If it
	// differs from the target's count, nothing is sent, and the error has the code Unconfirmed.
	Confirmed int
	// Confirm supplies that number if the overlord's guard requires it and Confirmed is zero. If Confirm
	// is nil, such an order is refused with the code Unconfirmed, unless Limit is set or the target is the full name of
	// one machine.
	Confirm func(context.Context, Guarded) (int, error)
	// ConfirmRenewal gets all that SignSchedule would sign for an operator of a roster, secrets included, and returns
	// nil to agree. isOutdated reports whether this computer has replaced or stopped that version. If ConfirmRenewal is
	// nil, any version but the last that this computer has signed is refused with the code Unconfirmed.
	ConfirmRenewal func(ctx context.Context, description string, isOutdated bool) error

	// Comment appears with the order in jobs and logs; at most call.MaxComment bytes.
	Comment string
	// Private keeps the arguments out of jobs and logs. Only their digest stays.
	Private bool
	// At is when the order starts, at most call.MaxAhead from now; zero: at once. Machines that are
	// offline then may start it within Wait, or within OrderLife.
	At time.Time
	// DuringMaintenance includes the machines in maintenance in an order that changes something. It is implied for
	// user.lock, user.key_remove, and user.remove without home.
	DuringMaintenance bool
	// Approval matters only if a roster wants a second person.
	Approval Approval
}

// checkNotes checks Comment, At and Rollout.NotAfter.
func (o *Options) checkNotes() error {
	switch ahead := time.Until(o.At); {
	case len(o.Comment) > call.MaxComment || !utf8.ValidString(o.Comment):
		return call.Errorf(call.Invalid, "the comment must be valid UTF-8 and at most %d bytes long", call.MaxComment)
	case ahead > call.MaxAhead:
		return call.Errorf(call.Invalid, "the start time %s is too far ahead; the limit is 6 days",
			o.At.Format(time.DateTime))
	case ahead+o.Wait > call.MaxLife:
		return call.Errorf(call.Invalid, "the start time plus the wait is more than 7 days ahead; choose an earlier "+
			"start or a shorter wait")
	}
	return o.checkNotAfter(time.Now())
}

// checkNotAfter refuses a rollout of which no stage could begin.
func (o *Options) checkNotAfter(now time.Time) error {
	switch limit := phrase.LocalStamp(o.Rollout.NotAfter); {
	case o.Rollout.IsOverdue(now):
		return call.Errorf(call.Invalid, "--not-after %s has passed; nothing was sent", limit)
	case o.Rollout.IsOverdue(o.At):
		return call.Errorf(call.Invalid, "--not-after %s is not after the start, %s", limit, phrase.LocalStamp(o.At))
	}
	return nil
}

// newCallRequest returns a request with the fields that the options alone determine.
func (o *Options) newCallRequest() *apipb.CallRequest {
	return &apipb.CallRequest{
		Stream: o.Stream, Wait: o.Wait > 0, Delegate: o.Delegate, Comment: o.Comment,
		DuringMaintenance: o.DuringMaintenance, LargeOutput: o.Stream,
	}
}

// times returns the interval in which an order may start.
func (o *Options) times(now time.Time, cert []byte) (start, expiry time.Time, err error) {
	if err := o.checkNotAfter(now); err != nil { // A confirmation may have taken long.
		return start, expiry, err
	}

	start, life := now, OrderLife
	if at := o.At.Truncate(time.Millisecond); at.After(now) {
		start = at
	}
	switch {
	case o.Wait > 0:
		life = max(o.Wait, time.Millisecond)
	case o.Rollout.On():
		life = min(rollout.Life, call.MaxLife-start.Sub(now))
		if leaf, _ := x509.ParseCertificate(cert); pki.IsSignOn(leaf) { // Its stages cannot outlast the login.
			life = min(life, max(leaf.NotAfter.Sub(start), time.Second))
		}
	}
	if expiry = start.Add(life); o.Wait > 0 || start.After(now) {
		err = checkCertLasts(cert, expiry)
	}
	return start, expiry, err
}

// JobInfo is the overlord's summary of a job.
type JobInfo struct {
	ID        call.JobID
	Operator  string
	Login     string // Login is the account from which root gave the order, as with sudo. It is empty in a list.
	Method    string
	Target    string // as the operator wrote it; in a list its first 1,000 characters
	Names     string // folded; the order's machines; empty in a list
	Unknown   string // folded; the target's unknown names; empty in a list
	LeftOut   string // folded; the machines that a maintenance has kept out of the order; empty in a list
	Created   time.Time
	Expires   time.Time // no call starts after it
	Closed    time.Time // zero: it is open
	Cancelled time.Time // zero: it was not withdrawn
	Counts    call.Counts
	Reason    string        // as in Closed
	Timeout   time.Duration // of each call; zero: none
	Wait      bool          // offline machines get the order when they come back
	Waiting   string        // folded; at most 64 machines still awaited, while it is open
	Dropped   bool          // its outputs were removed to free space, or redacted
	Bare      bool          // its arguments were {}
	Record    uint64        // index of its audit record
	Delegate  bool          // it is routed by the map
	Rollout   *Rollout      // nil: it has no stages; nil in a list
	// Checks has the machines of a rollout whose result is a success, but which have failed the health check before the
	// next stage, or did not get it. It is nil in a list.
	Checks  []*Group
	Line    string // the order as readable text, secrets masked; empty if not kept
	Comment string
	Digest  string    // of salt and arguments, in hex
	Late    int       // results that arrived after the job gave up on their machines
	Starts  time.Time // zero: at once
	Held    string    // folded; machines that get the order only at Starts; empty in a list

	DuringMaintenance bool // It is as in Options, and false in a list.

	// ClosedBeforeRestore reports whether the overlord was restored since the job closed, and may have lost a rerun.
	ClosedBeforeRestore bool

	Reruns []string // Reruns has the ids of the later jobs that have repeated its call. It is empty in a list.

	Notes *apipb.JobNotes // Notes has what calls wait for, and the warnings of results. It may be nil.

	// Outcome is the job's outcome on one machine: ok, failed, unreachable, skipped, pending or unknown. It is set only
	// in a list whose search names a single machine.
	Outcome string
}

// Open reports whether the job is still open.
func (i *JobInfo) Open() bool { return i.Closed.IsZero() }

func jobInfoOf(j *apipb.Job) (JobInfo, error) {
	id, err := call.ParseJobID(j.GetJob())
	if err != nil {
		return JobInfo{}, call.Errorf(call.Internal, "the overlord sent a job that cannot be read: %v", err)
	}
	var checks []*Group
	for _, m := range j.GetChecks() {
		g, err := groupOf(m)
		if err != nil {
			return JobInfo{}, err
		}
		checks = append(checks, g)
	}
	return JobInfo{
		ID: id, Operator: j.GetOperator(), Method: j.GetMethod(), Record: j.GetRecord(),
		Names: j.GetNames(), Unknown: j.GetUnknown(), Waiting: j.GetWaiting(), Held: j.GetHeld(), LeftOut: j.GetLeftOut(),
		Created: timeOf(j.GetCreatedMs()), Starts: timeOf(j.GetStartsMs()), Expires: timeOf(j.GetExpiresMs()),
		Closed: timeOf(j.GetClosedMs()), Cancelled: timeOf(j.GetCancelledMs()), Reason: j.GetReason(),
		Counts: countsOf(j.GetCounts()), Late: int(j.GetLate()), Dropped: j.GetDropped(), Notes: j.GetNotes(),
		Line: j.GetLine(), Digest: hex.EncodeToString(j.GetArgsDigest()), Bare: j.GetBare(),
		Target: j.GetTarget(), Comment: j.GetComment(), Delegate: j.GetDelegate(), Rollout: rolloutOf(j.GetRollout()),
		Timeout: time.Duration(j.GetTimeoutMs()) * time.Millisecond, Wait: j.GetWait(), Outcome: j.GetOutcome(),
		Reruns: j.GetReruns(), Checks: checks, Login: j.GetLogin(),
		DuringMaintenance: j.GetDuringMaintenance(), ClosedBeforeRestore: j.GetClosedBeforeRestore(),
	}, nil
}
