// Package storage is the overlord's side of the store: its transactions, and the groups and members
// that it caches.
package storage

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/internal/overlord/caller"
	"dominion/internal/overlord/keyring"
	"dominion/internal/overlord/settings"
	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/internal/store"
	"dominion/internal/truncate"
	"dominion/target"
)

const storeReserve = 8 << 20 // bytes for revocations on a full disk

// Found turns the error about a missing row into "not ok".
func Found[T any](row T, err error) (T, bool, error) {
	if errors.Is(err, store.ErrNotFound) {
		return row, false, nil
	}
	return row, err == nil, err
}

// CertifyLogKey lets the root say whose the log key is, for as long as the root lasts.
func (k *Storage) CertifyLogKey(root *pki.Authority) error {
	cert, err := pki.SignLogKey(root, pki.LogKey{LogID: k.logKey.LogID, Overlord: k.logKey.Overlord, PublicKey: k.logKey.Public, NotAfter: root.Cert.NotAfter})
	if err != nil {
		return fmt.Errorf("certify the log key: %w", err)
	}
	k.LogKeyCert.Store(&cert)
	return nil
}

// LogKeyStatement is the root's word for the log key; nil at a sub-overlord that has not
// enrolled yet.
func (k *Storage) LogKeyStatement() []byte {
	if b := k.LogKeyCert.Load(); b != nil {
		return *b
	}
	return nil
}

// Storage is the overlord's side of the store: what it puts there and takes out,
// in the words of the other packages.
type Storage struct {
	DB         *store.DB
	dir        *pki.Dir
	root       *pki.Authority         // nil at a sub-overlord
	LogKeyCert atomic.Pointer[[]byte] // the log key, certified by the root
	logKey     audit.LogKey
	Recorded   time.Time // when the newest record was, before this start; now when there is none

	members members

	Groups  atomic.Pointer[map[string][]string]   // fixed groups, as the store has them; the map is not changed
	Live    atomic.Pointer[map[string]*LiveGroup] // likewise, and not among groups
	reading sync.Mutex                            // held while they are read again, so that the last to read has the newest

	mu   sync.Mutex
	seen map[string][]byte // newest checkpoint of our log that a minion showed and that is ahead of ours, by minion; at most maxSeen
}

const maxSeen = 64

// Open opens the store and certifies the log key. While another host has the store, it waits
// and tells standby why; with a nil standby it fails instead.
func Open(ctx context.Context, cfg settings.Config, dir *pki.Dir, keys *keyring.Keys, log *slog.Logger, standby func(why string)) (*Storage, error) {
	k := &Storage{dir: dir, root: keys.Root, seen: make(map[string][]byte)}
	var err error
	k.DB, err = store.Open(ctx, cfg.StoreAddress(), store.Options{
		Log: log, Overlord: cfg.Name, LogKey: keys.LogKey, Outside: k.OutsideCheckpoint, MaxOutput: int64(cfg.Retention.Outputs),
		// It is behind the log by a moment anyway; an older one is no sign of a cut tail.
		OnCheckpoint: func(note []byte) error { return dir.ReplaceFile(statedir.Checkpoint, note) },
		Standby:      standby,
		Reserve:      storeReserve,
	})
	if err != nil {
		return nil, err
	}
	pub, _ := keys.LogKey.Public().(ed25519.PublicKey)
	k.logKey = audit.LogKey{LogID: k.DB.LogID(), Overlord: cfg.Name, Public: pub}
	if keys.Root != nil {
		err = k.CertifyLogKey(keys.Authority())
	}
	if keys.Root == nil && keys.Sub == nil {
		var cert []byte
		cert, err = dir.ReadFile(statedir.LogCert)
		k.LogKeyCert.Store(&cert)
	}
	if err != nil {
		return nil, errors.Join(err, k.DB.Close())
	}
	if err := k.LoadGroups(ctx); err != nil {
		return nil, errors.Join(err, k.DB.Close())
	}
	if k.Recorded, err = k.newest(ctx); err != nil {
		return nil, errors.Join(err, k.DB.Close())
	}
	if w := k.DB.Warning(ctx); w != "" {
		log.Warn("the store works, but is not safe", "warning", w)
	}
	if p := k.DB.AuditProblem(); p != "" {
		log.Error("the audit log is damaged; orders and enrolment are refused", "problem", p, "next", "dominion audit verify")
	}
	return k, nil
}

func (k *Storage) Close() error { return k.DB.Close() }

// newest is the time of the newest record; now when there is none that can be read.
func (k *Storage) newest(ctx context.Context) (time.Time, error) {
	for row, err := range k.DB.LogRowsBackwards(ctx, k.LogSize()) {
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

// CheckLease gives an error unless the store is there, and still this host's: each write looks
// for the one before it, also one that changes nothing.
func (k *Storage) CheckLease(ctx context.Context) error {
	return k.DB.Update(ctx, func(*store.Tx) error { return nil })
}

// OutsideCheckpoint returns the checkpoint kept outside the database, nil when there is none.
func (k *Storage) OutsideCheckpoint() ([]byte, error) { return ReadCheckpoint(k.dir) }

func ReadCheckpoint(dir *pki.Dir) ([]byte, error) {
	b, err := dir.ReadFile(statedir.Checkpoint)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

func (k *Storage) LogID() string { return k.DB.LogID() }

func (k *Storage) LogSize() int64 {
	c, _ := k.DB.Checkpoint()
	return c.Size
}

func (k *Storage) Problem() string { return k.DB.Problem() }

// AuditProblem says why the log is not to be believed: damage found at the
// start, or machines that remember more than it holds.
func (k *Storage) AuditProblem() string {
	if p := k.DB.AuditProblem(); p != "" {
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

// Head returns the newest checkpoint with what a minion that showed notes needs
// to believe it.
func (k *Storage) Head(ctx context.Context, machine string, notes [][]byte) (*fleetpb.LogHead, error) {
	var mine []byte
	for _, n := range notes {
		if c, err := audit.PeekCheckpoint(n); err == nil && c.LogID == k.LogID() {
			mine = n
			k.compare(machine, c, n)
		}
	}
	h, err := k.DB.HeadFor(ctx, mine)
	if err != nil {
		return nil, err
	}
	h.LogKey = k.LogKeyStatement()
	return h, nil
}

// compare keeps a checkpoint that is ahead of the log and that our own log key
// signed: the store was rolled back.
func (k *Storage) compare(machine string, c audit.Checkpoint, note []byte) {
	now, _ := k.DB.Checkpoint()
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
func (k *Storage) ours(note []byte) bool {
	_, err := audit.OpenCheckpoint(note, k.logKey)
	return err == nil
}

// Recover explains a restore from back-up, or only says what it would abandon.
// explain gets the root's word for it where its key is not here; nil: it is.
func (k *Storage) Recover(ctx context.Context, c caller.Caller, confirm bool, explain func(context.Context, *fleetpb.Recovery) ([]byte, error)) (*apipb.AuditRecoverResponse, error) {
	k.mu.Lock()
	var notes [][]byte
	for _, n := range k.seen {
		notes = append(notes, n)
	}
	k.mu.Unlock()
	plan, err := k.DB.PlanRecovery(ctx, notes)
	sign := func(r *fleetpb.Recovery) ([]byte, error) { return pki.SignRecovery(k.root, r) }
	if err == nil && confirm && explain != nil {
		var statement []byte // the answer takes long: the store must not wait for it
		if statement, err = explain(ctx, plan.Recovery()); err == nil {
			sign = plan.Explained(statement)
		}
	}
	if err == nil && confirm {
		plan, err = k.DB.Recover(ctx, c.Actor(), notes, sign)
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

// Record puts one record on the audit log.
func (k *Storage) Record(ctx context.Context, r *auditpb.Record) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(r)
		return err
	})
}

// Arrived notes that a minion has a session.
func (k *Storage) Arrived(ctx context.Context, s *session.Session) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		name, now := s.Peer().Name, time.Now()
		version, address := truncate.Bytes(s.PeerHello().AgentVersion, 64), s.RemoteAddr().String()
		err := tx.SeeMinion(ctx, name, now, version, address)
		if !errors.Is(err, store.ErrNotFound) {
			return err
		}
		return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, AgentVersion: version, Address: address})
	})
}

// PutFacts keeps a minion's facts.
func (k *Storage) PutFacts(ctx context.Context, name string, doc []byte) error {
	digest := sha256.Sum256(doc)
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		err := tx.PutFacts(ctx, name, time.Now(), digest[:], doc)
		if errors.Is(err, store.ErrNotFound) { // it spoke before its arrival was written
			now := time.Now()
			return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, Facts: doc, FactsDigest: digest[:], FactsAt: now})
		}
		return err
	})
}

// Minions returns what the store knows of those machines.
func (k *Storage) Minions(ctx context.Context, names []string, facts bool) (map[string]*apipb.Minion, error) {
	rows, err := k.DB.Minions(ctx, facts)
	if err != nil {
		return nil, err
	}
	certs, err := k.Members(ctx)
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
		m.LastSeenMs, m.AgentVersion, m.Address, m.Fingerprint = apipb.Millis(r.LastSeen), r.AgentVersion, r.Address, r.Fingerprint
		m.DialAddress, m.FactsAtMs = r.DialAddress, apipb.Millis(r.FactsAt)
		m.Facts = r.Facts
	}
	for _, n := range names {
		if c, ok := certs[n]; ok {
			out[n].Fingerprint, out[n].CertExpiresMs = c.Fingerprint, apipb.Millis(c.NotAfter)
		}
	}
	return out, nil
}

// PendingCount is how many requests wait.
func (k *Storage) PendingCount(ctx context.Context) (int, error) {
	rows, err := k.DB.Pendings(ctx)
	return len(rows), err
}

// SetDial keeps the address at which the overlord dials a minion.
func (k *Storage) SetDial(ctx context.Context, c caller.Caller, name, address string) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		err := tx.SetDialAddress(ctx, name, address)
		if errors.Is(err, store.ErrNotFound) { // enrolled, and never connected
			err = tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: time.Now(), DialAddress: address})
		}
		if err != nil {
			return err
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "minion.set", Subject: name, Detail: "address " + address})
		return err
	})
}
