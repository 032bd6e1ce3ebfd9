package rosterapprovals

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/internal/work/job"
)

// metaRequests holds each apipb.ApprovalRequest, sealed, by its id.
var metaRequests = meta.NewFamily[[]byte]("request/", meta.Base64, meta.Report("ignoring a stored approval request "+
	"that cannot be read"))

const (
	// requestPrefix begins the subject of a request's audit records. Requests are also sealed for this text.
	requestPrefix = "request/"
	// headStart lets an author who waits start her order herself, since only its sender gets live output.
	headStart = 3 * time.Second
)

// requests holds the requests of the last day.
type requests struct {
	forkAt atomic.Int64 // A fork was last reported at this Unix time.
	// created has the CreatedMs of each request by its id, for callers that may hold mu.
	created sync.Map
	hasOpen atomic.Bool // hasOpen reports whether a request was open at the last Tend. Such a one can expire.

	mu       sync.Mutex
	all      map[string]*request
	eventsAt time.Time // The events were up to date then. It is zero after a change.
}

// request is the state of one request. requests.mu guards it.
type request struct {
	id       string
	stored   *apipb.ApprovalRequest // It is replaced, and never changed.
	evidence *roster.Evidence
	schedule string // It is the name of the requested schedule, if any, once the request has been judged.
	changed  time.Time
	awaited  time.Time // Its author has last asked for it then.
	isSaved  bool
	judgedBy *roster.Version
	files    files.Copies // They stay on the disk while it waits.
	planned  time.Time    // Its order has last passed the overlord's checks then.
}

// isOpen reports whether the request may still have an effect through this overlord.
func (r *request) isOpen() bool {
	return r.stored.State == roster.Waiting || r.stored.State == roster.Approved
}

func (k *Keeper) loadRequests(ctx context.Context) error {
	k.requests.all = make(map[string]*request)
	stored, err := metaRequests.All(ctx, k.Storage.DB)
	for _, sealed := range stored {
		m := new(apipb.ApprovalRequest)
		plain, bad := k.Storage.DB.SealKey().Open([]byte(requestPrefix), sealed)
		bad = cmp.Or(bad, proto.Unmarshal(plain, m))
		e, invalid := roster.OpenEvidence(m.Evidence)
		if bad = cmp.Or(bad, invalid); bad != nil {
			k.Log.Error("ignoring a stored approval request that cannot be read", "error", bad)
			continue
		}
		r := &request{id: e.ID(), evidence: e}
		k.useLocked(r, m)
		r.isSaved = true
	}
	return err
}

// PinFiles keeps the files of the stored requests in the cache. Their orders are planned only later.
func (k *Keeper) PinFiles(ctx context.Context) {
	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	for _, r := range k.requests.all {
		if order, err := call.ParseOrder(r.stored.Call.GetOrder()); err == nil { // A closed request has none.
			p := &job.Plan{Order: order}
			p.Args = r.stored.Call.Args
			p.Signed.Cert = r.stored.Call.OperatorCert
			r.files = k.Files.BeginAll(ctx, p).Copies
		}
	}
}

func (k *Keeper) useLocked(r *request, m *apipb.ApprovalRequest) {
	r.stored, r.changed, k.requests.all[r.id], k.requests.eventsAt = m, time.Now(), r, time.Time{}
	k.requests.created.Store(r.id, m.CreatedMs)
	if m.State == roster.Rejected || m.State == roster.Ended {
		k.Access.EndedRequests.Store(r.id, m.Detail)
	}
	if !r.isOpen() {
		r.files.End()
		r.files = nil
	}
}

// saveRequest writes a state, and its audit record unless that is nil.
func (k *Keeper) saveRequest(ctx context.Context, id string, m *apipb.ApprovalRequest, record *auditpb.Record) error {
	plain, err := proto.Marshal(m)
	if err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	sealed := k.Storage.DB.SealKey().Seal([]byte(requestPrefix), plain)
	ctx = context.WithoutCancel(ctx)
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		if record != nil {
			record.Subject, record.Statement = requestPrefix+id, m.Evidence
			_, err = tx.Audit(record)
		}
		return errors.Join(err, metaRequests.At(id).Set(ctx, tx, sealed))
	})
}

// closeLocked drops a request's arguments. It takes effect even if the store fails, and Tend then tries again.
func (k *Keeper) closeLocked(ctx context.Context, r *request, actor, state, detail string) {
	m := withoutWork(r.stored)
	m.State, m.Detail = state, detail
	k.useLocked(r, m)
	var record *auditpb.Record
	if state != roster.Started { // The order has its own.
		record = &auditpb.Record{Actor: actor, Action: "request." + state, Detail: detail}
	}
	r.isSaved = k.saveRequest(store.Urgent(ctx), r.id, m, record) == nil
	if r.evidence.Kind == roster.Right {
		k.Jobs.Review()
	}
}

func withoutWork(m *apipb.ApprovalRequest) *apipb.ApprovalRequest {
	return &apipb.ApprovalRequest{
		Evidence: m.Evidence, Comment: m.Comment, State: m.State, Detail: m.Detail, CreatedMs: m.CreatedMs,
		ExpiresMs: m.ExpiresMs, Job: m.Job, Summary: m.Summary, Approvers: m.Approvers,
	}
}

// listKnown returns the sorted machines of the whole tree.
func (k *Keeper) listKnown() []string { return k.Directory.Now().Names.List() }

// assess sets a request's state, and who may answer it, by a version. It fails if no approval can help.
// If several teams must approve and one has, its other members no longer see the request.
func (k *Keeper) assess(m *apipb.ApprovalRequest, v *roster.Version) (*approval.Request, error) {
	if v == nil {
		return nil, call.Errorf(call.NotFound, "this overlord has no roster; see: dominion roster status")
	}
	opened, err := approval.Open(m, k.Trust)
	if err == nil {
		err = v.CheckAuthor(roster.Claim{Evidence: opened.Evidence})
	}
	if err != nil {
		return nil, err
	}
	var verdict *roster.Verdict
	isOfUse := true
	if opened.Kind == roster.Right {
		if methods, _ := roster.ExpandRight(opened.Evidence, k.Jobs.Methods.Schemas(), nil); methods == nil {
			return nil, errNoMethod(opened.Methods)
		}
		verdict, isOfUse = v.DecideRight(opened.Evidence, k.Jobs.Methods.Schemas(), k.listKnown())
	} else {
		verdict = v.Decide(opened.Evidence, opened.DescribeWork(k.Access.Versions, k.listKnown()))
	}
	switch {
	case !isOfUse:
		return nil, call.Errorf(call.Invalid, "an approval would not give %s any additional rights for these "+
			"methods on these machines; see: dominion roster show", opened.Author)
	case verdict.IsHopeless:
		return nil, verdict.Err()
	}
	given := slices.Sorted(maps.Keys(v.ListApprovals(opened.Evidence)))
	if m.State, m.Detail = roster.Approved, "approved by "+strings.Join(given, ", "); verdict.Denied == nil {
		if given == nil {
			m.Detail = "the roster no longer requires an approval"
		}
		m.Approvers = slices.DeleteFunc(slices.Clone(m.Approvers), func(name string) bool { return !v.Has(name) })
		return opened, nil
	}
	if m.State, m.Detail = roster.Waiting, verdict.Why; given != nil {
		m.Detail += "; so far approved by " + strings.Join(given, ", ")
	}
	m.Approvers = slices.Compact(slices.Sorted(slices.Values(append(given, verdict.Approvers...))))
	return opened, nil
}

// actAsAuthor returns the context of a request by an order's signer.
func (k *Keeper) actAsAuthor(ctx context.Context, m *apipb.ApprovalRequest) context.Context {
	signer, _ := k.Trust.VerifyRaw([][]byte{m.Call.OperatorCert}, time.Time{}) // The plan checks it again.
	return caller.With(ctx, caller.Caller{
		Identity: signer.Identity, Cert: signer.Leaf, Root: k.Keys.RootCert, Rights: k.Access,
	})
}

// planLocked makes the overlord's own checks of a waiting order.
func (k *Keeper) planLocked(ctx context.Context, r *request, m *apipb.ApprovalRequest) (*job.Plan, error) {
	req := proto.CloneOf(m.Call)
	req.Evidence = m.Evidence
	p, err := k.Jobs.PlanAhead(ctx, req, r.evidence.Stages)
	if r.planned = time.Now(); err == nil && r.files == nil {
		r.files = k.Files.BeginAll(ctx, p).Copies
	}
	return p, err
}

// tendPeers sends the peers the versions that they lack, and reports those that have another branch.
func (k *Keeper) tendPeers(ctx context.Context) {
	chain := k.links()
	for _, p := range k.listAllPeers() {
		name := p.session.Peer().Name
		if (p.hasMore.Load() || p.wasBusy.Load()) && p.session.Err() == nil {
			p.catchUp()
		}
		if s := p.state.Load(); s.Serial > 0 && s.Serial <= uint64(len(chain)) && s.Digest != chain[s.Serial-1].digest {
			k.raiseFork(ctx, fmt.Sprintf("%v, %d: %s has %s", roster.ErrFork, s.Serial, name, roster.Shorten(s.Digest)))
		}
	}
}

// Tend ends the requests that can no longer be granted, starts approved orders, and keeps the events up to date.
func (k *Keeper) Tend(ctx context.Context) error {
	err := errors.Join(k.dropSettledRemovals(ctx), k.saveFindings(ctx), k.reportLateEmergencies(ctx))

	k.requests.mu.Lock()
	defer k.requests.mu.Unlock()
	hasOpen := false
	defer func() { k.requests.hasOpen.Store(hasOpen) }()
	for id, r := range k.requests.all {
		switch {
		case r.isOpen():
			hasOpen = true
			k.reviewLocked(ctx, r)
		case !r.isSaved:
			r.isSaved = k.saveRequest(store.Urgent(ctx), id, r.stored, nil) == nil
		case time.Since(time.UnixMilli(r.stored.CreatedMs)) > 2*roster.MaxWait:
			delete(k.requests.all, id)
			k.requests.created.Delete(id)
			k.Access.EndedRequests.Delete(id)
			remove := func(tx *store.Tx) error { return metaRequests.At(id).Delete(ctx, tx) }
			err = errors.Join(err, k.Storage.DB.Update(ctx, remove))
		}
	}
	return errors.Join(err, k.updateEventsLocked(ctx))
}

// reviewLocked asks all grounds about an open request.
func (k *Keeper) reviewLocked(ctx context.Context, r *request) {
	var err error
	switch v := k.newest(); {
	case k.hasStarted(ctx, r):
		k.closeLocked(ctx, r, "", roster.Started, r.stored.Detail)
		return
	case time.Now().UnixMilli() > r.stored.ExpiresMs:
		err = errors.New("its time is over")
	case k.Storage.WasRestoredAfter(time.UnixMilli(r.stored.CreatedMs)):
		err = errors.New(whyRestored)
	case k.isVoidedByRemoval(r):
		err = errors.New(whyRemoved)
	case r.stored.Schedule != nil && r.stored.State == roster.Waiting &&
		min(time.Since(r.awaited), time.Since(r.changed)) > time.Minute:
		err = errors.New("its author's command is no longer waiting, and only that command can set the schedule")
	case r.judgedBy != v || v == nil:
		err = k.reassessLocked(r, v)
	case r.stored.Call != nil && v.Policy.ReadsTime() && time.Since(r.planned) >= headStart:
		// The state stays, since an order that has asked for an approval must not start just because a window opens.
		_, err = k.assess(proto.CloneOf(r.stored), v)
	}
	if err == nil && r.stored.Call != nil {
		err = k.advanceOrderLocked(k.actAsAuthor(ctx, r.stored), r)
	}
	switch call.CodeOf(err) {
	case call.OK, call.Busy, call.Unavailable, call.Repeated:
	default:
		if ctx.Err() == nil {
			k.closeLocked(ctx, r, k.Actor(), roster.Ended, call.DetailOf(err))
		}
	}
}

// reassessLocked applies another version to an open request. It fails if the request has to end.
func (k *Keeper) reassessLocked(r *request, v *roster.Version) error {
	m := proto.CloneOf(r.stored)
	opened, err := k.assess(m, v)
	if err != nil {
		return err
	}
	// The schedule was set with the approvals that it had then, so a further one would never reach it.
	if opened.Kind == roster.Schedule && r.stored.State == roster.Approved && m.State == roster.Waiting {
		return fmt.Errorf("version %d of the roster wants other approvals; to ask for them, %s runs: "+
			"dominion schedule sign %s", v.Serial, opened.Author, opened.Schedule.Name)
	}
	k.useLocked(r, m)
	r.noteJudged(opened, v)
	return nil
}

func (r *request) noteJudged(opened *approval.Request, v *roster.Version) {
	r.judgedBy = v
	if opened.Schedule != nil {
		r.schedule = opened.Schedule.Name
	}
}

func (k *Keeper) hasStarted(ctx context.Context, r *request) bool {
	if r.stored.Job == "" || r.stored.State != roster.Approved {
		return false
	}
	_, _, err := k.Jobs.Find(ctx, r.stored.Job)
	return err == nil
}

// settleTime is how long after its start an overlord waits for its machines, and for their methods.
const settleTime = 15 * time.Second

func (k *Keeper) advanceOrderLocked(ctx context.Context, r *request) error {
	isFromBefore := r.stored.CreatedMs < k.Started.UnixMilli()
	isDue := r.stored.State == roster.Approved && time.Since(r.changed) > headStart
	if isFromBefore && time.Since(k.Started) < settleTime || !isDue && time.Since(r.planned) < headStart {
		return nil
	}
	p, err := k.planLocked(ctx, r, r.stored)
	if err != nil || !isDue {
		return err
	}
	if err = k.Jobs.StartUnwatched(ctx, p); err == nil {
		k.closeLocked(ctx, r, "", roster.Started, r.stored.Detail)
	}
	return err
}
