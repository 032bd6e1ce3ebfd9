package store

import (
	"context"
	"fmt"
	"time"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/internal/store/meta"
)

// metaRestore holds the state of a hold, and the names that stay banned after it.
var metaRestore = meta.NewKey[Restore]("restore", meta.JSON, meta.Fail)

// MetaRestored is set in the copy of a store that a backup holds, to the time of the backup in RFC 3339 format. An
// overlord that finds it knows that it was restored, whatever the text is.
var MetaRestored = meta.NewKey[string]("restored", meta.Text, meta.Fail)

// Restore is what an overlord knows about the restores of its store.
type Restore struct {
	Since time.Time `json:"since,omitzero"` // The hold began then; zero: there is none.
	Why   string    `json:"why,omitempty"`  // It says what showed that the store is an older copy.
	Ended time.Time `json:"ended,omitzero"` // The last hold ended then.
	// IsStoreLost says, during a hold, that there was no backup and the store began empty.
	IsStoreLost bool `json:"store_lost,omitempty"`
	// Revoked names, during a hold, the first identities whose revocations the machines have brought back.
	Revoked []string `json:"revoked,omitempty"`
	// Banned has the identities that were revoked since the restore, with the reason. Their certificates that the store
	// lacks are refused too.
	Banned map[string]string `json:"banned,omitempty"`
}

// Held reports whether the store is on hold.
func (r *Restore) Held() bool { return !r.Since.IsZero() }

// EndedAfter reports whether a time lies before the end of the last hold. The store keeps times in milliseconds.
func (r *Restore) EndedAfter(t time.Time) bool { return t.UnixMilli() < r.Ended.UnixMilli() }

// MayPredate reports whether something that was stored at a time may come from a backup.
func (r *Restore) MayPredate(t time.Time) bool { return r.Held() || r.EndedAfter(t) }

// HasHappened reports whether the store was ever restored.
func (r *Restore) HasHappened() bool { return r.Held() || !r.Ended.IsZero() }

// IsRecent reports whether a restore lies at most some time back. A restore lasts until its hold ends.
func (r *Restore) IsRecent(now time.Time, limit time.Duration) bool {
	return r.Held() || now.Sub(r.Ended) < limit
}

// IsNewerThan reports whether another restore has begun since the one that ended at a time, which is zero for none.
func (r *Restore) IsNewerThan(ended time.Time) bool { return r.Held() || !r.Ended.Equal(ended) }

// Restore returns what SetRestore stored, or the zero value.
func (r *Reader) Restore(ctx context.Context) (*Restore, error) {
	out, _, err := metaRestore.Get(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("read the restore status: %w", err)
	}
	return &out, nil
}

// SetRestore stores r, which takes the place of MetaRestored. It works while the audit log has a problem.
func (tx *Tx) SetRestore(ctx context.Context, r *Restore) error {
	if err := MetaRestored.Delete(ctx, tx); err != nil {
		return err
	}
	return metaRestore.Set(ctx, tx, *r)
}

// AmendRecovery stores the root's statement about an epoch that has begun already, in place of any earlier one, and
// records that. A machine that was away during a recovery may remember more than the first statement gave up.
func (tx *Tx) AmendRecovery(ctx context.Context, actor string, r *fleetpb.Recovery, statement []byte) error {
	err := tx.exec(ctx, `INSERT INTO recoveries (epoch, abandoned, restored, statement) VALUES ($1, $2, $3, $4)
		ON CONFLICT (epoch) DO UPDATE SET abandoned = excluded.abandoned, statement = excluded.statement`,
		int64(r.Epoch), int64(r.AbandonedSize), int64(r.RestoredSize), statement)
	if err != nil {
		return err
	}
	_, err = tx.Audit(&auditpb.Record{
		Actor: actor, Action: "recovery.amended", Subject: r.LogId, Statement: statement,
		Detail: fmt.Sprintf("before epoch %d, a log of %d records is abandoned", r.Epoch, r.AbandonedSize),
	})
	return err
}
