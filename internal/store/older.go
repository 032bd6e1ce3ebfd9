package store

import (
	"context"
	"database/sql"

	"dominion/internal/store/column"
	"dominion/internal/store/engine"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/store/schema"
)

// format is the format version that this program writes. CONTRIBUTING.md lists them.
const format = 9

// schemaWithFamilies is the schema of release 0.7.0.
const schemaWithFamilies = 17

// metaFormat holds the format version of a store that is new, or whose upgrade has been checked or accepted.
var metaFormat = meta.NewKey[int64]("format", meta.Decimal, meta.Fail)

// AcceptUpgrade marks a store, so that it no longer counts as an Older one.
func AcceptUpgrade(ctx context.Context, w meta.Writer) error { return metaFormat.Set(ctx, w, format) }

// Older reads a store of an earlier release before its migration. Its statements suit every released schema.
type Older struct {
	meta.Table
	q      scan.Querier
	schema int
}

// FindOlder returns nil if the database is empty, or if AcceptUpgrade has marked it.
func FindOlder(ctx context.Context, e engine.Engine, conn *sql.Conn) (*Older, error) {
	version, err := schema.Version(ctx, e, conn)
	if err != nil || version == 0 {
		return nil, err
	}
	if _, err := schema.Steps(version); err != nil {
		return nil, err
	}
	stored, _, err := metaFormat.Get(ctx, meta.On(conn))
	if err != nil || stored >= format {
		return nil, err
	}

	older := &Older{Table: meta.On(conn), q: scan.On(conn), schema: version}
	if version < schemaWithFamilies {
		older.Table = meta.OnUnmigrated(conn)
	}
	return older, nil
}

// IsBeforeOldest reports whether the store is of a release before release.Oldest.
func (o *Older) IsBeforeOldest() bool { return o.schema < schemaWithFamilies }

// Enrolled is a name with an unrevoked certificate. Of Minion it has the name, version, LastSeen and Away.
type Enrolled struct {
	Minion
	Role string // Role is minion or overlord.
	Boot string // Boot is that of the node with this name, if there is one.
}

// ListEnrolled returns the machines and overlords that are not revoked.
func (o *Older) ListEnrolled(ctx context.Context) ([]Enrolled, error) {
	const schemaWithAway = 8
	away := "coalesce(m.away, '')"
	if o.schema < schemaWithAway {
		away = "'unknown'"
	}
	query := "SELECT DISTINCT c.role, c.name, coalesce(m.agent_version, ''), coalesce(m.last_seen_ms, 0), " + away +
		`, coalesce(n.boot, '') FROM certs c
		LEFT JOIN minions m ON m.name = c.name LEFT JOIN provision_nodes n ON n.name = c.name
		WHERE c.revoked_ms = 0 AND c.role IN ('minion', 'overlord')`

	return scan.All(ctx, o.q, func(s scan.Row) (Enrolled, error) {
		var e Enrolled
		err := s.Scan(&e.Role, &e.Name, &e.AgentVersion, column.Time(&e.LastSeen), &e.Away, &e.Boot)
		return e, err
	}, query)
}

// migrate brings the store to this program's format, unless Options.CheckOlder objects.
func (db *DB) migrate(ctx context.Context, conn *sql.Conn) error {
	older, err := FindOlder(ctx, db.engine, conn)
	if err != nil {
		return err
	}
	if older != nil && db.opt.CheckOlder != nil {
		if err := db.opt.CheckOlder(ctx, older); err != nil {
			return err
		}
	}
	if err := schema.Migrate(ctx, db.engine, conn); err != nil {
		return err
	}

	if stored, _, err := metaFormat.Get(ctx, meta.On(conn)); err != nil || stored >= format {
		return err
	}
	if err := AcceptUpgrade(ctx, meta.On(conn)); err != nil { // The overlord must start on a full disk too.
		db.log.Warn("cannot store the format version; the next start checks the upgrade again", "error", err)
	}
	return nil
}
