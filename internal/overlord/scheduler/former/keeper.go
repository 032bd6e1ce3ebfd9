// Package former keeps the schedules that operators sign, offers them to the machines, and makes jobs of their
// results. It starts no run. internal/work/steps/DESIGN.md has the invariants.
package former

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/access"
	"dominion/internal/overlord/cleanups"
	"dominion/internal/overlord/core"
	"dominion/internal/overlord/delivery"
	"dominion/internal/overlord/events"
	"dominion/internal/overlord/judge"
	"dominion/internal/overlord/methods"
	"dominion/internal/overlord/routes"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
	"dominion/internal/work/schedules"
	"dominion/internal/work/steps"
	"dominion/target"
)

// The states of a schedule. Only an active one is offered.
const (
	active    = "active"
	paused    = schedules.Paused
	lapsed    = "lapsed" // Its lease has ended. It is active again with a new one.
	revoked   = "revoked"
	restored  = "restored"
	ended     = "ended"
	stopped   = "stopped"
	replaced  = "replaced"
	withdrawn = "withdrawn" // The parent offers it no more.
)

// metaTree holds what the parent and the sub-overlords said last.
var metaTree = meta.NewKey[tree]("schedule_tree", meta.JSON, meta.Warn)

// Keeper serves dominion.v1.ScheduleService.
type Keeper struct {
	*core.Core
	Parts
	// ListProtected returns the sorted machines that may have a roster. It is required once there is one.
	ListProtected func(context.Context) []string
	// AdmitApproval refuses evidence whose approvals no longer count. It may be nil.
	AdmitApproval func(e *roster.Evidence, signed, removed time.Time) error

	judge  *judge.Judge
	sender *delivery.Sender

	arrived atomic.Bool  // The store may have unseen runs.
	waiting atomic.Int64 // It estimates the bytes of the runs in the store.
	notices atomic.Pointer[[]*apipb.Notice]
	metrics atomic.Pointer[map[string]*measured] // The key is the name of a schedule.

	mu         sync.Mutex
	entries    []*entry // They are sorted by name, and then by serial.
	unreadable int      // So many stored schedules could not be loaded.
	tree       tree
	treeDirty  bool
	grounds    grounds             // The last plan was made on these.
	version    int                 // It grows with each plan.
	via        map[string]string   // It has the peer of each machine.
	below      map[string][]string // It has the sorted machines of each sub-overlord.
	// These sorted machines may have schedules: the parent has judged them, if there is one.
	judged      []string
	accepted    map[string]int        // accepted has the version of the last plan that each peer has confirmed.
	mayOffer    bool                  // mayOffer is false until the schedules are reviewed after a start.
	problems    map[problemKey]string // It has the value of each open event.
	toldParent  schedules.Receipt
	toldVersion int // That receipt holds for this plan.

	hasHeardParent bool // hasHeardParent reports whether this process has had an offer.
	isCurrent      bool // isCurrent reports whether it has had a complete one, with all documents.
	greeted        map[*session.Session]greeting
	outdated       map[string]bool // outdated has the peers of version 0.3.0.
	holders        holders

	reported    usedTable // reported caches the marks of the histories.
	skips       usedTable // skips has the end of each maintenance and withdrawal, which may be in the future.
	usedAbove   usedTable // usedAbove is from the parent's offer.
	formerNames map[string][]schedules.Rename
	pruned      time.Time
	unfinished  map[problemKey]unfinishedRun
	begun       map[problemKey]begunRun // begun has each machine's last run, while that lacks its result.

	nextReport time.Time // The caller of Forward owns it.
}

// Parts are the components that a Keeper needs. All are required.
type Parts struct {
	Access  *access.Control
	Events  *events.Keeper
	Methods *methods.Catalogue
	Routes  *routes.Router
	// Cleanups gets the results of runs. It may be nil.
	Cleanups *cleanups.Keeper
}

// tree holds the last words of the neighbours, which count while they are away, and what outlasts versions.
type tree struct {
	Receipts map[string]schedules.Receipt `json:"receipts"` // Empty ones are left out.
	Offer    schedules.Offer              `json:"offer"`    // It is the parent's.

	Skips    []schedules.Used `json:"skips,omitempty"`    // Skips is the stored form of Keeper.skips.
	Outdated string           `json:"outdated,omitempty"` // Outdated is the stored form of Keeper.outdated.
	// Deferred has the failures that wait for the end of a maintenance, by "SCHEDULE MACHINE".
	Deferred map[string]failure `json:"deferred,omitempty"`
}

// entry is one version of a schedule.
type entry struct {
	work *judge.Work // The last plan has judged it.
	*schedules.Opened
	state
	signed schedules.Signed
	dirty  bool // The state has changed since it was stored.

	lease           schedules.Lease
	strayedAt       time.Time           // A machine was last added to MayRun then.
	renewAt         time.Time           // The next attempt to renew the lease is due then.
	allowed, denied []string            // They are sorted, and together all machines of the target.
	unable          map[string][]string // It has the machines that do not run the schedule, by the reason.
	cloned          []string            // cloned are the sorted machines that are denied only because they are cloned.
	pausedOn        []string            // pausedOn are the sorted machines that would be allowed if it were not paused.
	comparison      comparison          // comparison is the last result of compareTargets.
	refusals        []judge.Refusal
	list            *steps.List      // list caches the steps for findPlan.
	isBlocked       bool             // isBlocked reports whether the roster stops it on all its machines.
	window          closedWindow     // window caches the answer of findClosedWindowLocked.
	newest          map[string]int64 // It has the Unix time of the slot that decides each machine's event.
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

	// Cleared are the machines on which the rights have allowed it at some time during the present hold.
	Cleared string `json:"cleared,omitempty"`

	IsReturned   bool `json:"returned,omitempty"`   // IsReturned reports whether a peer brought it back after a restore.
	IsOverlooked bool `json:"overlooked,omitempty"` // IsOverlooked reports whether it had a successor by then.

	Machines    string    `json:"machines,omitempty"` // These run it.
	MayRun      string    `json:"may_run,omitempty"`  // These did, and have not confirmed the end.
	MayRunUntil time.Time `json:"may_run_until,omitzero"`

	Cursor  time.Time `json:"cursor"` // Each slot up to this time has a run.
	Open    []*run    `json:"open,omitempty"`
	Closed  []summary `json:"closed,omitempty"`  // The newest is last.
	Missing string    `json:"missing,omitempty"` // These have missed the last run.
	Missed  int       `json:"missed,omitempty"`
}

// New returns a Keeper. Load reads its state.
func New(co *core.Core, parts Parts) *Keeper {
	k := &Keeper{
		Core: co, Parts: parts, judge: judge.New(parts.Access), accepted: make(map[string]int),
		tree:    tree{Receipts: make(map[string]schedules.Receipt), Deferred: make(map[string]failure)},
		holders: holders{asked: make(map[string]bool), strays: make(map[string]map[string]string)},
		greeted: make(map[*session.Session]greeting), outdated: make(map[string]bool),
		reported: make(usedTable), skips: make(usedTable), unfinished: make(map[problemKey]unfinishedRun),
		begun: make(map[problemKey]begunRun),
	}
	k.sender = k.newSender()
	return k
}

// Load reads the stored schedules. It needs the fleet and the map.
func (k *Keeper) Load(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	rows, err := k.Storage.DB.Schedules(ctx)
	if err != nil {
		return err
	}
	for _, row := range rows {
		e := new(entry)
		err := errors.Join(json.Unmarshal(row.Document, &e.signed), json.Unmarshal([]byte(row.State), &e.state))
		if err == nil {
			e.Opened, err = e.signed.Open(k.Trust)
		}
		if err != nil {
			k.unreadable++
			k.Log.Error("stored schedule not used", "id", row.ID, "error", err)
			continue
		}
		k.addLocked(e)
	}
	if stored, found, _ := metaTree.Get(ctx, k.Storage.DB); found { // Otherwise the neighbours say it again.
		k.tree.Offer = stored.Offer
		maps.Copy(k.tree.Receipts, stored.Receipts)
		maps.Copy(k.tree.Deferred, stored.Deferred)
		k.skips, k.usedAbove = unfoldUsed(stored.Skips), unfoldUsed(stored.Offer.Used)
		for _, peer := range unfold(stored.Outdated) {
			k.outdated[peer] = true
		}
	}
	k.arrived.Store(true)
	k.planLocked()
	return errors.Join(k.loadProblemsLocked(ctx), k.loadOpenRunsLocked(ctx), k.loadHistoriesLocked(ctx),
		k.loadPastMaintenanceLocked(ctx))
}

func (k *Keeper) addLocked(e *entry) {
	e.lease = schedules.OpenLease(k.Trust.Root(), e.ID, e.Lease)
	k.entries, e.newest = append(k.entries, e), make(map[string]int64)
	slices.SortFunc(k.entries, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Serial, b.Serial))
	})
	k.replanLocked()
}

// findLocked returns the newest entry that has a word as its name or id, or nil.
func (k *Keeper) findLocked(word string) *entry {
	for _, e := range slices.Backward(k.entries) {
		if e.Name == word || e.ID == word {
			return e
		}
	}
	return nil
}

// Tend does the work of one second.
func (k *Keeper) Tend(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.publishMetricsLocked()
	k.mayOffer = true
	maps.DeleteFunc(k.greeted, func(s *session.Session, _ greeting) bool { return s.Err() != nil })
	if k.Storage.Held() { // The schedules are the backup's, so machines keep their own until root has decided.
		err := k.reviewHeldLocked(ctx)
		k.planLocked()
		k.confirmLocked()
		k.publishNoticesLocked()
		return errors.Join(err, k.saveLocked(store.Urgent(ctx)))
	}

	err := k.reviewLocked(ctx)
	k.planLocked()
	k.confirmLocked()
	if k.Parent == nil {
		err = errors.Join(err, k.settleRunsLocked(ctx), k.closeVoidProblemsLocked(ctx), k.raiseDeferredLocked(ctx))
	}
	k.publishNoticesLocked()
	return errors.Join(err, k.reportUnfinishedLocked(ctx), k.pruneUsedLocked(ctx), k.saveLocked(ctx))
}

// saveAtShutdown stores the changes since the last Tend, such as the machines that a sub-overlord has just named.
func (k *Keeper) saveAtShutdown(ctx context.Context) {
	<-ctx.Done()
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer stop()

	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.saveLocked(store.Urgent(ctx)); err != nil {
		k.Log.Warn("latest state of the schedules not stored", "error", err)
	}
}

func (k *Keeper) saveLocked(ctx context.Context) error {
	dirty := slices.DeleteFunc(slices.Clone(k.entries), func(e *entry) bool { return !e.dirty })
	if len(dirty) == 0 && !k.treeDirty {
		return nil
	}
	if k.treeDirty {
		k.tree.Skips, k.tree.Outdated = k.skips.fold(), fold(slices.Collect(maps.Keys(k.outdated)))
	}
	rows := make(map[string]string)
	for _, e := range dirty {
		rows[e.ID] = encode(e.state)
	}
	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for id, text := range rows {
			err = errors.Join(err, tx.SetScheduleState(ctx, id, text))
		}
		if k.treeDirty {
			err = errors.Join(err, metaTree.Set(ctx, tx, k.tree))
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, e := range dirty {
		e.dirty = false
	}
	k.treeDirty = false
	return nil
}

func (e *entry) row() store.Schedule {
	return store.Schedule{ID: e.ID, Document: []byte(encode(e.signed)), State: encode(e.state)}
}

func encode(v any) string {
	text, _ := json.Marshal(v) // The values hold only texts, numbers and times that JSON has brought.
	return string(text)
}

// unfold returns sorted names, and none for a text that a peer has garbled.
func unfold(folded string) []string {
	names, _ := target.Unfold(folded)
	slices.Sort(names)
	return names
}

func filter(names []string, keep func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !keep(name) })
}
