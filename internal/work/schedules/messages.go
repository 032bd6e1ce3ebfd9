package schedules

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// Limits of the messages.
const (
	MaxPage   = 384 << 10 // Documents or outputs are added to one message up to so many bytes.
	MaxOutput = 256 << 10 // It counts the bytes of one run's output.
	MaxRuns   = 4096      // A Report has at most so many.
	RunSize   = 200       // A run needs about so many bytes beside its texts.
)

// Offer tells a machine or a sub-overlord all schedules that it may have. It drops the others.
type Offer struct {
	Grants []Grant `json:"grants"`
	// Finish and Cancel name schedules that have ended. Their running steps go on, or end as after a cancellation.
	// Of any other schedule that is dropped, no step follows.
	Finish []string `json:"finish,omitempty"`
	Cancel []string `json:"cancel,omitempty"`
	Halt   []string `json:"halt,omitempty"` // Of these, the running step is ended too.
	// Machines are those that the sender has judged, folded. A sub-overlord gives no others a schedule.
	Machines  string    `json:"machines,omitempty"`
	Rests     []Rest    `json:"rests,omitempty"`
	Documents []Signed  `json:"documents,omitempty"` // The last Receipt has asked for them.
	Now       time.Time `json:"now"`
	Sure      bool      `json:"sure"` // The sender does not doubt its clock.

	Stops []Stop `json:"stops,omitempty"` // Stops come before Finish and Cancel.
	Used  []Used `json:"used,omitempty"`
	// IsPartial says that the offer only takes away. The peer keeps the schedules and rests that it does not name.
	IsPartial bool `json:"partial,omitempty"`
	// Inquiry makes the call a question that changes nothing.
	Inquiry *Inquiry `json:"inquiry,omitempty"`

	// Planned has the maintenances that have yet to begin.
	Planned []Rest `json:"planned,omitempty"`
}

// Withdraws reports whether the offer says what becomes of a schedule's runs.
func (o *Offer) Withdraws(id string) bool {
	_, hasStop := o.FindStop(id)
	return hasStop || slices.Contains(o.Finish, id) || slices.Contains(o.Cancel, id) || slices.Contains(o.Halt, id)
}

// FindStop returns a Stop of a schedule, and prefers a final one.
func (o *Offer) FindStop(id string) (stop Stop, found bool) {
	for _, s := range o.Stops {
		if s.ID == id && !stop.IsFinal {
			stop, found = s, true
		}
	}
	return stop, found
}

// Stop lets the running step of a withdrawn schedule finish. Only the steps with always follow.
type Stop struct {
	ID       string `json:"id"`
	Machines string `json:"machines,omitempty"` // Machines is folded. Empty means all of the peer.
	Why      string `json:"why,omitempty"`
	IsFinal  bool   `json:"final,omitempty"` // IsFinal says that no step follows.
}

// AnyName is the name in a Used that tells of a past maintenance.
const AnyName = ""

// Used tells machines which slots of any version of a schedule must not start.
type Used struct {
	Name     string `json:"name"`
	Machines string `json:"machines"` // Machines is folded.
	Marks
}

// Marks are times in Unix milliseconds. Zero means none.
type Marks struct {
	Slot     int64 `json:"slot_ms,omitempty"`     // Slot is the last one that the machine has begun or reported.
	Finished int64 `json:"finished_ms,omitempty"` // Finished is the last slot that it has run to its end.
	Skipped  int64 `json:"skipped_ms,omitempty"`  // Skipped is the end of a time in which it had to start none.
}

// Merge returns the later of each time.
func (m Marks) Merge(other Marks) Marks {
	return Marks{max(m.Slot, other.Slot), max(m.Finished, other.Finished), max(m.Skipped, other.Skipped)}
}

// Grant allows one schedule.
type Grant struct {
	ID     string `json:"id"`
	Lease  []byte `json:"lease"`
	Denied string `json:"denied,omitempty"` // These machines of a sub-overlord must not have it. They are folded.
	// GuardJudged reports whether the sender and all overlords above it judge the further rights of a guarded change.
	GuardJudged bool `json:"guard_judged,omitempty"`
}

// Rest is a maintenance.
type Rest struct {
	Machines string    `json:"machines"`      // They are folded.
	From     time.Time `json:"from,omitzero"` // From is set only in Offer.Planned.
	Until    time.Time `json:"until"`
}

// UniteRests returns old, followed by those of more that it lacks.
func UniteRests(old, more []Rest) []Rest {
	isKnown := func(r Rest) bool {
		return slices.ContainsFunc(old, func(other Rest) bool {
			return other.Machines == r.Machines && other.From.Equal(r.From) && other.Until.Equal(r.Until)
		})
	}
	return slices.Concat(old, slices.DeleteFunc(slices.Clone(more), isKnown))
}

// Receipt answers an Offer. All names are folded.
type Receipt struct {
	Lacks  []string `json:"lacks,omitempty"` // The next offer should have these documents.
	Unable []Excuse `json:"unable,omitempty"`
	// Holdings is the whole answer to an Inquiry.
	Holdings Holdings `json:"holdings,omitzero"`

	// Only a sub-overlord sets the following fields.
	Machines string            `json:"machines,omitempty"` // These are all machines below it.
	Resting  string            `json:"resting,omitempty"`  // These are in its own maintenance.
	MayRun   map[string]string `json:"may_run,omitempty"`  // These have not confirmed that they dropped a schedule.
	// Unconfirmed is MayRun for the schedules that the sub-overlord has lost in a restore.
	Unconfirmed string   `json:"unconfirmed,omitempty"`
	Renames     []Rename `json:"renames,omitempty"` // Renames are the newest renames below it.
}

// Excuse says why some machines do not run a schedule.
type Excuse struct {
	ID       string `json:"id,omitempty"` // Empty means all schedules.
	Machines string `json:"machines"`
	Why      string `json:"why"`

	// Cause is neither sent nor stored, so the receiver derives it from Why.
	Cause Cause `json:"-"`
}

// Cause is the kind of an Excuse.
type Cause int

// The causes.
const (
	CauseOther         Cause = iota
	CauseRoster              // The roster refuses the schedule.
	CauseRosterWithFix       // The roster refuses it, and a sub-overlord has added the fix to the sentence.
)

// Report brings results up the tree.
type Report struct {
	Runs  []Run `json:"runs,omitempty"`
	Begun []Run `json:"begun,omitempty"` // Begun are runs that have no result yet.
	// Stale asks for a new Offer, because the last Receipt no longer holds or the clock is in doubt.
	Stale bool `json:"stale,omitempty"`
}

// InMaintenance is the detail of a run that was skipped for a maintenance.
const InMaintenance = errtext.WasInMaintenance

// Run is the result of one slot on one machine. The code call.Stopped means that it was skipped for a maintenance.
// Slots are whole seconds. A sub-overlord adds n milliseconds to mark the nth repetition of a run.
type Run struct {
	Schedule string    `json:"schedule"`
	Slot     time.Time `json:"slot"`
	Machine  string    `json:"machine"`
	Code     call.Code `json:"code"`
	Detail   string    `json:"detail,omitempty"`
	Output   []byte    `json:"output,omitempty"`
	TookUs   uint64    `json:"took_us,omitempty"`
	// Sum is the SHA-256 of an output of Cut bytes that had no room.
	Sum     []byte `json:"sum,omitempty"`
	Cut     uint64 `json:"cut,omitempty"`
	Changed bool   `json:"changed,omitempty"`
	Began   int64  `json:"began_ns,omitempty"` // Began is in Unix nanoseconds, and tells two runs of a slot apart.
}

// DropOutput keeps only the digest of the output.
func (r *Run) DropOutput() {
	if len(r.Output) > 0 {
		sum := sha256.Sum256(r.Output)
		r.Output, r.Sum, r.Cut = nil, sum[:], uint64(len(r.Output))
	}
}

// Size bounds the run's share of a Report, apart from the third that base64 adds.
func (r *Run) Size() int { return RunSize + len(r.Machine) + 6*len(r.Detail) + len(r.Output) }

// ParseReport reads the report of an untrusted peer. The error has the code Invalid.
func ParseReport(raw []byte) (report Report, err error) {
	if err := json.Unmarshal(raw, &report); err != nil || max(len(report.Runs), len(report.Begun)) > MaxRuns {
		return Report{}, call.Errorf(call.Invalid, "the report cannot be read, or has more than %d runs", MaxRuns)
	}
	for i, r := range report.Begun {
		report.Begun[i] = Run{Schedule: r.Schedule, Slot: r.Slot.Truncate(time.Second), Machine: r.Machine, Began: r.Began}
	}
	if err := cmp.Or(boundRuns(report.Runs), boundRuns(report.Begun)); err != nil {
		return Report{}, err
	}
	return report, nil
}

func boundRuns(runs []Run) error {
	for i := range runs {
		r := &runs[i]
		id, err := hex.DecodeString(r.Schedule)
		name, _ := call.ParseName(r.Machine)
		if err != nil || len(id) != sha256.Size || name == "" || r.Slot.Unix() <= 0 || r.Slot.Year() > 9000 ||
			len(r.Sum) != 0 && len(r.Sum) != sha256.Size {
			return call.Errorf(call.Invalid, "run %d of the report is malformed", i)
		}
		r.Machine, r.Detail = name, truncate.Line(r.Detail, module.MaxDetail/2)
		r.Cut, r.TookUs = min(r.Cut, module.MaxOutput), min(r.TookUs, uint64(MaxLife.Microseconds()))
		if len(r.Output) > MaxOutput || !json.Valid(r.Output) {
			r.DropOutput()
		}
	}
	return nil
}
