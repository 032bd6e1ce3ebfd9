package scheduler

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
)

// entry is one signed version of a schedule. An entry of a published plan never changes.
type entry struct {
	*schedules.Opened
	state
	placement
	*shared

	signed  schedules.Signed
	lease   schedules.Lease
	list    *steps.List // list is nil once the steps are no longer kept.
	methods *methods.Catalogue
	pauses  int // pauses counts the commands to pause it, so that a resume which waits lifts no later one.
}

// shared is what all copies of an entry have in common. No plan depends on it.
type shared struct {
	book       atomic.Pointer[book]
	comparison atomic.Pointer[comparison]   // comparison is the last result of compareTargets.
	window     atomic.Pointer[closedWindow] // window caches the answer of findClosedWindow, and may be nil.
	lacksLogin atomic.Bool                  // lacksLogin reports whether the signer had no valid login at the last look.

	// Keeper.writing guards the following fields.
	checkedAt time.Time        // checkedAt is when the signer was last looked up without a new lease.
	newest    map[string]int64 // newest has the Unix time of the slot that decides each machine's event.
}

func newShared(b book) *shared {
	s := &shared{newest: make(map[string]int64)}
	s.book.Store(&b)
	s.comparison.Store(new(comparison))
	return s
}

// state is the stored part of an entry. Its names are folded.
type state struct {
	controls
	State   string        `json:"state"`
	Since   time.Time     `json:"since"`
	SetAt   time.Time     `json:"set_at,omitzero"`  // This overlord got the schedule then.
	Restore time.Time     `json:"restore,omitzero"` // The last restore before its signing ended then.
	Lease   []byte        `json:"lease"`
	Comment string        `json:"comment,omitempty"`
	Line    string        `json:"line"`
	Lines   []string      `json:"lines"`
	Rights  []string      `json:"rights"`
	Timeout time.Duration `json:"timeout_ns"`
	DryRun  bool          `json:"dry_run,omitempty"`
	Halted  bool          `json:"halted,omitempty"` // Its signer was removed.

	Kept *keptSteps `json:"kept_steps,omitempty"`
	// ReplacedIn is the state that a new signature has ended, if that was revoked or restored.
	ReplacedIn string `json:"replaced_in,omitempty"`

	// Departed has the signed machines that no longer match the typed target. The schedule is paused on them.
	Departed string `json:"departed,omitempty"`

	// Cleared are the machines on which the rights have allowed it at some time during the present hold.
	Cleared string `json:"cleared,omitempty"`

	IsReturned   bool `json:"returned,omitempty"`   // IsReturned reports whether a peer brought it back after a restore.
	IsOverlooked bool `json:"overlooked,omitempty"` // IsOverlooked reports whether it had a successor by then.

	// Each plan sets Cleared and the following fields, and the next one reads them.
	Machines    string    `json:"machines,omitempty"` // These run it.
	MayRun      string    `json:"may_run,omitempty"`  // These did, and have not confirmed the end.
	MayRunUntil time.Time `json:"may_run_until,omitzero"`
	strayedAt   time.Time // strayedAt is when a machine was last added to MayRun.
}

// keptSteps are those of a version that nobody can sign again, while one of its runs may go on.
type keptSteps struct {
	Args []byte `json:"args"`
	Salt []byte `json:"salt"`
}

func (k *Keeper) newEntry(signed schedules.Signed) (*entry, *steps.Plan, error) {
	doc, err := signed.Open(k.Trust)
	if err != nil {
		return nil, nil, call.Errorf(call.Invalid, "%v", err)
	}
	return k.buildEntry(doc, signed)
}

func (k *Keeper) buildEntry(doc *schedules.Opened, signed schedules.Signed) (*entry, *steps.Plan, error) {
	list, err := steps.Parse(signed.Args)
	if err != nil {
		return nil, nil, err
	}
	p, now := steps.NewPlan(list, k.Methods.Versions), time.Now()
	e := &entry{Opened: doc, signed: signed, list: list, methods: k.Methods, state: state{
		State: active, Since: now, SetAt: now, Restore: k.Storage.RestoredAt(),
		Line: p.Line(signed.Salt), Rights: policy.ListMethods(p.Calls()), Timeout: p.Timeout, DryRun: p.DryRun,
	}}
	e.shared = newShared(book{Cursor: now.Add(confirmTime)})
	for i := range p.Steps {
		e.Lines = append(e.Lines, p.StepLine(i, signed.Salt))
	}
	return e, p, nil
}

// findSteps returns the steps as they were signed, if they are still kept.
func (e *entry) findSteps() *keptSteps {
	return cmp.Or(e.Kept, &keptSteps{e.signed.Args, e.signed.Salt})
}

// readSteps returns the steps with their salt, or nil if they are no longer kept.
func (e *entry) readSteps() (_ *steps.Plan, salt []byte) {
	if e.list == nil {
		return nil, nil
	}
	return steps.NewPlan(e.list, e.methods.Versions), e.findSteps().Salt
}

// listCalls returns the steps as a policy sees them.
func (e *entry) listCalls() []policy.Call {
	if plan, _ := e.readSteps(); plan != nil {
		return plan.Calls()
	}
	return policy.CallsOf(e.Rights...)
}

// describeSetting has no arguments, since audit redact reaches only the records of runs.
func (e *entry) describeSetting(actor string) *auditpb.Record {
	detail := fmt.Sprintf("%.1000s on %.1000s, %s, until %s; signed by %s; id %.12s", strings.Join(e.Rights, ", "),
		e.DescribeTarget(), e.DescribeTimes(), phrase.StampOf(&e.Until), e.Signer.Identity, e.ID)
	return &auditpb.Record{
		Actor: actor, Action: "schedule.set", Subject: "schedule/" + e.Name, Detail: detail,
		Statement: []byte(encode(e.signed.WithoutSteps())),
	}
}

// signedAt returns when the overlord got the schedule. Older stores lack that.
func (e *entry) signedAt() time.Time {
	if e.SetAt.IsZero() {
		return e.From
	}
	return e.SetAt
}

func (e *entry) setLease(root *x509.Certificate, lease []byte) {
	e.Lease, e.lease = lease, schedules.OpenLease(root, e.ID, lease)
}
