package storage

import (
	"context"
	"encoding/hex"
	"errors"

	"dominion/audit"
	"dominion/internal/store"
	"dominion/internal/wire/session"
)

func newPosition(index int64, hash []byte) *session.LogPosition {
	return &session.LogPosition{Index: index, Hash: hex.EncodeToString(hash)}
}

func (k *Storage) noteRecord(a store.Appended) {
	hash := audit.LeafHash(a.Leaf)
	k.position.Store(newPosition(a.Index, hash[:]))
	k.Changes.addRecord(a)
}

// ReadPosition returns the newest audit record, from memory. Without any, it has no hash.
func (k *Storage) ReadPosition() (p session.LogPosition) {
	if last := k.position.Load(); last != nil {
		p = *last
	}
	p.LogID = k.LogID()
	return p
}

// HasHad reports whether this store has had a position. It has not after a restore to an earlier time, or a rebuild.
func (k *Storage) HasHad(ctx context.Context, p session.LogPosition) (bool, error) {
	if p.LogID != k.LogID() || p.Hash == "" {
		return p.LogID == k.LogID(), nil
	}
	size := k.LogSize() // A later size could count a record that was written after the query.
	row, err := k.DB.Record(ctx, p.Index)
	if errors.Is(err, store.ErrNotFound) {
		return p.Index < size, nil // It was pruned.
	}
	return err == nil && hex.EncodeToString(row.Hash[:]) == p.Hash, err
}
