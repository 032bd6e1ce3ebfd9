// Package postgres is the engine for a PostgreSQL database. It sends writes in batches, holds the lock that lets only
// one overlord write, refuses unsafe poolers, and finds out whether an unanswered commit took effect.
package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"dominion/call"
	"dominion/internal/store/engine"
	"dominion/internal/store/meta"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/scan"
	"dominion/internal/sys/linux"
)

// MetaWriter holds the stamp of the newest group of writes. Two statements of the link name it directly: one locks its
// row, and one replaces the stamp only if it is the expected one.
var MetaWriter = meta.NewKey[string]("writer", meta.Text, meta.Fail)

// Database is a PostgreSQL database. Its mutable fields belong to the writer, or to its reconnection while that
// runs.
type Database struct {
	config      *pgx.ConnConfig // as at the start; a connection takes its own from credentials
	credentials *credentials
	name        string

	// Each group writes a stamp to meta, after checking that the previous group's stamp is still there.
	// This detects another writer between two groups, and shows whether an unanswered commit succeeded.
	stamp  string // of the newest group known to be committed
	next   string // of the group after it
	run    string // the prefix of this writer's stamps
	groups uint64 // how many groups have begun

	pid   uint32    // of the link's process on the server
	since time.Time // when that process began, since pids are reused
	id    int32     // tells this writer from other clients of that process, behind a pooler

	poolerChecked bool // checkPooler has passed once

	standby func(ctx context.Context, text string) error // see StandBy
	opens   func(note []byte) error                      // with standby: checks that a checkpoint is this overlord's
}

const (
	connectTimeout = 5 * time.Second  // unless the URL sets one
	silence        = 20 * time.Second // a peer that acknowledges nothing for this long counts as dead
)

// New prepares the connections to the database of a URL. It does not connect.
func New(place string) (*Database, error) {
	c, err := pgurl.Parse(place)
	if err != nil {
		return nil, err
	}
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, connectTimeout)
	c.DialFunc = (&net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence / 2, Interval: silence / 4, Count: 2}, Control: limitSilence,
	}).DialContext
	validate, setup := c.ValidateConnect, sessionSetup(c.RuntimeParams)
	if validate == nil { // of several servers, pick the writable one
		validate = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	c.ValidateConnect = func(ctx context.Context, conn *pgconn.PgConn) error { // AfterConnect would have no timeout
		if err := conn.Exec(ctx, setup).Close(); err != nil {
			return err
		}
		return validate(ctx, conn)
	}
	files := &credentials{url: place, first: c}
	files.accepted.Store(c)
	return &Database{config: c, credentials: files, name: pgurl.Name(c), id: mrand.Int32()}, nil
}

// StandBy makes Connect wait while another host of this overlord holds the database, unless report is nil. report gets
// the reason after each attempt, and its error ends the wait. opens checks that a checkpoint is this overlord's.
func (p *Database) StandBy(report func(ctx context.Context, text string) error, opens func(note []byte) error) {
	p.standby, p.opens = report, opens
}

// sessionSetup returns the statements that each connection runs first. They are not startup parameters,
// because PgBouncer refuses those that it does not know.
func sessionSetup(fromURL map[string]string) string {
	// A pooler without a reset query passes on the prepared statements of the session's last client.
	// The writer needs the server's warnings: see noteWarning.
	text := "DEALLOCATE ALL; SET client_min_messages = warning"
	// A prepared statement keeps its plan until the next ANALYZE. A scan suits a small table, but would make an import
	// quadratic, so plans must use an index where there is one. The penalty on the other scans would set off the JIT.
	text += "; SET enable_seqscan = off; SET jit = off"
	// The server must also notice when this client is gone, because the old link holds locks.
	for _, s := range [][2]string{{"tcp_keepalives_idle", "10"}, {"tcp_keepalives_interval", "5"}, {"tcp_keepalives_count", "2"}} {
		if _, set := fromURL[s[0]]; !set {
			text += "; SET " + s[0] + " = " + s[1]
		}
	}
	return text
}

// limitSilence makes the kernel drop a connection whose data stays unacknowledged.
func limitSilence(network, _ string, c syscall.RawConn) error {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	var err error
	if cerr := c.Control(func(fd uintptr) {
		err = linux.SetUserTimeout(int(fd), silence)
	}); cerr != nil {
		return cerr
	}
	return err
}

// String implements engine.Engine.
func (p *Database) String() string { return p.name }

// TranslateDDL implements engine.Engine. Texts are compared byte by byte, as Go and SQLite do it.
func (*Database) TranslateDDL(text string) string {
	return strings.NewReplacer("TEXT ", `TEXT COLLATE "C" `, eventsIndexWithWay, eventsIndex).Replace(text)
}

// An index entry of PostgreSQL holds 2,704 bytes, and an event's way can be longer. So the index leaves the
// way out, and AddEvent alone keeps duplicates away. Every schema version works with either index.
const (
	eventsIndexWithWay = "CREATE UNIQUE INDEX events_once ON events (source, way, machine, name, time_ms)"
	eventsIndex        = "CREATE INDEX events_rule ON events (source, machine, name, time_ms)"
)

// Placeholders implements engine.Engine.
func (*Database) Placeholders(rows, width int) string {
	var b strings.Builder
	for i := range rows * width {
		switch {
		case i == 0:
			b.WriteString("(")
		case i%width == 0:
			b.WriteString("), (")
		default:
			b.WriteString(", ")
		}
		b.WriteString("$" + strconv.Itoa(i+1))
	}
	b.WriteString(")")
	return b.String()
}

// SizeQuery implements engine.Engine.
func (*Database) SizeQuery() string {
	return `SELECT coalesce(sum(pg_total_relation_size(c.oid)), 0)::bigint FROM pg_class c
		JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind = 'r' AND n.nspname = current_schema()`
}

// ListTables implements engine.Engine, for the current schema.
func (*Database) ListTables(ctx context.Context, conn *sql.Conn) ([]string, error) {
	return scan.All(ctx, scan.On(conn), scan.Text,
		"SELECT tablename::text FROM pg_tables WHERE schemaname = current_schema()")
}

// OpenPool returns plain connections, which take no lock. The caller closes the pool.
func (p *Database) OpenPool() *sql.DB { return sql.OpenDB(connector{credentials: p.credentials}) }

// OpenReaders implements engine.Engine.
func (p *Database) OpenReaders(context.Context) (engine.Readers, error) {
	db := p.OpenPool()
	db.SetMaxOpenConns(engine.ReaderConns)
	db.SetMaxIdleConns(engine.ReaderConns)
	return &postgresReaders{db, p.name}, nil
}

func (p *Database) dial(ctx context.Context) (*postgresLink, error) {
	l := &postgresLink{place: p, inserts: engine.NewInserts(p)}
	pool := sql.OpenDB(connector{credentials: p.credentials, onNotice: l.noteWarning})
	conn, err := pool.Conn(ctx)
	if pgconn.Timeout(err) && ctx.Err() == nil { // this process may have been stopped, or its host asleep
		conn, err = pool.Conn(ctx)
	}
	if err != nil {
		return nil, errors.Join(engine.WithFault(postgresFault(err), ShortenError(err)), pool.Close())
	}
	l.pool, l.conn = pool, conn
	err = l.direct(func(c *pgx.Conn) error {
		l.pg = c.PgConn()
		return l.checkPooler(ctx)
	})
	if err == nil {
		err = l.checkSettings(ctx)
	}
	if err == nil {
		err = l.evictSilentHolder(ctx, l.lock(ctx))
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Reconnect connects the writer after an outage, and reports whether the unanswered commit took effect.
func (p *Database) Reconnect(ctx context.Context) (engine.Link, bool, error) {
	l, err := p.take(ctx)
	if _, held := errors.AsType[*heldError](err); held && p.standby != nil { // another host took the lock first
		return nil, false, engine.WithFault(engine.FaultFenced, err)
	}
	if err != nil {
		return nil, false, err
	}
	// FOR UPDATE waits for the old link's transaction, if that still runs on the server. It also waits for
	// synchronous standbys, so they have the stamp that is found. That wait comes at the end of the rows,
	// hence scan.All and not scan.One.
	found, err := scan.All(ctx, scan.On(l.conn), scan.Text, "SELECT value FROM meta WHERE name = 'writer' FOR UPDATE")
	switch {
	case err != nil:
	case l.unreplicated.Load():
		err = errUnreplicated
	case slices.Equal(found, []string{p.next}):
		p.stamp = p.next
		return l, true, nil
	case slices.Equal(found, []string{p.stamp}):
		return l, false, nil
	default:
		err = engine.WithFault(engine.FaultFenced, errors.New("its newest write is not ours"))
	}
	return nil, false, errors.Join(err, l.Close())
}

// checkSettings ensures that the tables have a schema, and that commits are durable.
func (l *postgresLink) checkSettings(ctx context.Context) error {
	var fsync, sync, path string
	var hasSchema bool
	err := l.conn.QueryRowContext(ctx, `SELECT coalesce(current_setting('fsync', true), ''), coalesce(current_setting('synchronous_commit', true), ''),
		current_setting('search_path'), current_schema() IS NOT NULL`).Scan(&fsync, &sync, &path, &hasSchema)
	if err != nil {
		return err
	}
	if !hasSchema {
		role := pgx.Identifier{l.place.config.User}.Sanitize()
		return fmt.Errorf("no schema to write to: search_path (%s) contains no existing schema that role %s may "+
			"use; correct search_path, or run: CREATE SCHEMA name AUTHORIZATION %[2]s", path, role)
	}
	if fsync == "off" {
		return errors.New("the database server runs with fsync = off, so a crash could lose committed data; set " +
			"fsync = on there")
	}
	if sync == "off" || sync == "local" { // commits would not wait for the disk, or for a standby
		_, err = l.conn.ExecContext(ctx, "SET synchronous_commit = on")
	}
	return err
}

// Warning describes how the database could lose writes or be read by others, or is empty.
// A user who may not see the state of the standbys can still count them.
func (p *Database) Warning(ctx context.Context, q scan.Querier) (string, error) {
	var texts []string
	if host := pgurl.FindUnchecked(p.config); host != "" {
		texts = append(texts, fmt.Sprintf("anyone on the network path to %s can read and change the database, because the server's certificate is not checked; add sslmode=verify-full to the URL", host))
	}
	if _, problem := p.credentials.readConfig(); problem != nil {
		texts = append(texts, fmt.Sprintf("the connection files for %s cannot be used, so the overlord keeps using "+
			"the previous settings: %v", p.name, problem))
	}
	tracking, err := scan.One(ctx, q, scan.Text, "track_activities", "SELECT coalesce(current_setting('track_activities', true), '')")
	if err == nil && tracking == "off" { // lock cannot tell how long the holder has been silent
		texts = append(texts, fmt.Sprintf("the database %s runs with track_activities = off, so no other host can take over from an overlord that hangs; set track_activities = on there", p.name))
	}
	alone, err := scan.One(ctx, q, scan.Int, "standbys",
		`SELECT CASE WHEN current_setting('synchronous_standby_names') <> '' THEN 0
		WHEN $1::bigint > 1 THEN 1 ELSE (SELECT count(*) FROM pg_stat_replication WHERE state IS DISTINCT FROM 'backup') END`, len(pgurl.ListServers(p.config)))
	if err == nil && alone > 0 {
		texts = append(texts, fmt.Sprintf("no standby of the database %s is synchronous: a failover loses the last acknowledged writes; set synchronous_standby_names there", p.name))
	}
	return strings.Join(texts, "; and "), err
}

// These classes set our advisory locks apart from those of others.
const (
	lockClass = 51235 // the lock on the store
	idClass   = 51236 // a lock that only shows postgres.id
)

// Ready implements engine.Link. It replaces eventsIndexWithWay, and writes this writer's first stamp.
func (l *postgresLink) Ready(ctx context.Context) error {
	if _, err := l.conn.ExecContext(ctx, `DO $$ BEGIN
		IF EXISTS (SELECT FROM pg_indexes WHERE schemaname = current_schema() AND indexname = 'events_once') THEN
			DROP INDEX events_once; `+eventsIndex+`;
		END IF; END $$`); err != nil {
		return fmt.Errorf("replace the index of events: %w", err)
	}
	l.place.run = rand.Text()
	l.place.stamp = l.place.run + "/0"
	return MetaWriter.Set(ctx, meta.On(l.conn), l.place.stamp)
}

// postgresReaders is the read pool.
type postgresReaders struct {
	*sql.DB
	name string
}

// QueryContext implements scan.Querier.
func (r *postgresReaders) QueryContext(ctx context.Context, query string, args ...any) (scan.Rows, error) {
	args = escapeAll(args)
	out, err := r.DB.QueryContext(ctx, query, args...)
	for range engine.ReaderConns { // every idle connection may have been lost
		if err == nil || isDialError(err) || ctx.Err() != nil || postgresFault(err) != engine.FaultAway {
			break
		}
		out, err = r.DB.QueryContext(ctx, query, args...)
	}
	if err != nil && ctx.Err() == nil && (isDialError(err) || postgresFault(err) == engine.FaultAway) {
		return nil, call.Errorf(call.Unavailable, "the database %s is unreachable (%v)", r.name, ShortenError(err))
	}
	if err != nil {
		return nil, err
	}
	return postgresRows{out}, nil
}

// Query reads on a bare connection. It escapes the texts among args, and unescapes those in the rows.
func Query(ctx context.Context, conn *sql.Conn, query string, args ...any) (scan.Rows, error) {
	out, err := conn.QueryContext(ctx, query, escapeAll(args)...)
	if err != nil {
		return nil, err
	}
	return postgresRows{out}, nil
}

// postgresRows unescapes strings.
type postgresRows struct{ *sql.Rows }

// Scan implements scan.Row.
func (r postgresRows) Scan(dest ...any) error {
	if err := scan.ReadRow(r.Rows, dest...); err != nil {
		return err
	}
	for _, d := range dest {
		if text, ok := d.(*string); ok {
			*text = Unescape(*text)
		}
	}
	return nil
}
