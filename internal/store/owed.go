package store

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/internal/store/meta"
)

// metaOwed holds the records of Urgent writes, by time, while the log has a problem. Such a log takes no records, but
// stopping must work even then. They are sealed, or whoever can write to the tables could have a record of their own
// signed.
var metaOwed = meta.NewFamily[owedRecord]("owed/", nameAndBase64,
	meta.Report("dropped a queued audit record that cannot be read"))

// owedRecord is a leaf that is sealed for the name of its key.
type owedRecord struct {
	name   string
	sealed []byte
}

func nameAndBase64() meta.Encoding[owedRecord] {
	return meta.Encoding[owedRecord]{
		Encode: func(o owedRecord) (string, error) {
			return o.name + " " + base64.StdEncoding.EncodeToString(o.sealed), nil
		},
		Decode: func(text string) (owedRecord, error) {
			name, encoded, _ := strings.Cut(text, " ")
			sealed, err := base64.StdEncoding.DecodeString(encoded)
			if err != nil || !strings.HasPrefix(name, "owed/") {
				return owedRecord{}, errors.New("the queued audit record is malformed")
			}

			return owedRecord{name, sealed}, nil
		},
	}
}

// owe keeps a record until the log takes records again.
//
//nolint:contextcheck,nolintlint // Audit has no context, and nobody may break off a transaction.
func (tx *Tx) owe(r *auditpb.Record) error {
	leaf, err := audit.Encode(r)
	if err != nil {
		return fmt.Errorf("audit %s: %w", r.GetAction(), err)
	}
	key := metaOwed.At(fmt.Sprintf("%020d-%s", tx.w.db.opt.Now().UnixNano(), rand.Text()))
	sealed := tx.w.db.sealKey.Seal([]byte(key.Name()), leaf)
	return key.Set(context.Background(), tx, owedRecord{key.Name(), sealed})
}

// AppendOwed appends the records that waited while the log had a problem, unless it still has one.
func (db *DB) AppendOwed(ctx context.Context) error {
	if db.AuditProblem() != "" {
		return nil
	}
	if n, err := metaOwed.Count(ctx, db); err != nil || n == 0 {
		return err
	}
	return db.Update(ctx, func(tx *Tx) error {
		owed, err := metaOwed.All(ctx, tx)
		if err != nil {
			return err
		}
		for _, o := range owed {
			r, err := db.openOwed(o)
			if err != nil {
				db.log.Error("dropped a queued audit record that cannot be read", "error", err)
			} else if _, err := tx.Audit(r); err != nil {
				return err
			}
		}
		return metaOwed.DeleteAll(ctx, tx)
	})
}

func (db *DB) openOwed(o owedRecord) (*auditpb.Record, error) {
	leaf, err := db.sealKey.Open([]byte(o.name), o.sealed)
	if err != nil {
		return nil, err
	}
	return audit.Decode(leaf)
}
