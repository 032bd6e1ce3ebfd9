package store

import (
	"context"
	"errors"

	"dominion/call"
)

// metaUnsent names the text in which the store keeps who was never sent the order of an
// open job.
func metaUnsent(job call.JobID) string { return "unsent/" + job.String() }

// SetUnsent stores the folded names of those that were never sent the order of an open
// job. It is forgotten when the job is closed.
func (tx *Tx) SetUnsent(ctx context.Context, job call.JobID, names string) error {
	return tx.SetMeta(ctx, metaUnsent(job), names)
}

// ChangeUnsent is SetUnsent for a job that has such names; of one that was closed meanwhile
// nothing is stored.
func (tx *Tx) ChangeUnsent(ctx context.Context, job call.JobID, names string) error {
	return tx.exec(ctx, "UPDATE meta SET value = $1 WHERE name = $2", names, metaUnsent(job))
}

// Unsent returns what SetUnsent stored; empty: nothing.
func (r *reader) Unsent(ctx context.Context, job call.JobID) (names string, err error) {
	names, err = r.Meta(ctx, metaUnsent(job))
	if errors.Is(err, ErrNotFound) {
		return "", nil
	}
	return names, err
}

func (tx *Tx) dropUnsent(ctx context.Context, job call.JobID) error {
	return tx.exec(ctx, "DELETE FROM meta WHERE name = $1", metaUnsent(job))
}
