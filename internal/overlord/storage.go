package overlord

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/job"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

// storage is the overlord's side of the store: what it puts there and takes out,
// in the words of the other packages.
type storage struct {
	db         *store.DB
	dir        *pki.Dir
	root       *pki.Authority         // nil at a sub-overlord
	logKeyCert atomic.Pointer[[]byte] // the log key, certified by the root
	logKey     audit.LogKey
	recorded   time.Time // when the newest record was, before this start; now when there is none

	members members

	groups  atomic.Pointer[map[string][]string]   // fixed groups, as the store has them; the map is not changed
	live    atomic.Pointer[map[string]*liveGroup] // likewise, and not among groups
	reading sync.Mutex                            // held while they are read again, so that the last to read has the newest

	mu   sync.Mutex
	seen map[string][]byte // newest checkpoint of our log that a minion showed and that is ahead of ours, by minion; at most maxSeen
}

const maxSeen = 64

// storeAddress returns the path of the SQLite file, or the URL of PostgreSQL.
func (o *Overlord) storeAddress() string {
	return defaulted(o.cfg.Store, filepath.Join(o.dir.Path(), fileStore))
}

// openStorage opens the store and certifies the log key.
func openStorage(ctx context.Context, o *Overlord) (*storage, error) {
	k := &storage{dir: o.dir, root: o.keys.root, seen: make(map[string][]byte)}
	var err error
	k.db, err = store.Open(ctx, o.storeAddress(), store.Options{
		Log: o.log, Overlord: o.cfg.Name, LogKey: o.keys.logKey, Outside: k.outside, MaxOutput: int64(o.cfg.Retention.Outputs),
		// It is behind the log by a moment anyway; an older one is no sign of a cut tail.
		OnCheckpoint: func(note []byte) error { return o.dir.ReplaceFile(fileCheckpoint, note) },
		Standby:      o.standby.told(),
		Reserve:      storeReserve,
	})
	if err != nil {
		return nil, err
	}
	pub, _ := o.keys.logKey.Public().(ed25519.PublicKey)
	k.logKey = audit.LogKey{LogID: k.db.LogID(), Overlord: o.cfg.Name, Public: pub}
	if o.keys.root != nil {
		err = k.certifyLogKey(o.keys.authority())
	}
	if o.joinedTo != nil {
		var cert []byte
		cert, err = o.dir.ReadFile(fileLogCrt)
		k.logKeyCert.Store(&cert)
	}
	if err != nil {
		return nil, errors.Join(err, k.db.Close())
	}
	if err := k.loadGroups(ctx); err != nil {
		return nil, errors.Join(err, k.db.Close())
	}
	if k.recorded, err = k.newest(ctx); err != nil {
		return nil, errors.Join(err, k.db.Close())
	}
	if w := k.db.Warning(ctx); w != "" {
		o.log.Warn("the store works, but is not safe", "warning", w)
	}
	if p := k.db.AuditProblem(); p != "" {
		o.log.Error("the audit log is damaged; orders and enrolment are refused", "problem", p, "next", "dominion audit verify")
	}
	return k, nil
}

func (k *storage) close() error { return k.db.Close() }

// newest is the time of the newest record; now when there is none that can be read.
func (k *storage) newest(ctx context.Context) (time.Time, error) {
	for row, err := range k.db.LogRowsBackwards(ctx, k.logSize()) {
		if err != nil {
			return time.Time{}, err
		}
		if r, err := audit.Decode(row.Leaf); err == nil {
			return time.UnixMilli(r.TimeMs), nil
		}
		break
	}
	return time.Now(), nil
}

// holds gives an error unless the store is there, and still this host's: each write looks
// for the one before it, also one that changes nothing.
func (k *storage) holds(ctx context.Context) error {
	return k.db.Update(ctx, func(*store.Tx) error { return nil })
}

// outside returns the checkpoint kept outside the database, nil when there is none.
func (k *storage) outside() ([]byte, error) {
	b, err := k.dir.ReadFile(fileCheckpoint)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

func (k *storage) logID() string { return k.db.LogID() }

func (k *storage) logSize() int64 {
	c, _ := k.db.Checkpoint()
	return c.Size
}

func (k *storage) problem() string { return k.db.Problem() }

// auditProblem says why the log is not to be believed: damage found at the
// start, or machines that remember more than it holds.
func (k *storage) auditProblem() string {
	if p := k.db.AuditProblem(); p != "" {
		return p
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.seen) == 0 {
		return ""
	}
	var names []string
	for n := range k.seen {
		names = append(names, n)
	}
	return fmt.Sprintf("%s remember a newer checkpoint than this log holds: it was rolled back; dominion audit recover explains a restore", target.Fold(names))
}

// head returns the newest checkpoint with what a minion that showed notes needs
// to believe it.
func (k *storage) head(ctx context.Context, machine string, notes [][]byte) (*fleetpb.LogHead, error) {
	var mine []byte
	for _, n := range notes {
		if c, err := audit.PeekCheckpoint(n); err == nil && c.LogID == k.logID() {
			mine = n
			k.compare(machine, c, n)
		}
	}
	h, err := k.db.HeadFor(ctx, mine)
	if err != nil {
		return nil, err
	}
	h.LogKey = k.logKeyStatement()
	return h, nil
}

// compare keeps a checkpoint that is ahead of the log and that our own log key
// signed: the store was rolled back.
func (k *storage) compare(machine string, c audit.Checkpoint, note []byte) {
	now, _ := k.db.Checkpoint()
	ahead := c.Epoch > now.Epoch || c.Epoch == now.Epoch && c.Size > now.Size
	k.mu.Lock()
	defer k.mu.Unlock()
	if ahead && machine != "" && len(k.seen) < maxSeen && k.ours(note) {
		k.seen[machine] = slices.Clone(note)
	} else {
		delete(k.seen, machine)
	}
}

// ours reports whether our own log key signed a checkpoint.
func (k *storage) ours(note []byte) bool {
	_, err := audit.OpenCheckpoint(note, k.logKey)
	return err == nil
}

// recover explains a restore from back-up, or only says what it would abandon.
// explain gets the root's word for it where its key is not here; nil: it is.
func (k *storage) recover(ctx context.Context, c caller, confirm bool, explain func(context.Context, *fleetpb.Recovery) ([]byte, error)) (*apipb.AuditRecoverResponse, error) {
	k.mu.Lock()
	var notes [][]byte
	for _, n := range k.seen {
		notes = append(notes, n)
	}
	k.mu.Unlock()
	plan, err := k.db.PlanRecovery(ctx, notes)
	sign := func(r *fleetpb.Recovery) ([]byte, error) { return pki.SignRecovery(k.root, r) }
	if err == nil && confirm && explain != nil {
		var statement []byte // the answer takes long: the store must not wait for it
		if statement, err = explain(ctx, plan.Recovery()); err == nil {
			sign = plan.Explained(statement)
		}
	}
	if err == nil && confirm {
		plan, err = k.db.Recover(ctx, c.actor(), notes, sign)
	}
	if err != nil {
		return nil, err
	}
	if confirm {
		k.mu.Lock()
		clear(k.seen)
		k.mu.Unlock()
	}
	return &apipb.AuditRecoverResponse{
		Epoch: plan.Epoch, AbandonedSize: uint64(plan.Abandoned.Size), RestoredSize: uint64(plan.Restored.Size), Done: confirm,
	}, nil
}

// record puts one record on the audit log.
func (k *storage) record(ctx context.Context, r *auditpb.Record) error {
	return k.db.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(r)
		return err
	})
}

// begin makes a job durable, its audit record with it, and who cannot be sent its order yet.
func (k *storage) begin(ctx context.Context, p *job.Plan, rec *auditpb.Record, note audit.Note, unsent []string) error {
	names, delegated := rec.Order.Names, []byte(nil)
	if p.Reach != nil {
		d := &fleetpb.Delegate{Reach: p.Reach, NominalMs: uint64(p.Nominal.Milliseconds()), Via: p.Via}
		if p.Part {
			d.Names = names
		}
		var err error
		if delegated, err = proto.Marshal(d); err != nil {
			return fmt.Errorf("encode the ways of job %s: %w", p.ID, err)
		}
	}
	if rec.Order.Reach != "" {
		names = rec.Order.Reach
	}
	var stages store.Rollout
	if p.Rollout != nil {
		stages = storedRollout(p.ID, p.Rollout)
	}
	return k.db.Update(ctx, func(tx *store.Tx) error {
		index, err := tx.AuditNoted(rec, note)
		if err != nil {
			return err
		}
		if p.Rollout != nil {
			if err := tx.AddRollout(ctx, stages); err != nil {
				return err
			}
		}
		if len(unsent) > 0 {
			if err := tx.SetUnsent(ctx, p.ID, target.Fold(unsent)); err != nil {
				return err
			}
		}
		return tx.AddJob(ctx, store.Job{
			ID: p.ID, Record: index, Operator: p.Operator, Method: p.Order.Method, Order: p.Signed.Order, Signature: p.Signed.Signature,
			OperatorCert: p.Signed.Cert, Args: p.Args, Salt: p.Salt, Target: p.Target, Names: names, Unknown: rec.Order.Unknown,
			Created: p.Created, Expires: p.Order.Expiry, Timeout: p.Timeout, Wait: p.Wait, Counts: call.Counts{Targeted: len(p.Machines()) + len(p.Unknown)},
			Delegated: delegated,
		})
	})
}

// KeepResults implements job's keeper.
func (k *storage) KeepResults(ctx context.Context, id call.JobID, groups []job.Group, end *job.End) error {
	rows := make([]store.ResultGroup, len(groups))
	for i, g := range groups {
		rows[i] = store.ResultGroup{
			Number: g.Number, Names: g.Folded, Count: len(g.Names), Status: g.Status, Code: g.Code, Detail: g.Detail,
			Output: g.Output, Cut: g.Cut, SentSum: g.Sum, Took: g.Took,
		}
	}
	return k.db.Update(ctx, func(tx *store.Tx) error {
		if err := tx.AddResults(ctx, id, rows); err != nil || end == nil {
			return err
		}
		return tx.CloseJob(ctx, id, time.Now(), end.Counts, end.Reason)
	})
}

// cancel withdraws an open job; the error has code NotFound when it is closed.
func (k *storage) cancel(ctx context.Context, c caller, id call.JobID) error {
	return k.db.Update(ctx, func(tx *store.Tx) error {
		open, err := tx.CancelJob(ctx, id, time.Now())
		if err != nil {
			return err
		}
		if !open {
			return call.Errorf(call.NotFound, "no job %s is running", id)
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.actor(), Action: "job.cancel", Subject: id.String()})
		return err
	})
}

// CloseJob implements job's keeper.
func (k *storage) CloseJob(ctx context.Context, id call.JobID, end job.End) error {
	return k.end(ctx, id, end.Counts, end.Reason)
}

// end closes a job, if it is open.
func (k *storage) end(ctx context.Context, id call.JobID, c call.Counts, reason string) error {
	return k.db.Update(ctx, func(tx *store.Tx) error { return tx.CloseJob(ctx, id, time.Now(), c, reason) })
}

// arrived notes that a minion has a session.
func (k *storage) arrived(ctx context.Context, s *session.Session) error {
	return k.db.Update(ctx, func(tx *store.Tx) error {
		name, now := s.Peer().Name, time.Now()
		version, address := truncate.Bytes(s.PeerHello().AgentVersion, 64), s.RemoteAddr().String()
		err := tx.SeeMinion(ctx, name, now, version, address)
		if !errors.Is(err, store.ErrNotFound) {
			return err
		}
		return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, AgentVersion: version, Address: address})
	})
}

// facts keeps a minion's facts.
func (k *storage) facts(ctx context.Context, name string, doc []byte) error {
	digest := sha256.Sum256(doc)
	return k.db.Update(ctx, func(tx *store.Tx) error {
		err := tx.PutFacts(ctx, name, time.Now(), digest[:], doc)
		if errors.Is(err, store.ErrNotFound) { // it spoke before its arrival was written
			now := time.Now()
			return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, Facts: doc, FactsDigest: digest[:], FactsAt: now})
		}
		return err
	})
}

// minions returns what the store knows of those machines.
func (k *storage) minions(ctx context.Context, names []string, facts bool) (map[string]*apipb.Minion, error) {
	rows, err := k.db.Minions(ctx, facts)
	if err != nil {
		return nil, err
	}
	certs, err := k.current(ctx)
	if err != nil {
		return nil, err
	}
	out := make(map[string]*apipb.Minion, len(names))
	for _, n := range names {
		out[n] = &apipb.Minion{Name: n}
	}
	for _, r := range rows {
		m := out[r.Name]
		if m == nil {
			continue
		}
		m.LastSeenMs, m.AgentVersion, m.Address, m.Fingerprint = ms(r.LastSeen), r.AgentVersion, r.Address, r.Fingerprint
		m.DialAddress, m.FactsAtMs = r.DialAddress, ms(r.FactsAt)
		m.Facts = r.Facts
	}
	for _, n := range names {
		if c, ok := certs[n]; ok {
			out[n].Fingerprint, out[n].CertExpiresMs = c.Fingerprint, ms(c.NotAfter)
		}
	}
	return out, nil
}

// pendingCount is how many requests wait.
func (k *storage) pendingCount(ctx context.Context) (int, error) {
	rows, err := k.db.Pendings(ctx)
	return len(rows), err
}

// setDial keeps the address at which the overlord dials a minion.
func (k *storage) setDial(ctx context.Context, c caller, name, address string) error {
	return k.db.Update(ctx, func(tx *store.Tx) error {
		err := tx.SetDialAddress(ctx, name, address)
		if errors.Is(err, store.ErrNotFound) { // enrolled, and never connected
			err = tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: time.Now(), DialAddress: address})
		}
		if err != nil {
			return err
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.actor(), Action: "minion.set", Subject: name, Detail: "address " + address})
		return err
	})
}

func expand(folded string) ([]string, error) {
	if folded == "" {
		return nil, nil
	}
	return target.Expand(folded)
}
