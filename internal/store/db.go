package store

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/store/engine"
	"dominion/internal/store/pgurl"
	"dominion/internal/store/postgres"
	"dominion/internal/store/scan"
	"dominion/internal/store/sqlite"
	"dominion/internal/trust/seal"
)

// Options configure a store.
type Options struct {
	Log      *slog.Logger       // nil: discarded
	Now      func() time.Time   // nil: time.Now
	LogID    string             // of the audit log; must match the stored one; empty: the stored one, or a new one for a new store
	Overlord string             // required; its name goes into checkpoints and into the records of results
	LogKey   ed25519.PrivateKey // required; signs the checkpoints
	LogKeys  []audit.LogKey     // other keys that may have signed this log: former keys, and those of overlords that share it

	// Outside returns the newest signed checkpoint kept outside the database. A nil result or function
	// means that there is none, which is a problem if the store has records. Open calls it only once it
	// holds the database, because another host may report a newer checkpoint during the wait.
	Outside func() ([]byte, error)
	// OnCheckpoint durably saves a signed checkpoint outside the database. It is called after commits, one
	// call at a time, and skips to the newest if it falls behind. Nil: none are saved.
	OnCheckpoint func(note []byte) error
	// OnCommit gets each checkpoint after its commit, before any caller hears of the commit. It must be quick. May be nil.
	OnCommit func(note []byte)
	// OnRecord is like OnCommit for each audit record. Checkpoint covers the record by then.
	OnRecord func(Appended)
	// OnChange is called after each write that is not routine, also a failed one, and when the database is lost. It
	// must be quick. May be nil.
	OnChange func()
	// MayCreate is asked before Open makes a new store in a missing file or an empty database. Its error is Open's. Nil:
	// Open makes one.
	MayCreate func() error

	// Standby makes Open wait while another overlord holds the database. It is called with the reason
	// after each attempt. Nil: Open fails instead.
	Standby func(text string)
	// MayStandBy is asked before each call of Standby. Its error is Open's. May be nil.
	MayStandBy func(context.Context) error
	// CheckOlder is asked before Open first changes the store of an earlier release. Its error is Open's. May be nil.
	CheckOlder func(context.Context, *Older) error

	Reserve   int64 // bytes reserved beside a SQLite file for Urgent writes, at most 1/16 of its disk; 0: none
	MaxOutput int64 // bytes of output kept for closed jobs, beyond which the oldest are dropped; 0: 2 GiB
	KeepFree  int64 // bytes of a SQLite file's disk, at most a quarter, for which the oldest outputs are dropped too

	commit func(ctx context.Context, commit func(context.Context) error) error // wraps the commit, so that tests can inject disk faults
}

func (o *Options) outside() ([]byte, error) {
	if o.Outside == nil {
		return nil, nil
	}
	return o.Outside()
}

// onWait returns the function that runs while another overlord holds the database, or nil if Open must not wait.
func (o *Options) onWait() func(ctx context.Context, text string) error {
	if o.Standby == nil {
		return nil
	}
	return func(ctx context.Context, text string) error {
		if o.MayStandBy != nil {
			if err := o.MayStandBy(ctx); err != nil {
				return err
			}
		}
		o.Standby(text)
		return nil
	}
}

// DB is an open store. Its methods are safe for concurrent use. Reads see only committed data.
type DB struct {
	Reader
	place  string // for messages
	engine engine.Engine
	opt    Options
	signer *audit.Signer
	pool   engine.Readers
	writer *writer

	queue   chan *op    // waiting writes, at most one group
	kept    []byte      // the result of Options.Outside at the start
	latest  chan []byte // capacity 1: the next checkpoint to keep outside
	running sync.WaitGroup
	fenced  chan struct{} // see Fenced
	giveUp  func()        // see Leave

	rewriting sync.RWMutex    // Redact holds it, because Verify would take its changes for damage.
	scrubs    chan chan error // The writer answers each request of Scrub.

	shrinks chan chan error // The writer answers each request of Shrink.
	wanted  atomic.Int64    // It counts the bytes that calls of MakeRoom ask for.

	keeping sync.Mutex // held while a checkpoint is kept outside

	closing sync.RWMutex // held for reading while an op is put into queue
	closed  bool

	mu       sync.Mutex
	problems problems
	head     audit.Checkpoint // newest committed
	headNote []byte

	// ChangedGroups has the groups that committed writes have changed or deleted.
	ChangedGroups ChangeLog
	// ChangedMachines has the machines whose facts or packages they have changed. The cache of labels adds its own.
	ChangedMachines ChangeLog

	sealKey seal.Key // of the arguments of open jobs

	injector Injector // This is nil outside of tests.

	lastProof atomic.Pointer[consistencyProof]
}

// problems are faults that an operator must hear of. An empty text means none.
type problems struct {
	forGood string // until restart
	write   string // until a group is committed
	hangs   string // until the present group ends
	outside string // until a checkpoint is kept outside
	audit   string // until Recover

	away time.Time // when the outage began; zero: there is none
}

// EngineOf returns the engine of a place: the URL of a database, or a file's path.
func EngineOf(place string) (engine.Engine, error) {
	if pgurl.IsURL(place) {
		return postgres.New(place)
	}
	return sqlite.File(place), nil
}

// NameOf returns a store's place for messages, without user and parameters.
func NameOf(place string) string {
	if e, err := EngineOf(place); err == nil {
		return e.String()
	}
	return place
}

// faultOf classifies an error of either engine, wherever it is in err's chain.
func faultOf(err error) engine.Fault { return cmp.Or(engine.FaultOf(err), sqlite.Classify(err)) }

// Open opens the store at place: the URL of a database (see pgurl.IsURL), or the path of a SQLite file, which is
// created with mode 0600 if it is missing. A fault of the place or its schema is an error. A fault of the
// audit log is not: see AuditProblem. The caller holds the lock that keeps other processes away from a
// file, and closes the DB.
func Open(ctx context.Context, place string, opt Options) (*DB, error) {
	e, err := EngineOf(place)
	if err != nil {
		return nil, err
	}
	db, err := open(ctx, e, opt)
	if err != nil {
		switch faultOf(err) {
		case engine.FaultDamaged:
			err = fmt.Errorf("the file is damaged or is not a database; restore a backup: dominion restore FILE: %w", err)
		case engine.FaultFull:
			err = fmt.Errorf("the disk is full; free some space: %w", err)
		case engine.FaultAway:
			err = fmt.Errorf("the database is not responding; start it, or fix the connection: %w", err)
		}
		return nil, fmt.Errorf("open store %s: %w", e, err)
	}
	return db, nil
}

func open(ctx context.Context, e engine.Engine, opt Options) (_ *DB, err error) {
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	opt.MaxOutput = cmp.Or(opt.MaxOutput, 2<<30)
	db := &DB{
		Reader: Reader{log: opt.Log}, place: e.String(), engine: e, opt: opt, queue: make(chan *op, maxGroup),
		latest: make(chan []byte, 1), fenced: make(chan struct{}), scrubs: make(chan chan error),
		shrinks: make(chan chan error),
	}
	if db.sealKey, err = seal.NewKey(opt.LogKey); err != nil {
		return nil, err
	}
	if p, ok := e.(*postgres.Database); ok {
		p.StandBy(opt.onWait(), db.opensFirst)
	}
	w := &writer{db: db, jobs: make(map[call.JobID]int64)}
	db.writer = w
	defer func() {
		if err != nil {
			err = errors.Join(err, db.closeAll())
		}
	}()
	if w.link, err = linkExisting(ctx, e, opt.MayCreate); err != nil {
		return nil, err
	}
	if db.kept, err = opt.outside(); err != nil {
		return nil, err
	}
	if err = db.migrate(ctx, w.link.Raw()); err != nil {
		return nil, err
	}
	if err = w.link.Ready(ctx); err != nil {
		return nil, err
	}
	defer startHeartbeat(ctx, w.link)()
	if db.pool, err = e.OpenReaders(ctx); err != nil {
		return nil, err
	}
	db.q = db.pool
	if db.injector, _ = ctx.Value(injectorKey{}).(Injector); db.injector != nil {
		db.q = injectedReaders{db.pool, db.injector}
	}
	if err = db.loadLog(ctx); err != nil {
		return nil, err
	}
	w.outputBytes, err = scan.One(ctx, db.q, scan.Int, "outputs", "SELECT coalesce(sum(output_bytes), 0) FROM jobs")
	if err != nil {
		return nil, err
	}
	run, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	db.giveUp = giveUp
	db.running.Go(func() { w.run(run) })
	db.running.Go(db.keepOutside)
	return db, nil
}

// linkExisting connects the writer. If there is no store yet, it asks mayCreate first, and leaves no file behind.
func linkExisting(ctx context.Context, e engine.Engine, mayCreate func() error) (engine.Link, error) {
	if mayCreate == nil {
		return e.Connect(ctx)
	}
	if f, ok := e.(sqlite.File); ok {
		if info, err := os.Stat(string(f)); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
			if err := mayCreate(); err != nil {
				return nil, err
			}
			if err := copyTemplate(ctx, f); err != nil {
				return nil, err
			}
		}
	}
	l, err := e.Connect(ctx)
	if err != nil {
		return nil, err
	}
	tables, err := e.ListTables(ctx, l.Raw())
	if err == nil && len(tables) == 0 {
		err = mayCreate()
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// leaveTime is the grace period for writes in progress at shutdown.
const leaveTime = 5 * time.Second

// Leave is called before Close, while callers may still wait for writes. A write that the database has not
// finished after leaveTime is abandoned, and nothing more is written. Its callers are told that its
// outcome is unknown.
func (db *DB) Leave() {
	if _, ok := db.engine.(reconnector); ok { // disk I/O cannot be interrupted
		time.AfterFunc(leaveTime, db.giveUp)
	}
}

// Close refuses new writes, finishes the waiting ones, keeps the newest checkpoint outside, and closes the
// files.
func (db *DB) Close() error {
	db.closing.Lock()
	if db.closed {
		db.closing.Unlock()
		return nil
	}
	db.closed = true
	close(db.queue)
	db.closing.Unlock()
	db.Leave()
	db.running.Wait()
	db.giveUp()
	return db.closeAll()
}

func (db *DB) closeAll() error {
	err := db.writer.close()
	if db.pool != nil {
		err = errors.Join(db.pool.Close(), err) // the last connection to close cleans up a SQLite file
	}
	return err
}

// Fenced is closed when another overlord has taken over the store. This DB then writes nothing more.
func (db *DB) Fenced() <-chan struct{} { return db.fenced }

// LogID names the audit log that belongs to this store.
func (db *DB) LogID() string { return db.signer.Key().LogID }

// Problem returns why the store refuses writes, failed the last ones, or cannot keep checkpoints outside.
// It is empty if all is well.
func (db *DB) Problem() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	for _, p := range []string{db.problems.forGood, db.problems.hangs, db.problems.write, db.problems.outside} {
		if p != "" {
			return p
		}
	}
	return ""
}

// Away returns how long the database has been unreachable, or 0 if no outage is known. A database that
// hangs counts as unreachable after 20 s.
func (db *DB) Away() time.Duration {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.problems.away.IsZero() {
		return 0
	}
	return time.Since(db.problems.away)
}

// A warner is an engine whose configuration can be unsafe although it works.
type warner interface {
	Warning(ctx context.Context, q scan.Querier) (string, error)
}

// Warning describes how a working database could lose acknowledged writes or be read by others. It is
// empty if no such risk is known.
func (db *DB) Warning(ctx context.Context) string {
	e, ok := db.engine.(warner)
	if !ok {
		return ""
	}
	text, err := e.Warning(ctx, db.q)
	if err != nil { // the server is away, or of another kind
		db.log.Debug("cannot check the database's standby servers", "error", err)
	}
	return text
}

// AuditProblem describes the fault found in the audit log at the start; empty: none. From then until
// Recover no leaf is appended, so orders and enrolments are refused. Reads and Verify work.
func (db *DB) AuditProblem() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.problems.audit
}

// Checkpoint returns the newest committed checkpoint and its signed note.
func (db *DB) Checkpoint() (audit.Checkpoint, []byte) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.head, db.headNote
}

func (db *DB) report(change func(*problems)) {
	db.mu.Lock()
	defer db.mu.Unlock()
	change(&db.problems)
}

// outsideEvery is the minimum interval between checkpoints kept outside. Each costs an fsync, which on
// most disks takes as long as the transaction.
const outsideEvery = 3 * time.Second

// keepOutside passes checkpoints to OnCheckpoint until the writer ends. Of a burst it passes the first at
// once, and then the newest every outsideEvery.
func (db *DB) keepOutside() {
	var last time.Time
	for note := range db.latest {
		note = db.newest(note, time.Until(last.Add(outsideEvery)))
		last = time.Now()
		if db.outside(note) != nil { // already reported; try the next one at once
			last = time.Time{}
		}
	}
}

// newest returns the newest checkpoint after wait has passed or the writer has ended.
func (db *DB) newest(note []byte, wait time.Duration) []byte {
	if wait <= 0 {
		return note
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	for {
		select {
		case n, ok := <-db.latest:
			if !ok {
				return note
			}
			note = n
		case <-t.C:
			return note
		}
	}
}

func (db *DB) outside(note []byte) error {
	if db.opt.OnCheckpoint == nil {
		return nil
	}
	db.keeping.Lock()
	defer db.keeping.Unlock()
	head, _ := db.Checkpoint()
	if c, err := audit.PeekCheckpoint(note); err == nil && c.Epoch < head.Epoch { // Recover keeps a newer one
		return nil
	}
	err := db.opt.OnCheckpoint(note)
	text := ""
	if err != nil {
		text = fmt.Sprintf("cannot save the newest audit checkpoint outside the database: %v", err)
	}
	isNew := false
	db.report(func(p *problems) {
		isNew = p.outside != text
		p.outside = text
	})
	if err != nil && isNew {
		db.log.Error("cannot save the audit checkpoint outside the database", "error", err)
	}
	return err
}

// publish makes a committed checkpoint the newest one.
func (db *DB) publish(c audit.Checkpoint, note []byte) {
	if db.opt.OnCommit != nil {
		db.opt.OnCommit(note)
	}
	db.mu.Lock()
	db.head, db.headNote = c, note
	db.mu.Unlock()
	select {
	case <-db.latest: // discard an older one that is still waiting
	default:
	}
	db.latest <- note
}

// unavailable returns the error for a write that the store refuses.
func unavailable(text string) error { return &call.Error{Code: call.Unavailable, Detail: text} }

func newLogID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	return hex.EncodeToString(b[:])
}
