package store

import (
	"context"
	"errors"
	"time"

	"dominion/call"
	"dominion/internal/store/column"
	"dominion/internal/store/scan"
)

// KeptVersions is how many of the newest versions of the cluster data are kept.
const KeptVersions = 10

// ClusterVersion is one version of the cluster data.
type ClusterVersion struct {
	Serial uint64 // at most 2^62
	Record int64  // index of the audit record of the change
	Made   time.Time
	Header []byte // as it was signed
	Data   []byte // the document, compressed
}

func scanClusterVersion(s scan.Row) (ClusterVersion, error) {
	var v ClusterVersion
	err := s.Scan(&v.Serial, &v.Record, column.Time(&v.Made), &v.Header, &v.Data)
	return v, err
}

// AddClusterVersion stores a version and removes the oldest ones. If a version with the same or a higher
// serial exists, the error has code Conflict.
func (tx *Tx) AddClusterVersion(ctx context.Context, v ClusterVersion) error {
	newest, err := scan.One(ctx, tx.q, scan.Int, "newest version", "SELECT serial FROM cluster_versions ORDER BY serial DESC LIMIT 1")
	if err == nil && uint64(newest) >= v.Serial {
		return call.Errorf(call.Conflict, "version %d of the cluster data already exists", newest)
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	emptied, err := tx.emptied(ctx)
	if err != nil {
		return err
	}
	// Pruning spares the audit record of a kept version, so that record is emptied here.
	if err := tx.exec(ctx, `UPDATE records SET leaf = $1 WHERE idx < $2 AND idx IN (SELECT record FROM cluster_versions
		WHERE serial NOT IN (SELECT serial FROM cluster_versions ORDER BY serial DESC LIMIT $3))`, []byte{}, emptied, KeptVersions-1); err != nil {
		return err
	}
	if err := tx.exec(ctx, "DELETE FROM cluster_versions WHERE serial NOT IN (SELECT serial FROM cluster_versions ORDER BY serial DESC LIMIT $1)", KeptVersions-1); err != nil {
		return err
	}
	return tx.exec(ctx, "INSERT INTO cluster_versions (serial, record, made_ms, header, data) VALUES ("+column.Params(5)+")", int64(v.Serial), v.Record, column.Millis(v.Made), column.NotNull(v.Header), column.NotNull(v.Data))
}

// ClusterVersion returns the newest version of the cluster data, or an error that wraps ErrNotFound.
func (r *Reader) ClusterVersion(ctx context.Context) (ClusterVersion, error) {
	return scan.One(ctx, r.q, scanClusterVersion, "cluster data", "SELECT serial, record, made_ms, header, data FROM cluster_versions ORDER BY serial DESC LIMIT 1")
}

// SetClusterKey stores the key of confd, replacing the old one.
func (tx *Tx) SetClusterKey(ctx context.Context, key []byte, made time.Time) error {
	return tx.exec(ctx, "INSERT INTO cluster_key (id, made_ms, key) VALUES (1, $1, $2) ON CONFLICT (id) DO UPDATE SET made_ms = excluded.made_ms, key = excluded.key", column.Millis(made), column.NotNull(key))
}

// ClusterKey returns the key of confd, or an error that wraps ErrNotFound.
func (r *Reader) ClusterKey(ctx context.Context) ([]byte, error) {
	return scan.One(ctx, r.q, scan.Bytes, "the confd key", "SELECT key FROM cluster_key WHERE id = 1")
}

// SetClusterHeader replaces the signed header of a version.
func (tx *Tx) SetClusterHeader(ctx context.Context, serial uint64, header []byte) error {
	return tx.changed(ctx, "version of the cluster data", "UPDATE cluster_versions SET header = $1 WHERE serial = $2", column.NotNull(header), int64(serial))
}
