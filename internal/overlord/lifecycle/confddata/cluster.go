// Package confddata makes signed versions of the cluster data, and announces them to the candidates.
package confddata

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/cluster"
)

// version is one immutable version of the cluster data.
type version struct {
	serial     uint64
	doc        *cluster.Document
	made       time.Time
	header     []byte // signed: see cluster.Sign
	data       []byte // the document, compressed
	key        []byte // confd's key; empty until there has been a candidate
	candidates []string
}

// Keeper holds the current version of the cluster data and makes new ones. It serves
// dominion.v1.ClusterService.
type Keeper struct {
	*core.Core
	access     *access.Control
	candidates candidates
	pulling    *semaphore.Weighted // limits concurrent requests for pieces of the data

	now     atomic.Pointer[version] // nil: there is none
	problem atomic.Pointer[string]  // why the stored data cannot be used; nil: they can
	kick    chan struct{}           // capacity 1: the inventory may have changed
	turn    chan struct{}           // capacity 1: the lock that guards the fields below

	signer *x509.Certificate
	newest uint64 // the highest serial in the store
	spare  []byte // holds the key while there is no version
	reader inventoryReader
}

// New returns a Keeper. Load reads its data.
func New(co *core.Core, ac *access.Control) *Keeper {
	k := &Keeper{Core: co, access: ac, pulling: semaphore.NewWeighted(64), kick: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	k.candidates = candidates{k: k, slots: make(chan struct{}, announceWidth), holders: make(map[string]*candidate)}
	return k
}

// current returns the version in force, or nil if there is no cluster.
func (k *Keeper) current() *version { return k.now.Load() }

// raiseSerial makes a version above a serial that a candidate has proved was in force, as after a restore
// from backup. It does nothing if the current serial is already higher.
func (k *Keeper) raiseSerial(ctx context.Context, above uint64, why string) error {
	if v := k.current(); v == nil || v.serial > above {
		return nil
	}
	_, _, err := k.apply(ctx, change{
		actor: k.Actor(), action: "cluster.raise", subject: "cluster", detail: fmt.Sprintf("above %d: %s", above, why),
		make: func(v *version) (*cluster.Document, error) {
			if v == nil || v.serial > above {
				return nil, nil
			}
			return v.doc.Apply(time.Now(), cluster.Raise(above))
		},
	})
	return err
}

// Load reads the stored version. Unusable data do not prevent the start: commands report the problem, and
// an import repairs it.
func (k *Keeper) Load(ctx context.Context) error {
	if err := k.reader.load(ctx, k.Storage.DB); err != nil {
		return err
	}
	row, err := k.Storage.DB.ClusterVersion(ctx)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	key, err := k.Storage.DB.ClusterKey(ctx)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	k.newest = row.Serial
	v, signer, err := k.open(row, key)
	if err != nil {
		k.problem.Store(new(fmt.Sprintf("the stored cluster data cannot be used: %v; restore a backup, or replace "+
			"the data with: dominion cluster import --replace FILE", err)))
		k.Log.Error("stored cluster data cannot be used", "serial", row.Serial, "error", err)
		if h, err := cluster.Verify(k.Trust, row.Header, time.Time{}); err == nil && h.KeyDigest == cluster.KeyDigest(key) {
			k.spare = key // clients and candidates still use it
		}
		return nil
	}
	k.signer = signer
	k.now.Store(v)
	return nil
}

// open verifies that this overlord signed a stored version, and decodes it.
func (k *Keeper) open(row store.ClusterVersion, key []byte) (*version, *x509.Certificate, error) {
	h, err := cluster.Verify(k.Trust, row.Header, time.Time{})
	if err != nil {
		return nil, nil, err
	}
	if h.Signer != k.Config.Name || h.Serial != row.Serial {
		return nil, nil, fmt.Errorf("%w: found version %d of %s, expected version %d",
			cluster.ErrSnapshot, h.Serial, h.Signer, row.Serial)
	}
	if h.KeyDigest != cluster.KeyDigest(key) {
		return nil, nil, fmt.Errorf("%w: the stored key does not match", cluster.ErrSnapshot)
	}
	doc, err := h.Unpack(row.Data)
	if err != nil {
		return nil, nil, err
	}
	d, err := cluster.Parse(doc)
	if err != nil {
		return nil, nil, err
	}
	if d.Serial() != row.Serial {
		return nil, nil, fmt.Errorf("%w: the document has the wrong serial %d", cluster.ErrSnapshot, d.Serial())
	}
	return &version{serial: h.Serial, doc: d, made: h.Made, header: row.Header, data: row.Data, key: key, candidates: h.Candidates}, h.Leaf, nil
}

// change describes one change and its audit record.
type change struct {
	actor, action, subject, detail string
	// make returns the next document from the current version v, which may be nil. Nil or v's document
	// means no change.
	make func(v *version) (*cluster.Document, error)
	key  []byte                                       // a new key; nil: keep the current one, or make one when needed
	mend bool                                         // allowed even if the stored data are unusable
	tell func(before, after *cluster.Document) string // adds detail to the audit record; may be nil
}

func errNoCluster() error {
	return call.Errorf(call.NotFound, "there is no cluster yet; create one with: dominion cluster set-master NODE, "+
		"or dominion cluster import FILE")
}

// apply makes a version, puts it in force and announces it. It returns the version in force and whether
// that is new. If ctx ends, the version may still have been made.
func (k *Keeper) apply(ctx context.Context, c change) (v *version, changed bool, err error) {
	if err := k.lock(ctx); err != nil {
		return nil, false, err
	}
	defer k.unlock()
	if p := k.problem.Load(); p != nil && !c.mend {
		return nil, false, call.Errorf(call.Unavailable, "%s", *p)
	}
	v = k.now.Load()
	doc, err := c.make(v)
	if err != nil {
		if errors.Is(err, cluster.ErrDocument) || errors.Is(err, cluster.ErrSnapshot) {
			err = call.Errorf(call.Invalid, "%v", err)
		}
		return v, false, err
	}
	if doc == nil || v != nil && doc == v.doc {
		return v, false, nil
	}
	next, signer, err := k.sign(v, doc, c.key)
	if err != nil {
		return v, false, err
	}
	if err := k.store(ctx, v, next, c); err != nil {
		return v, false, err
	}
	k.newest, k.signer = next.serial, signer
	k.now.Store(next)
	k.problem.Store(nil)
	k.Log.Info("cluster data changed", "serial", next.serial, "action", c.action, "candidates", len(next.candidates))
	k.candidates.announce(next)
	return next, true, nil
}

// sign makes a signed version of doc. v is the previous version, or nil.
func (k *Keeper) sign(v *version, doc *cluster.Document, key []byte) (*version, *x509.Certificate, error) {
	next := &version{serial: doc.Serial(), doc: doc, made: time.UnixMilli(time.Now().UnixMilli()), key: key, candidates: doc.Candidates()}
	if key == nil {
		next.key = k.keyBefore(v)
	}
	if len(next.key) == 0 && len(next.candidates) > 0 {
		next.key = newClusterKey()
	}
	if len(next.candidates) > cluster.MaxCandidates {
		return nil, nil, call.Errorf(call.TooMany, "the cluster would have %d candidates; the limit is %d",
			len(next.candidates), cluster.MaxCandidates)
	}
	var err error
	if next.data, err = cluster.Pack(doc.Bytes()); err != nil {
		return nil, nil, call.Errorf(call.TooMany, "%v", err)
	}
	signer, err := k.signHeader(next)
	return next, signer, err
}

// keyBefore returns the key in force, which is empty if there is none.
func (k *Keeper) keyBefore(v *version) []byte {
	if v == nil {
		return k.spare
	}
	return v.key
}

// signHeader signs a version with the overlord's current certificate.
func (k *Keeper) signHeader(v *version) (*x509.Certificate, error) {
	h := cluster.Header{Cluster: v.doc.UUID(), Serial: v.serial, Made: v.made, KeyDigest: cluster.KeyDigest(v.key), Candidates: v.candidates}
	h.SetData(v.doc.Bytes(), v.data)
	cert := k.Keys.Server.Load()
	key, ok := cert.PrivateKey.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("cannot sign with a key of type %T", cert.PrivateKey)
	}
	var err error
	v.header, err = cluster.Sign(h, key, cert.Leaf)
	if errors.Is(err, cluster.ErrSnapshot) {
		err = call.Errorf(call.Invalid, "%v", err)
	}
	return cert.Leaf, err
}

// store makes a version durable, with its audit record.
func (k *Keeper) store(ctx context.Context, v, next *version, c change) error {
	detail := fmt.Sprintf("serial %d: %s", next.serial, c.detail)
	if c.tell != nil {
		var before *cluster.Document
		if v != nil {
			before = v.doc
		}
		detail += c.tell(before, next.doc)
	}
	fresh := !bytes.Equal(k.keyBefore(v), next.key)
	if fresh && len(next.key) > 0 && c.key == nil {
		detail += "; a key was made"
	}
	h := cluster.Header{}
	h.SetData(next.doc.Bytes(), next.data)
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		record, err := tx.Audit(&auditpb.Record{Actor: c.actor, Action: c.action, Subject: truncate.Bytes(c.subject, 1000), Detail: truncate.Bytes(detail, 4000), Digest: h.Digest[:]})
		if err != nil {
			return err
		}
		if fresh {
			if err := tx.SetClusterKey(ctx, next.key, next.made); err != nil {
				return err
			}
		}
		return tx.AddClusterVersion(ctx, store.ClusterVersion{Serial: next.serial, Record: record, Made: next.made, Header: next.header, Data: next.data})
	})
}

// newClusterKey makes a confd key as Ganeti's daemon would read it from a file, including the newline.
func newClusterKey() []byte {
	var b [32]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	return append(hex.AppendEncode(nil, b[:]), '\n')
}

// lock acquires the lock for making a version, unless ctx ends first.
func (k *Keeper) lock(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for another change to the cluster to finish: %w", context.Cause(ctx))
	}
}

func (k *Keeper) unlock() { <-k.turn }
