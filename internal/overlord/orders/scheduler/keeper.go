// Package scheduler keeps the schedules that operators sign, offers them to the machines, and makes jobs of their
// results. It starts no run. DESIGN.md beside it says when a run starts, and has the invariants.
package scheduler

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/api/auditpb"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/wire/session"
)

// Keeper serves dominion.v1.ScheduleService. It joins the versions, the plan and the ledger.
type Keeper struct {
	*core.Core
	Parts

	judge  *recheck.Judge
	sender *delivery.Sender
	peers  *peers
	ledger *ledger

	mayOffer   atomic.Bool           // mayOffer is false until the schedules are reviewed after a start.
	arriving   atomic.Pointer[entry] // arriving is the version that is being stored, or nil.
	notices    atomic.Pointer[noticeList]
	toldParent atomic.Pointer[toldReceipt] // toldParent is nil until the parent has made this process an offer.
	inquired   map[*session.Session]bool   // inquired has the sessions whose inquiry is over. It belongs to the sender.
	nextReport time.Time                   // nextReport belongs to the caller of Forward.

	// writing is held while the schedules' rows are written, so a stop never waits for it. It comes before mu.
	writing *semaphore.Weighted
	written written
	pruned  time.Time

	// mu is held to replace the plan, and never across the store or the network.
	mu        sync.Mutex
	plan      atomic.Pointer[plan]
	unaudited []*auditpb.Record // unaudited has the records of the changes that are in force, but not stored yet.
}

// Parts are the components that a Keeper needs. All are required.
type Parts struct {
	Access   *access.Control
	Events   *eventstore.Keeper
	Methods  *methods.Catalogue
	Routes   *routes.Router
	Cleanups *cleanups.Keeper
}

// New returns a Keeper. Load reads its state.
func New(co *core.Core, parts Parts) *Keeper {
	k := &Keeper{Core: co, Parts: parts, judge: recheck.New(parts.Access), peers: newPeers(co)}
	k.writing = semaphore.NewWeighted(1)
	k.inquired = make(map[*session.Session]bool)
	k.plan.Store(new(plan))
	k.ledger, k.sender = newLedger(k), k.newSender()
	return k
}

// readPlan returns the plan, and first makes a new one if its view is out of date.
func (k *Keeper) readPlan() *plan {
	k.mu.Lock()
	defer k.mu.Unlock()

	p, now := k.plan.Load(), k.judge.Now().ForParent()
	hasTimeChanged := func(e *entry) bool { return e.work != nil && now.HasTimeChanged(e.work) }
	isSameView := p.View == now.View && p.news == k.peers.countNews() && slices.Equal(p.ownRenames, k.Storage.Renames())
	if isSameView && !slices.ContainsFunc(p.entries, hasTimeChanged) {
		return p
	}
	return k.publishPlanLocked(p.versions)
}

func (k *Keeper) publishPlanLocked(v versions) *plan {
	now := k.judge.Now().ForParent() // Only the top has schedules of its own.
	p := makePlan(v, view{
		Moment: now, hearsay: k.peers.copyHearsay(), claims: k.Directory.ReadClaims(now.Directory),
		isTop: k.Parent == nil, ownRenames: k.Storage.Renames(),
	})
	p.number = k.plan.Load().number + 1
	k.plan.Store(p)
	return p
}

func (k *Keeper) newDraft(p *plan) *draft {
	return &draft{Core: k.Core, versions: p.copyEntries(), isInRun: k.ledger.isInRun}
}

// change puts an edit of the versions in force at once. The next save stores it.
func (k *Keeper) change(edit func(*draft)) {
	k.mu.Lock()
	defer k.mu.Unlock()

	p := k.plan.Load()
	d := k.newDraft(p)
	edit(d)
	k.unaudited = append(k.unaudited, d.records...)
	if !reflect.DeepEqual(d.versions, p.versions) {
		k.publishPlanLocked(d.versions)
	}
}

// grant stores an edit before it puts it in force. The caller holds k.writing. A stop may come during the write, so
// edit runs again on the newest versions. If it refuses them, it must not have changed the draft.
func (k *Keeper) grant(ctx context.Context, edit func(*draft) error) (err error) {
	ctx = context.WithoutCancel(ctx) // Memory must learn the outcome.
	if err := k.write(ctx, edit); err != nil {
		return err
	}

	k.change(func(d *draft) {
		err = edit(d)
		d.records = nil
	})
	if err != nil {
		k.saveStops()
	}
	return err
}

// Tend does the work of one second.
func (k *Keeper) Tend(ctx context.Context) error {
	if err := k.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.writing.Release(1)

	err := k.reviewVersions(ctx)
	k.mayOffer.Store(true)
	k.confirmStops()
	if !k.plan.Load().isFromBackup {
		err = errors.Join(err, k.ledger.settle(ctx), k.pruneUsed(ctx))
	}

	k.ledger.publishMetrics()
	k.publishNotices()
	return errors.Join(err, k.save(k.withAuditAccess(ctx)))
}
