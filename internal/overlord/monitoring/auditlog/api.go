package auditlog

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/semaphore"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store/auditindex"
)

// Service serves dominion.v1.AuditService and ProofService.
type Service struct {
	*core.Core
	targets    *targets.Resolver
	recoverLog RecoverLog
	verifying  *semaphore.Weighted
}

// RecoverLog begins a new epoch of a log that has a problem.
type RecoverLog func(context.Context, *apipb.AuditRecoverRequest) (*apipb.AuditRecoverResponse, error)

// New returns a Service.
func New(co *core.Core, tr *targets.Resolver, recoverLog RecoverLog) *Service {
	return &Service{Core: co, targets: tr, recoverLog: recoverLog, verifying: semaphore.NewWeighted(maxVerifying)}
}

// maxVerifying limits concurrent verifications: any operator may start one, and each reads everything.
const maxVerifying = 2

// List implements AuditServiceHandler. While no record matches, it sends empty ones as heartbeats.
func (a *Service) List(ctx context.Context, r *apipb.AuditListRequest, out *connect.ServerStream[apipb.AuditRecord]) error {
	var (
		mu   sync.Mutex
		sent bool // since the last heartbeat
	)
	send := func(rec *apipb.AuditRecord) error {
		mu.Lock()
		defer mu.Unlock()
		sent = true
		return out.Send(rec)
	}
	tell := func() error {
		mu.Lock()
		defer mu.Unlock()
		if sent {
			sent = false
			return nil
		}
		return out.Send(&apipb.AuditRecord{})
	}
	return serving.WithKeepalive(ctx, serving.KeepaliveEvery, tell, func(ctx context.Context) error { return a.list(ctx, r, send) })
}

func (a *Service) list(ctx context.Context, m *apipb.AuditListRequest, send func(*apipb.AuditRecord) error) error {
	search, err := CompileSearch(ctx, a.targets, m.Search)
	if err != nil {
		return err
	}
	if err := a.checkFilter(ctx, m); err != nil {
		return err
	}
	size := a.Storage.LogSize()
	switch {
	case !m.Follow:
		return a.send(ctx, m, search, size, send)
	case m.Newest || m.Limit > 0:
		return call.Errorf(call.Invalid, "follow cannot be combined with newest or limit")
	case m.From > uint64(size):
		return call.Errorf(call.Conflict, "the audit log has only %d records, so it cannot be followed from record "+
			"%d; after a restore, start again with --from", size, m.From)
	}
	for ; ; size = a.Storage.LogSize() {
		if m.From < uint64(size) {
			if err := a.send(ctx, m, search, size, send); err != nil {
				return err
			}
			m.From = uint64(size)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.Stopping:
			return call.Errorf(call.Unavailable, "the overlord is stopping")
		case <-time.After(time.Second / 4):
		}
	}
}

// send sends the matching records below index size.
func (a *Service) send(ctx context.Context, m *apipb.AuditListRequest, search *auditindex.Search, size int64, send func(*apipb.AuditRecord) error) error {
	records := a.records(ctx, m, search, size)
	if m.Fold {
		records = folded(records)
	}
	var sent uint64
	for r, err := range records {
		if err == nil {
			err = send(r)
		}
		if err != nil {
			return err
		}
		if sent++; sent == m.Limit {
			return nil
		}
	}
	return nil
}

// records yields the matching records below index size.
func (a *Service) records(ctx context.Context, m *apipb.AuditListRequest, search *auditindex.Search, size int64) iter.Seq2[*apipb.AuditRecord, error] {
	db := a.Storage.DB
	var rows iter.Seq2[audit.Row, error]
	switch from := int64(min(m.From, 1<<62)); {
	case search != nil:
		rows = db.Search(ctx, search, from, size, m.Newest)
	case m.Newest:
		rows = db.LogRowsBackwards(ctx, size)
	default:
		rows = db.LogRows(ctx, from, size)
	}
	return func(yield func(*apipb.AuditRecord, error) bool) {
		for row, err := range rows {
			if err != nil {
				yield(nil, err)
				return
			}
			if m.Newest && uint64(row.Index) < m.From {
				return
			}
			rec, err := audit.Decode(row.Leaf)
			if err == nil && !matchesFilter(rec, m) {
				continue
			}
			// An unreadable record is listed too; Verify explains the damage.
			if !yield(&apipb.AuditRecord{Index: uint64(row.Index), Body: row.Leaf, LeafHash: row.Hash[:], Note: row.Note}, nil) {
				return
			}
		}
	}
}

// folded merges adjacent records whose content was removed.
func folded(records iter.Seq2[*apipb.AuditRecord, error]) iter.Seq2[*apipb.AuditRecord, error] {
	return func(yield func(*apipb.AuditRecord, error) bool) {
		var gone *apipb.AuditRecord
		for r, err := range records {
			if err == nil && len(r.Body) == 0 {
				r.Folded = 1
				if gone != nil {
					r.Folded += gone.Folded
				}
				if gone != nil && gone.Index < r.Index { // the list is oldest first
					r.Index, r.LeafHash = gone.Index, gone.LeafHash
				}
				gone = r
				continue
			}
			if gone != nil && !yield(gone, nil) {
				return
			}
			if gone = nil; !yield(r, err) {
				return
			}
		}
		if gone != nil {
			yield(gone, nil)
		}
	}
}

func matchesFilter(rec *auditpb.Record, r *apipb.AuditListRequest) bool {
	return (r.Action == "" || rec.Action == r.Action) && (r.Subject == "" || rec.Subject == r.Subject) && (r.Actor == "" || rec.Actor == r.Actor)
}

// Verify implements AuditServiceHandler.
func (a *Service) Verify(ctx context.Context, _ *apipb.AuditVerifyRequest, out *connect.ServerStream[apipb.AuditVerifyEvent]) error {
	done, err := access.RequestFrom(ctx).BeginVerify()
	if err != nil {
		return err
	}
	defer done()
	if !a.verifying.TryAcquire(1) {
		return call.Errorf(call.Busy, "%d verifications of the audit log are running; try again later", maxVerifying)
	}
	defer a.verifying.Release(1)
	outside, err := a.Storage.OutsideCheckpoint()
	if err != nil {
		return err
	}
	var (
		checked, total atomic.Uint64
		rep            *audit.Report
	)
	tell := func() error {
		return out.Send(&apipb.AuditVerifyEvent{Checked: checked.Load(), Total: total.Load()})
	}
	err = serving.WithKeepalive(ctx, serving.ProgressEvery, tell, func(ctx context.Context) (err error) {
		rep, err = a.Storage.DB.Verify(ctx, outside, func(done, all int64) {
			checked.Store(uint64(done))
			total.Store(uint64(all))
		})
		return err
	})
	if err != nil {
		return err
	}
	ev := &apipb.AuditVerifyEvent{Checked: uint64(rep.Size), Total: uint64(rep.Size), Size: uint64(rep.Size), Root: rep.Root[:], Ok: rep.Problem == nil, Pruned: uint64(rep.Pruned)}
	if p := rep.Problem; p != nil {
		ev.Problem = &apipb.AuditVerifyEvent_Problem{Index: p.Index, What: p.What}
	}
	return out.Send(ev)
}

// Head implements AuditServiceHandler.
func (a *Service) Head(ctx context.Context, r *apipb.AuditHeadRequest) (*apipb.AuditHeadResponse, error) {
	var notes [][]byte
	if len(r.Remembered) > 0 {
		notes = [][]byte{r.Remembered}
	}
	h, err := a.Storage.Head(ctx, "", notes)
	if err != nil {
		return nil, err
	}
	return &apipb.AuditHeadResponse{
		Checkpoint: h.Checkpoint, LogKey: h.LogKey, Proof: h.Proof, Recovery: h.Recovery, RecoveriesBefore: h.RecoveriesBefore,
	}, nil
}

// ProveRecord implements ProofServiceHandler.
func (a *Service) ProveRecord(ctx context.Context, r *apipb.ProveRecordRequest) (*apipb.ProveRecordResponse, error) {
	if have := uint64(a.Storage.LogSize()); r.Index >= r.Size || r.Size > have {
		const text = "cannot prove that record %d is among the first %d records; the audit log has %d"
		return nil, call.Errorf(call.Invalid, text, r.Index, r.Size, have)
	}
	proof, err := a.Storage.DB.ProveInclusion(ctx, int64(r.Index), int64(r.Size))
	if err != nil {
		return nil, err
	}
	return &apipb.ProveRecordResponse{Proof: proof}, nil
}

// Recover implements AuditServiceHandler.
func (a *Service) Recover(ctx context.Context, r *apipb.AuditRecoverRequest) (*apipb.AuditRecoverResponse, error) {
	rec, err := a.recoverLog(ctx, r)
	if err != nil {
		return nil, err
	}
	return rec, nil
}
