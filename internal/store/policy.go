package store

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"dominion/internal/store/meta"
)

// PolicyRecord describes the version of the policy that is in force.
type PolicyRecord struct {
	Digest  string    `json:"digest"` // Digest is empty if the overlord runs without a policy.
	Since   time.Time `json:"since"`  // Since is zero if the store has never had a policy.
	Version uint64    `json:"version,omitempty"`
	Host    string    `json:"host,omitempty"` // Host names the host that loaded this version.
	// Takeovers counts the starts of a host that had not been the last one to use this version.
	Takeovers uint64 `json:"takeovers,omitempty"`
	// IsOutdated reports whether a restore has lost a later version.
	IsOutdated bool `json:"is_outdated,omitempty"`
}

// Policy is the stored policy. A store of an earlier format has only the record, so compare Text with its digest.
type Policy struct {
	PolicyRecord
	Text []byte
}

var (
	// metaPolicy holds the record of the policy in force.
	metaPolicy = meta.NewKey[PolicyRecord]("policy", meta.JSON, meta.Fail)
	// metaPolicyText holds the text of that policy.
	metaPolicyText = meta.NewKey[[]byte]("policy_text", meta.JSON, meta.Warn)
)

// ReadPolicy returns the stored policy, which is zero if there has never been one.
func ReadPolicy(ctx context.Context, r meta.Reader) (Policy, error) {
	record, _, recordErr := metaPolicy.Get(ctx, r)
	text, _, textErr := metaPolicyText.Get(ctx, r)
	return Policy{PolicyRecord: record, Text: text}, errors.Join(recordErr, textErr)
}

// WritePolicy replaces the stored policy. w must be a transaction.
func WritePolicy(ctx context.Context, w meta.Writer, p Policy) error {
	if err := metaPolicy.Set(ctx, w, p.PolicyRecord); err != nil {
		return err
	}
	return metaPolicyText.Set(ctx, w, p.Text)
}

// carryPolicy copies the policy if it is the newer one.
func carryPolicy(ctx context.Context, from *Reader, to *sql.Tx) error {
	replaced, err := ReadPolicy(ctx, from)
	if err != nil {
		return err
	}
	restored, err := ReadPolicy(ctx, meta.On(to))
	if err != nil {
		return err
	}

	isNewer := replaced.Since.After(restored.Since)
	knowsOfLoss := replaced.Since.Equal(restored.Since) && replaced.IsOutdated
	if !isNewer && !knowsOfLoss {
		return nil
	}
	return WritePolicy(ctx, meta.On(to), replaced)
}
