// Package storage holds the overlord's transactions on the store, and caches groups, labels and members.
package storage

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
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
	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/unstoredstops"
	"dominion/internal/store"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/seal"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
)

const (
	storeReserve  = 8 << 20   // bytes for revocations on a full disk
	storeKeepFree = 768 << 20 // bytes for new orders and their outputs, for which old outputs go
)

// Found turns store.ErrNotFound into a false result.
func Found[T any](row T, err error) (T, bool, error) {
	if errors.Is(err, store.ErrNotFound) {
		return row, false, nil
	}
	return row, err == nil, err
}

// CertifyLogKey signs a statement that the log key is this overlord's. It expires with the root.
func (k *Storage) CertifyLogKey(root *pki.Authority) error {
	cert, err := pki.SignLogKey(root, pki.LogKey{LogID: k.logKey.LogID, Overlord: k.logKey.Overlord, PublicKey: k.logKey.Public, NotAfter: root.Cert.NotAfter})
	if err != nil {
		return fmt.Errorf("certify the log key: %w", err)
	}
	k.LogKeyCert.Store(&cert)
	return nil
}

// LogKeyStatement returns the root's statement about the log key; nil until a sub-overlord has enrolled.
func (k *Storage) LogKeyStatement() []byte {
	if b := k.LogKeyCert.Load(); b != nil {
		return *b
	}
	return nil
}

// Storage wraps the store in the types and interfaces of the overlord's other packages.
type Storage struct {
	DB         *store.DB
	dir        *pki.Dir
	root       *pki.Authority           // nil without the root's key
	rootCert   func() *x509.Certificate // A sub-overlord learns it only after the store is open.
	LogKeyCert atomic.Pointer[[]byte]   // the log key, certified by the root
	logKey     audit.LogKey
	Recorded   time.Time // time of the newest audit record at startup; the start time if there is none

	RenewsSince time.Time // RenewsSince is the value of metaRenewsSince.

	members members
	keys    keyIndex
	Groups  GroupCache
	Labels  LabelCache

	Ephemeral EphemeralTable
	// OnStripped runs after a transaction with StripMachines. The directory's keeper sets it.
	OnStripped func(context.Context, nameset.Set) error

	maintenance maintenanceCache
	renames     atomic.Pointer[[]Rename]

	// Changes has the records that machines must witness.
	Changes Changes
	// Stops has the writes that stop jobs and schedules.
	Stops unstoredstops.Queue
	// Unstored stores the stops of all queues.
	Unstored *unstoredstops.Writer

	log      *slog.Logger
	mark     mark
	restores restores
	position atomic.Pointer[session.LogPosition]
	isShared bool // isShared reports whether standby hosts can use the store.

	mu   sync.Mutex
	seen witnesses // They remember a checkpoint of this epoch or a later one that the log lacks.
	late witnesses // They remember one of an earlier epoch that no recovery has given up.

	amendments uint64 // It counts the recovery statements that this process has amended.
}

// Open opens the store and certifies the log key. While another host holds the store, Open waits and
// passes the reason to standby. If standby is nil, it fails instead. onChange is store.Options.OnChange.
func Open(
	ctx context.Context, cfg settings.Config, dir *pki.Dir, keys *keyring.Keys, log *slog.Logger,
	standby func(why string), onChange func(),
) (*Storage, error) {
	k := &Storage{dir: dir, root: keys.Root, log: log, seen: witnesses{}, late: witnesses{}, isShared: cfg.Store != ""}
	k.restores.changed = make(chan struct{}, 1)
	k.Changes.added = make(chan struct{}, 1)
	k.Unstored = unstoredstops.NewWriter(ctx, dir, log, k.isShared)
	var err error
	if k.Changes.key, err = seal.NewKey(keys.LogKey); err != nil {
		return nil, err
	}
	k.DB, err = openStore(ctx, cfg, store.Options{
		Log: log, Overlord: cfg.Name, LogKey: keys.LogKey, Outside: k.OutsideCheckpoint, MaxOutput: int64(cfg.Retention.Outputs),
		// The file always lags behind the log, so an old one does not mean that the tail was cut.
		OnCheckpoint: func(note []byte) error { return dir.ReplaceFile(statedir.Checkpoint, note) },
		OnCommit:     k.mark.write,
		OnRecord:     k.noteRecord,
		OnChange:     onChange,
		MayCreate:    func() error { return checkMayCreate(dir) },
		Standby:      standby,
		Reserve:      storeReserve,
		KeepFree:     storeKeepFree,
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
	err = cmp.Or(k.LoadGroups(ctx), k.LoadLabels(ctx), k.loadMaintenance(ctx), k.loadRenames(ctx), k.loadAllEphemeral(ctx))
	if err != nil {
		return nil, errors.Join(err, k.DB.Close())
	}
	if k.Recorded, err = k.newestRecordTime(ctx); err != nil {
		return nil, errors.Join(err, k.DB.Close())
	}
	k.rootCert = func() *x509.Certificate { return keys.RootCert }
	if err := k.loadRestore(ctx, keys.Root == nil && keys.Sub == nil); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	if err := k.loadRenewsSince(ctx); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	if w := k.DB.Warning(ctx); w != "" {
		log.Warn("the store works, but is not safe", "warning", w)
	}
	if p := k.DB.AuditProblem(); p != "" {
		log.Error("the audit log is damaged; orders and enrolment are refused", "problem", p, "next", "dominion audit verify")
	}
	return k, nil
}

// Close closes the store.
func (k *Storage) Close() error {
	defer k.mark.freeze()
	return k.Unstored.Close(&k.Stops, k.DB.Close)
}

// newestRecordTime returns the time of the newest audit record, or the current time if it is missing or unreadable.
func (k *Storage) newestRecordTime(ctx context.Context) (time.Time, error) {
	for row, err := range k.DB.LogRowsBackwards(ctx, k.LogSize()) {
		if err != nil {
			return time.Time{}, err
		}
		k.position.CompareAndSwap(nil, newPosition(k.LogSize()-1, row.Hash[:]))
		if r, err := audit.Decode(row.Leaf); err == nil {
			return time.UnixMilli(r.TimeMs), nil
		}
		break
	}
	return time.Now(), nil
}

// CheckLease returns an error unless the store is reachable and still held by this host. Even an empty
// write checks that no other host has written since the last one.
func (k *Storage) CheckLease(ctx context.Context) error {
	return k.DB.Update(ctx, func(*store.Tx) error { return nil })
}

// OutsideCheckpoint returns the checkpoint that is kept outside the database, or nil if there is none.
func (k *Storage) OutsideCheckpoint() ([]byte, error) { return ReadCheckpoint(k.dir) }

// ReadCheckpoint returns the checkpoint file of a state directory, or nil if there is none.
func ReadCheckpoint(dir *pki.Dir) ([]byte, error) {
	b, err := dir.ReadFile(statedir.Checkpoint)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// LogID returns the id of the audit log.
func (k *Storage) LogID() string { return k.DB.LogID() }

// LogSize returns the number of audit records in the newest checkpoint.
func (k *Storage) LogSize() int64 {
	c, _ := k.DB.Checkpoint()
	return c.Size
}

// Problem returns why the store refuses or fails writes, or "".
func (k *Storage) Problem() string { return k.DB.Problem() }

// Record puts one record on the audit log.
func (k *Storage) Record(ctx context.Context, r *auditpb.Record) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(r)
		return err
	})
}

// Arrived stores that a minion has connected.
func (k *Storage) Arrived(ctx context.Context, s *session.Session) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		name, now := s.Peer().Name, time.Now()
		version, address := truncate.Bytes(s.PeerHello().AgentVersion, 64), s.RemoteAddr().String()
		err := tx.SeeMinion(ctx, name, now, version, address)
		if err == nil && !s.PeerHas(session.FeatureInventory) {
			return tx.StopInventory(ctx, name)
		}
		if !errors.Is(err, store.ErrNotFound) {
			return err
		}
		return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, AgentVersion: version, Address: address})
	})
}

// PutFacts stores a minion's facts.
func (k *Storage) PutFacts(ctx context.Context, name string, doc []byte) error {
	digest := sha256.Sum256(doc)
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		err := tx.PutFacts(ctx, name, time.Now(), digest[:], doc)
		if errors.Is(err, store.ErrNotFound) { // the facts came before Arrived wrote the row
			now := time.Now()
			return tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: now, LastSeen: now, Facts: doc, FactsDigest: digest[:], FactsAt: now})
		}
		return err
	})
}

// Minions returns the stored details of the named machines, with their facts if facts is set.
func (k *Storage) Minions(ctx context.Context, names []string, facts bool) (map[string]*apipb.Minion, error) {
	rows, err := k.DB.MinionsNamed(ctx, names, facts)
	if err != nil {
		return nil, err
	}
	certs, err := k.Members(ctx)
	if err != nil {
		return nil, err
	}
	out := make(map[string]*apipb.Minion, len(names))
	for _, n := range names {
		out[n] = &apipb.Minion{Name: n, Labels: k.Labels.Of(n), Maintenance: k.Maintenance().own.DescribeOne(n)}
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

// PendingCount returns the number of enrolment requests that wait for a decision.
func (k *Storage) PendingCount(ctx context.Context) (int, error) {
	rows, err := k.DB.Pendings(ctx)
	waiting := slices.DeleteFunc(rows, func(p enrol.Pending) bool { return p.Rejected })
	return len(waiting), err
}

// SetDial stores and audits the address at which the overlord dials a minion.
func (k *Storage) SetDial(ctx context.Context, c caller.Caller, name, address string) error {
	return k.DB.Update(ctx, func(tx *store.Tx) error {
		err := tx.SetDialAddress(ctx, name, address)
		if errors.Is(err, store.ErrNotFound) { // enrolled, but never connected
			err = tx.PutMinion(ctx, store.Minion{Name: name, FirstSeen: time.Now(), DialAddress: address})
		}
		if err != nil {
			return err
		}
		_, err = tx.Audit(&auditpb.Record{Actor: c.Actor(), Action: "minion.set", Subject: name, Detail: "address " + address})
		return err
	})
}
